package io.tenure.spring.cache.encoding;

import io.tenure.cache.CodecException;
import java.io.ByteArrayInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ObjectUtils;
import org.springframework.util.ReflectionUtils;

/** Reads one value in the {@link Format}. It allocates memory only for data that is present, whatever the stored lengths say. */
final class ValueReader {
    /** Whether a caller could change any part of the value. */
    boolean isMutable;

    private final KnownClasses classes;
    private final DataInputStream in;
    private final List<Class<?>> types = new ArrayList<>();
    private final List<Object> objects = new ArrayList<>();
    /** In a cycle, an element enters its set before it has all its fields. So such sets and maps are filled again at the end. */
    private final List<Runnable> refills = new ArrayList<>();
    private int repeatedCount;

    ValueReader(KnownClasses classes, byte[] bytes) {
        this.classes = classes;
        in = new DataInputStream(new ByteArrayInputStream(bytes));
    }

    @Nullable Object read() throws IOException, ReflectiveOperationException {
        Format.check(in.read() == Format.VERSION, "it has another format");
        Object value = node(0);
        Format.check(in.available() == 0, "it is damaged");
        refills.forEach(Runnable::run);
        return value;
    }

    private @Nullable Object node(int depth) throws IOException, ReflectiveOperationException {
        Format.checkDepth(depth);
        Object value = switch (in.read()) {
            case Format.NULL -> null;
            case Format.SCALAR -> Scalars.parse(type(), text());
            case Format.CLASS -> type();
            case Format.OPTIONAL -> Optional.ofNullable(node(depth + 1));
            case Format.BYTES -> in.readNBytes(length());
            case Format.ARRAY -> array(type(), elements(depth));
            case Format.CONTAINER -> container(Container.valueOf(in.readUTF()), depth);
            case Format.UNLOADED -> unloaded(type());
            case Format.OBJECT -> object(type(), depth);
            case Format.REPEATED -> {
                repeatedCount++;
                yield objects.get(in.readInt());
            }
            default -> throw new CodecException("it is damaged", null);
        };
        isMutable |= value instanceof Date || ObjectUtils.isArray(value);
        return value;
    }

    private static Object array(Class<?> component, List<@Nullable Object> elements) {
        Object array = Array.newInstance(component, elements.size());
        for (int i = 0; i < elements.size(); i++) {
            Array.set(array, i, elements.get(i));
        }
        return array;
    }

    private Object container(Container kind, int depth) throws IOException, ReflectiveOperationException {
        int repeatedBefore = repeatedCount;
        List<@Nullable Object> elements = elements(depth);
        Object container = kind.create(elements);
        Container.fill(container, elements);
        if (repeatedCount > repeatedBefore) {
            refills.add(() -> Container.fill(container, elements));
        }
        Object view = kind.unmodifiableView(container);
        isMutable |= view == null;
        return view == null ? container : view;
    }

    private static Object unloaded(Class<?> type) throws ReflectiveOperationException {
        Format.check(LazyAssociations.isCollection(type), "it is damaged");
        return type.getConstructor().newInstance();
    }

    private Object object(Class<?> type, int depth) throws IOException, ReflectiveOperationException {
        Shape shape = Shape.of(type);
        if (in.readInt() != shape.fingerprint()) {
            throw new CodecException("it has another version of " + type.getName(), null);
        } else if (type.isRecord()) {
            return newRecord(type, shape.fields(), depth);
        }
        Object object = Shape.allocate(type);
        objects.add(object);
        for (Field field : shape.fields()) {
            isMutable |= !Modifier.isFinal(field.getModifiers());
            field.set(object, Container.forField(field, node(depth + 1)));
        }
        return LazyAssociations.resolve(object);
    }

    private Object newRecord(Class<?> type, List<Field> fields, int depth) throws IOException, ReflectiveOperationException {
        @Nullable Object[] parts = new Object[fields.size()];
        for (int i = 0; i < parts.length; i++) {
            parts[i] = Container.forField(fields.get(i), node(depth + 1));
        }
        Class<?>[] parameters = fields.stream().map(Field::getType).toArray(Class<?>[]::new);
        Object value = ReflectionUtils.accessibleConstructor(type, parameters).newInstance(parts);
        for (int i = 0; i < parts.length; i++) {
            if (!Objects.deepEquals(parts[i], fields.get(i).get(value))) {
                throw new CodecException("the constructor of " + type.getName() + " changes " + fields.get(i).getName(), null);
            }
        }
        return value;
    }

    private List<@Nullable Object> elements(int depth) throws IOException, ReflectiveOperationException {
        List<@Nullable Object> elements = new ArrayList<>();
        for (int left = length(); left > 0; left--) {
            elements.add(node(depth + 1));
        }
        return elements;
    }

    private int length() throws IOException {
        int length = in.readInt();
        Format.check(length >= 0 && length <= in.available(), "it is damaged");
        return length;
    }

    private Class<?> type() throws IOException, ClassNotFoundException {
        int number = in.readUnsignedShort();
        if (number == types.size()) {
            types.add(classes.find(in.readUTF()));
        }
        return types.get(number);
    }

    private String text() throws IOException {
        StringBuilder text = new StringBuilder();
        for (String chunk = in.readUTF(); !chunk.isEmpty(); chunk = in.readUTF()) {
            text.append(chunk);
        }
        return text.toString();
    }
}
