package io.tenure.spring.cache.encoding;

import io.tenure.cache.CodecException;
import io.tenure.internal.runtime.Arguments;
import java.util.concurrent.Callable;

/** The constants of stored values. A value is the version and one node. A node is one of these tags and its content. */
final class Format {
    static final int VERSION = 1;

    static final int NULL = 'n';
    static final int SCALAR = 's';
    static final int CLASS = 't';
    static final int OPTIONAL = '?';
    static final int BYTES = 'b';
    static final int ARRAY = 'a';
    static final int CONTAINER = 'c';
    static final int UNLOADED = 'u';
    static final int OBJECT = 'o';
    /** The number of an earlier object. Records and collections have no numbers, and are repeated. */
    static final int REPEATED = 'r';

    /** The server's limit for a request is 1.5 MiB. */
    static final int BYTES_MAX = 1 << 20;
    private static final int DEPTH_MAX = 200;

    private Format() {}

    static void checkDepth(int depth) {
        check(depth <= DEPTH_MAX, "it has more than " + DEPTH_MAX + " levels");
    }

    static void check(boolean condition, String problem) {
        if (!condition) {
            throw new CodecException(problem, null);
        }
    }

    /** Runs code that calls the classes of the program, and reports each failure as a {@link CodecException}. */
    static <T> T convert(Callable<T> conversion) {
        try {
            return conversion.call();
        } catch (CodecException e) {
            throw e;
        } catch (Exception | LinkageError | StackOverflowError e) {
            throw new CodecException("the conversion has failed with " + Arguments.quote(e.toString()), e);
        }
    }
}
