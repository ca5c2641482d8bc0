package io.tenure.spring.cache.encoding;

import static java.util.Objects.requireNonNull;

import io.tenure.cache.CodecException;
import java.io.File;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.nio.charset.Charset;
import java.nio.file.Path;
import java.sql.Time;
import java.sql.Timestamp;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.Currency;
import java.util.Date;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.function.Function;
import java.util.function.LongFunction;

/** The classes of the JDK that keys and values store as text. */
@SuppressWarnings("JavaUtilDate")
final class Scalars {
    private static final Map<Class<?>, TextForm<?>> FORMS = new HashMap<>();

    private record TextForm<T>(Class<T> type, Function<T, String> printer, Function<String, T> parser) {
        String print(Object value) {
            return printer.apply(type.cast(value));
        }
    }

    static {
        add(String.class, text -> text);
        add(Boolean.class, Boolean::valueOf);
        add(Character.class, text -> text.charAt(0));
        add(Byte.class, Byte::valueOf);
        add(Short.class, Short::valueOf);
        add(Integer.class, Integer::valueOf);
        add(Long.class, Long::valueOf);
        // The decimal forms differ between versions of Java.
        add(Float.class, Float::toHexString, Float::valueOf);
        add(Double.class, Double::toHexString, Double::valueOf);
        add(BigInteger.class, BigInteger::new);
        add(BigDecimal.class, BigDecimal::new);
        add(UUID.class, UUID::fromString);
        add(URI.class, URI::create);
        add(File.class, File::new);
        add(Path.class, Path::of);
        add(Charset.class, Charset::forName);
        add(Currency.class, Currency::getInstance);
        add(Locale.class, Locale::toLanguageTag, Locale::forLanguageTag);
        add(Instant.class, Instant::parse);
        add(Duration.class, Duration::parse);
        add(Period.class, Period::parse);
        add(LocalDate.class, LocalDate::parse);
        add(LocalTime.class, LocalTime::parse);
        add(LocalDateTime.class, LocalDateTime::parse);
        add(OffsetTime.class, OffsetTime::parse);
        add(OffsetDateTime.class, OffsetDateTime::parse);
        add(ZonedDateTime.class, ZonedDateTime::parse);
        add(Year.class, text -> Year.of(Integer.parseInt(text)));
        add(YearMonth.class, YearMonth::parse);
        add(MonthDay.class, MonthDay::parse);
        add(ZoneId.class, ZoneId::of);
        add(Timestamp.class, time -> time.toInstant().toString(), text -> Timestamp.from(Instant.parse(text)));
        addDate(Date.class, Date::new);
        addDate(java.sql.Date.class, java.sql.Date::new);
        addDate(Time.class, Time::new);
    }

    private Scalars() {}

    private static <T> void add(Class<T> type, Function<String, T> parser) {
        add(type, Object::toString, parser);
    }

    private static <T> void add(Class<T> type, Function<T, String> printer, Function<String, T> parser) {
        FORMS.put(type, new TextForm<>(type, printer, parser));
    }

    private static <T extends Date> void addDate(Class<T> type, LongFunction<T> ofMillis) {
        add(type, date -> Long.toString(date.getTime()), text -> ofMillis.apply(Long.parseLong(text)));
    }

    static Set<Class<?>> types() {
        return FORMS.keySet();
    }

    /** Returns the class under which any value is stored. */
    static Class<?> typeOf(Object value) {
        if (value instanceof Enum<?> constant) {
            return constant.getDeclaringClass();
        } else if (value instanceof Path) {
            return Path.class;
        } else if (value instanceof Charset) {
            return Charset.class;
        }
        return value instanceof ZoneId ? ZoneId.class : value.getClass();
    }

    static boolean contains(Class<?> type) {
        return type.isPrimitive() || type.isEnum() || FORMS.containsKey(type);
    }

    static String print(Object value) {
        String text = value instanceof Enum<?> constant ? constant.name() : requireNonNull(FORMS.get(typeOf(value))).print(value);
        if (!parse(typeOf(value), text).equals(value)) {
            throw new CodecException("this " + value.getClass().getName() + " has no exact form as text", null);
        }
        return text;
    }

    @SuppressWarnings({"unchecked", "rawtypes"})
    static Object parse(Class<?> type, String text) {
        return type.isEnum() ? Enum.valueOf((Class) type, text) : requireNonNull(FORMS.get(type)).parser.apply(text);
    }
}
