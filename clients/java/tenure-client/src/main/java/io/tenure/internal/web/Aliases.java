package io.tenure.internal.web;

import io.tenure.web.WebContent;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Further names by which a web session can be ended, such as the ID of its login at an OpenID provider. The starter for Spring Boot lists
 * them in the session's data, and the store keeps a key for each of them on the session's lease.
 */
public final class Aliases {
    /** The entry of the data that has the list. */
    public static final String ENTRY = "@aliases";

    private static final Pattern FORMAT = Pattern.compile("[0-9a-f]{64}");
    /** All keys of a session must fit into one transaction. */
    private static final int COUNT_MAX = 8;

    private Aliases() {}

    public static List<String> of(WebContent content) {
        Object entry = content.data().get(ENTRY);
        Stream<?> listed = entry instanceof List ? ((List<?>) entry).stream() : Stream.empty();
        return listed.map(String::valueOf).filter(alias -> FORMAT.matcher(alias).matches()).limit(COUNT_MAX).collect(Collectors.toList());
    }
}
