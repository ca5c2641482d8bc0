package io.tenure.spring.session;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import java.io.InvalidClassException;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The classes that attributes may contain. It compares names, so stored data cannot even load another class. */
final class AllowedClasses {
    private static final String PROPERTY = "tenure.web-sessions.allowed-classes";
    private static final Pattern ENTRY = Pattern.compile("[\\p{L}\\d_$]+(\\.[\\p{L}\\d_$]+)*(\\.\\*\\*?)?");
    private static final Pattern PRIMITIVE_ARRAY = Pattern.compile("\\[+[ZBCSIJFD]");
    private static final Pattern OBJECT_ARRAY = Pattern.compile("\\[+L(.*);");

    private final Set<String> entries = new HashSet<>();

    /** The packages are those of the application. */
    AllowedClasses(List<String> packages, List<String> further) {
        packages.forEach(name -> allow(name, "**"));
        allow("java.lang", "Object", "String", "Boolean", "Character", "Number", "Byte", "Short", "Integer", "Long", "Float", "Double",
                "Enum", "Throwable", "Exception", "RuntimeException", "StackTraceElement", "StringBuilder", "StringBuffer", "Class");
        allow("java", "math.*", "time.*", "net.URI", "sql.Date", "sql.Time", "sql.Timestamp");
        allow("java.util", "ArrayList", "LinkedList", "ArrayDeque", "Vector", "HashMap", "LinkedHashMap", "TreeMap", "EnumMap", "HashSet",
                "LinkedHashSet", "TreeSet", "EnumSet", "Arrays", "Collections", "CollSer", "Date", "Locale", "Currency", "UUID",
                "TimeZone", "SimpleTimeZone", "Calendar", "GregorianCalendar", "Stack", "BitSet", "Hashtable", "Properties", "AbstractMap");
        allow("java.util.concurrent", "ConcurrentHashMap", "CopyOnWriteArrayList", "CopyOnWriteArraySet", "atomic.AtomicBoolean",
                "atomic.AtomicInteger", "atomic.AtomicLong", "atomic.AtomicReference", "ConcurrentLinkedQueue", "ConcurrentLinkedDeque");
        // The serialized forms of ConcurrentHashMap and TimeZone contain these.
        allow("java.util.concurrent.locks", "ReentrantLock", "AbstractQueuedSynchronizer", "AbstractOwnableSynchronizer");
        allow("sun.util.calendar", "ZoneInfo");
        // Logins, saved requests, CSRF tokens, flash attributes and the errors of forms.
        allow("org.springframework", "security.**", "web.servlet.FlashMap", "util.LinkedMultiValueMap", "util.MultiValueMapAdapter",
                "web.util.HttpSessionMutexListener", "validation.**", "context.support.DefaultMessageSourceResolvable");
        // Pages of Spring Data, and rows of JdbcTemplate.
        allow("org.springframework", "data.domain.*", "util.LinkedCaseInsensitiveMap");
        // These errors contain the options of constraints, such as the flags of @Email, and the declared types of fields.
        entries.addAll(List.of("jakarta.validation.constraints.*", "org.hibernate.validator.constraints.**", "java.text.Normalizer"));
        entries.addAll(List.of("boolean", "char", "byte", "short", "int", "long", "float", "double"));
        allow("java.util", "Collection", "List", "Set", "SortedSet", "Map", "SortedMap", "Optional");
        // The collections and lazy associations of a JPA entity, such as the roles of a user.
        allow("org.hibernate", "collection.spi.*", "proxy.HibernateProxy", "proxy.AbstractSerializableProxy",
                "proxy.pojo.bytebuddy.SerializableProxy");
        // The claims of a login with OpenID Connect.
        allow("java.net", "URL");
        allow("net.minidev.json", "JSONObject", "JSONArray");
        for (String entry : further) {
            if (!ENTRY.matcher(entry).matches()) {
                throw new InvalidArgumentException(
                        PROPERTY + " has the entry " + Arguments.quote(entry) + "; write com.shop.Cart, com.shop.* or com.shop.**");
            }
            entries.add(entry);
        }
    }

    private void allow(String prefix, String... names) {
        Arrays.stream(names).forEach(name -> entries.add(prefix + "." + name));
    }

    void check(String className) throws InvalidClassException {
        if (!contains(className)) {
            throw new InvalidClassException(elementOf(className) + " is not allowed; if you trust it, add it to " + PROPERTY);
        }
    }

    /** An entry for a class also covers its arrays and its nested classes. */
    boolean contains(String className) {
        String name = elementOf(className);
        return PRIMITIVE_ARRAY.matcher(name).matches() || entries.stream().anyMatch(entry -> matches(entry, name));
    }

    private static String elementOf(String className) {
        Matcher array = OBJECT_ARRAY.matcher(className);
        return array.matches() ? array.group(1) : className;
    }

    private static boolean matches(String entry, String name) {
        int star = entry.indexOf('*');
        if (star >= 0) {
            return name.regionMatches(0, entry, 0, star) && (entry.endsWith("**") || name.indexOf('.', star) < 0);
        }
        return name.startsWith(entry) && (name.length() == entry.length() || name.charAt(entry.length()) == '$');
    }
}
