package io.tenure.internal.services;

import static java.nio.charset.StandardCharsets.UTF_8;

/** Truncates the output of a health check to its size limit, without splitting a character. */
public final class Output {
    static final int BYTES_MAX = 4096;

    private static final String ELLIPSIS = "…";

    private Output() {}

    public static String cut(String text) {
        byte[] bytes = text.substring(0, Math.min(text.length(), BYTES_MAX + 1)).getBytes(UTF_8);
        if (bytes.length <= BYTES_MAX) {
            return new String(bytes, UTF_8);
        }
        int end = BYTES_MAX - ELLIPSIS.getBytes(UTF_8).length;
        while ((bytes[end] & 0xc0) == 0x80) {
            end--;
        }
        return new String(bytes, 0, end, UTF_8) + ELLIPSIS;
    }
}
