package io.tenure.spring.session;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InvalidClassException;
import java.io.NotSerializableException;
import java.io.ObjectInputFilter;
import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.io.ObjectStreamClass;
import java.io.OutputStream;
import java.security.Principal;
import java.util.Base64;
import java.util.Map;
import java.util.Objects;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ClassUtils;

/**
 * Converts between attributes and the data of a web session. Strings and booleans are plain JSON, which all languages can read. Other
 * values must keep their class, so they are serialized, and stored in base64 as the only field of an object.
 */
final class AttributeCodec {
    private static final String SERIALIZED = "@java";
    private static final int ARRAY_LENGTH_MAX = 64 << 10;
    private static final int DEPTH_MAX = 100;

    private final AllowedClasses allowed;
    private final @Nullable ClassLoader loader;

    AttributeCodec(AllowedClasses allowed, @Nullable ClassLoader loader) {
        this.allowed = allowed;
        this.loader = loader;
    }

    Object encode(String name, Object value) {
        if (value instanceof Boolean || (value instanceof String text && UTF_8.newEncoder().canEncode(text))) {
            return value;
        }
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        try (Output output = new Output(bytes, value)) {
            output.writeObject(value);
        } catch (IOException e) {
            throw refusal(name, e);
        }
        return Map.of(SERIALIZED, Base64.getEncoder().encodeToString(bytes.toByteArray()));
    }

    /** An entry that the next request cannot read must fail before it is stored. */
    void checkReadable(String name, @Nullable Object entry) {
        try {
            decode(entry);
        } catch (IOException | ClassNotFoundException e) {
            throw refusal(name, e);
        }
    }

    private static InvalidArgumentException refusal(String name, Exception cause) {
        String advice = cause instanceof NotSerializableException ? " must implement Serializable" : "";
        String reason = Objects.requireNonNullElse(cause.getCause(), cause).getMessage() + advice;
        var error = new InvalidArgumentException("cannot store the session attribute " + Arguments.quote(name) + ": " + reason);
        error.initCause(cause);
        return error;
    }

    static boolean isSerialized(@Nullable Object stored) {
        return serializedText(stored) != null;
    }

    private static @Nullable String serializedText(@Nullable Object stored) {
        return stored instanceof Map<?, ?> fields && fields.size() == 1 && fields.get(SERIALIZED) instanceof String text ? text : null;
    }

    /** Returns the entries of other languages as they are. */
    @Nullable Object decode(@Nullable Object stored) throws IOException, ClassNotFoundException {
        String text = serializedText(stored);
        return text == null ? stored : deserialize(Base64.getDecoder().decode(text));
    }

    private @Nullable Object deserialize(byte[] bytes) throws IOException, ClassNotFoundException {
        try (Input input = new Input(bytes)) {
            input.setObjectInputFilter(ObjectInputFilter.merge(AttributeCodec::checkLimits, input.getObjectInputFilter()));
            return input.readObject();
        }
    }

    /** Without limits, a few stored bytes could ask for gigabytes, or overflow the stack. */
    private static ObjectInputFilter.Status checkLimits(ObjectInputFilter.FilterInfo info) {
        if (info.arrayLength() > ARRAY_LENGTH_MAX || info.depth() > DEPTH_MAX) {
            throw new InvalidArgumentException("it exceeds 64 KiB or " + DEPTH_MAX + " levels; store large data elsewhere");
        }
        return ObjectInputFilter.Status.UNDECIDED;
    }

    /**
     * Trims attributes that are exceptions, because Spring Security stores that of a failed login. Its principal has the password that the
     * visitor typed, its stack traces could fill the session, and its causes have any class.
     */
    private final class Output extends ObjectOutputStream {
        private final Object attribute;

        Output(OutputStream bytes, Object attribute) throws IOException {
            super(bytes);
            this.attribute = attribute;
            enableReplaceObject(true);
        }

        @Override
        @SuppressWarnings("ReferenceEquality")
        protected @Nullable Object replaceObject(Object object) {
            if (!(attribute instanceof Throwable) || object == attribute) {
                return object;
            } else if (object instanceof Principal) {
                return null;
            } else if (object instanceof StackTraceElement[]) {
                return new StackTraceElement[0];
            }
            return object instanceof Throwable && !isAllowed(object.getClass()) ? new RuntimeException(object.toString()) : object;
        }

        private boolean isAllowed(@Nullable Class<?> type) {
            return type == null || (allowed.contains(type.getName()) && isAllowed(type.getSuperclass()));
        }
    }

    /** Loads only allowed classes, with the class loader of the application. */
    private final class Input extends ObjectInputStream {
        Input(byte[] bytes) throws IOException {
            super(new ByteArrayInputStream(bytes));
        }

        @Override
        protected Class<?> resolveClass(ObjectStreamClass description) throws IOException, ClassNotFoundException {
            allowed.check(description.getName());
            return ClassUtils.forName(description.getName(), loader);
        }

        @Override
        protected Class<?> resolveProxyClass(String[] interfaces) throws IOException {
            throw new InvalidClassException("proxies are not allowed; store the object behind the proxy");
        }
    }
}
