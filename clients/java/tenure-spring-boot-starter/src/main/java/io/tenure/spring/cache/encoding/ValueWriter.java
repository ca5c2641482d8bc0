package io.tenure.spring.cache.encoding;

import java.io.ByteArrayOutputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** Writes one value in the {@link Format}. */
final class ValueWriter {
    /** {@code writeUTF} keeps any string intact, but takes only 64 KiB. */
    private static final int CHUNK_CHARS = 16_384;

    private final KnownClasses classes;
    private final ByteArrayOutputStream bytes = new ByteArrayOutputStream();
    private final DataOutputStream out = new DataOutputStream(bytes);
    private final List<Class<?>> types = new ArrayList<>();
    private final IdentityHashMap<Object, Integer> objects = new IdentityHashMap<>();

    ValueWriter(KnownClasses classes) {
        this.classes = classes;
    }

    byte[] write(@Nullable Object value) throws IOException, IllegalAccessException {
        out.write(Format.VERSION);
        node(value, 0);
        return bytes.toByteArray();
    }

    private void node(@Nullable Object original, int depth) throws IOException, IllegalAccessException {
        Format.checkDepth(depth);
        Object value = original == null ? null : LazyAssociations.replace(original);
        if (value == null) {
            out.write(Format.NULL);
        } else if (Scalars.contains(Scalars.typeOf(value))) {
            begin(Format.SCALAR, Scalars.typeOf(value));
            text(Scalars.print(value));
        } else if (value instanceof Class<?> type) {
            begin(Format.CLASS, type);
        } else if (value instanceof Optional<?> optional) {
            out.write(Format.OPTIONAL);
            node(optional.orElse(null), depth + 1);
        } else if (value instanceof byte[] array) {
            out.write(Format.BYTES);
            out.writeInt(array.length);
            out.write(array);
        } else if (value.getClass().isArray()) {
            begin(Format.ARRAY, value.getClass().getComponentType());
            elements(value, depth);
        } else if (LazyAssociations.isUnloadedCollection(value)) {
            begin(Format.UNLOADED, value.getClass());
        } else {
            composite(value, depth);
        }
        Format.check(out.size() <= Format.BYTES_MAX, "it is larger than 1 MiB");
    }

    private void composite(Object value, int depth) throws IOException, IllegalAccessException {
        Container container = Container.of(value);
        if (container != null) {
            out.write(Format.CONTAINER);
            out.writeUTF(container.name());
            elements(value, depth);
            return;
        }
        Integer number = value instanceof Record ? null : objects.putIfAbsent(value, objects.size());
        if (number != null) {
            out.write(Format.REPEATED);
            out.writeInt(number);
            return;
        }
        Shape shape = Shape.of(value.getClass());
        begin(Format.OBJECT, value.getClass());
        out.writeInt(shape.fingerprint());
        for (Field field : shape.fields()) {
            node(field.get(value), depth + 1);
        }
    }

    private void elements(Object container, int depth) throws IOException, IllegalAccessException {
        List<@Nullable Object> elements = Container.elements(container);
        out.writeInt(elements.size());
        for (Object element : elements) {
            node(element, depth + 1);
        }
    }

    /** Writes the number of the class, and at its first use also its name. */
    private void begin(int tag, Class<?> type) throws IOException {
        int number = types.indexOf(type);
        out.write(tag);
        out.writeShort(number < 0 ? types.size() : number);
        if (number < 0) {
            types.add(type);
            classes.add(type);
            out.writeUTF(type.getName());
        }
    }

    private void text(String text) throws IOException {
        for (int i = 0; i < text.length(); i += CHUNK_CHARS) {
            out.writeUTF(text.substring(i, Math.min(i + CHUNK_CHARS, text.length())));
        }
        out.writeUTF("");
    }
}
