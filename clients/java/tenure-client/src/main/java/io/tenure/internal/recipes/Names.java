package io.tenure.internal.recipes;

import static io.tenure.internal.runtime.Arguments.quote;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import java.util.function.IntPredicate;

/** The rules for names that become parts of keys. */
public final class Names {
    private Names() {}

    /** Checks a name that is one segment of a key. */
    public static String segment(String what, String name, int bytesMax) {
        Arguments.require(last(what, name, bytesMax).indexOf('/') < 0, "the " + what + " must not contain a slash: " + quote(name));
        return name;
    }

    /** Checks a name at the end of a key, which may have slashes. */
    public static String last(String what, String name, int bytesMax) {
        if (Arguments.text(what, name).size() > bytesMax || !isPlain(name)) {
            throw new InvalidArgumentException("the " + what + " must have 1 to " + bytesMax
                    + " bytes, no control characters, and no space at either end: " + quote(name));
        }
        return name;
    }

    public static boolean isSegment(String name, int bytesMax) {
        return name.getBytes(UTF_8).length <= bytesMax && isPlain(name) && name.indexOf('/') < 0;
    }

    private static boolean isPlain(String name) {
        return !name.isEmpty() && name.chars().noneMatch(Character::isISOControl) && trim(name).equals(name);
    }

    /** Uses Unicode's definition, as the other libraries do. */
    public static boolean isSpace(int c) {
        return Character.isSpaceChar(c) || (c >= '\t' && c <= '\r') || c == 0x85;
    }

    public static String trim(String text) {
        return trim(text, Names::isSpace);
    }

    public static String trim(String text, IntPredicate isUnwanted) {
        int start = 0;
        int end = text.length();
        while (start < end && isUnwanted.test(text.charAt(start))) {
            start++;
        }
        while (start < end && isUnwanted.test(text.charAt(end - 1))) {
            end--;
        }
        return text.substring(start, end);
    }

    /** Sorts as UTF-8 does, unlike {@link String#compareTo}. */
    public static int compare(String a, String b) {
        for (int i = 0; i < Math.min(a.length(), b.length()); i++) {
            if (a.charAt(i) != b.charAt(i)) {
                return Integer.compare(a.codePointAt(i), b.codePointAt(i));
            }
        }
        return Integer.compare(a.length(), b.length());
    }
}
