package io.tenure.spring.cache.encoding;

import static java.util.Objects.requireNonNull;

import io.tenure.cache.CodecException;
import java.io.ByteArrayInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.lang.reflect.Array;
import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Date;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import org.jspecify.annotations.Nullable;
import org.springframework.objenesis.instantiator.ObjectInstantiator;
import org.springframework.util.ReflectionUtils;

/** Reads one value in the {@link Format} into a {@link Plan}. It allocates memory only for data that is present, whatever lengths say. */
final class ValueReader {
    private final KnownClasses classes;
    private final DataInputStream in;
    private final List<Class<?>> types = new ArrayList<>();
    /** What a repetition of each plain object stands for. */
    private final List<Plan> objects = new ArrayList<>();
    private int repeatedCount;

    ValueReader(KnownClasses classes, byte[] bytes) {
        this.classes = classes;
        in = new DataInputStream(new ByteArrayInputStream(bytes));
    }

    Decoded read() throws IOException, ReflectiveOperationException {
        Format.check(in.read() == Format.VERSION, "it has another format");
        Plan plan = node(0);
        Format.check(in.available() == 0, "it is damaged");
        return new Decoded(plan, objects.size());
    }

    private Plan node(int depth) throws IOException, ReflectiveOperationException {
        Format.checkDepth(depth);
        return switch (in.read()) {
            case Format.NULL -> new Plan.Shared(null);
            case Format.SCALAR -> scalar(Scalars.parse(type(), text()));
            case Format.CLASS -> new Plan.Shared(type());
            case Format.OPTIONAL -> optional(node(depth + 1));
            case Format.BYTES -> flatArray(in.readNBytes(length()));
            case Format.ARRAY -> array(type(), nodes(length(), depth));
            case Format.CONTAINER -> container(Container.valueOf(in.readUTF()), depth);
            case Format.UNLOADED -> unloaded(type());
            case Format.OBJECT -> object(type(), depth);
            case Format.REPEATED -> repeated(objects.get(in.readInt()));
            default -> throw new CodecException("it is damaged", null);
        };
    }

    private static boolean areShared(List<Plan> parts) {
        return parts.stream().allMatch(Plan.Shared.class::isInstance);
    }

    private static Plan shareIf(boolean isImmutable, Plan plan) throws ReflectiveOperationException {
        return isImmutable ? new Plan.Shared(Plan.Copy.of(plan, 0)) : plan;
    }

    @SuppressWarnings("JavaUtilDate")
    private static Plan scalar(Object value) {
        return value instanceof Date date ? copy -> date.clone() : new Plan.Shared(value);
    }

    private static Plan optional(Plan content) throws ReflectiveOperationException {
        return shareIf(content instanceof Plan.Shared, copy -> Optional.ofNullable(content.build(copy)));
    }

    private static Plan array(Class<?> component, List<Plan> elements) throws ReflectiveOperationException {
        Plan plan = copy -> {
            Object array = Array.newInstance(component, elements.size());
            for (int i = 0; i < elements.size(); i++) {
                Array.set(array, i, elements.get(i).build(copy));
            }
            return array;
        };
        return areShared(elements) ? flatArray(requireNonNull(Plan.Copy.of(plan, 0))) : plan;
    }

    private static Plan flatArray(Object original) {
        int length = Array.getLength(original);
        return copy -> {
            Object array = Array.newInstance(original.getClass().getComponentType(), length);
            System.arraycopy(original, 0, array, 0, length);
            return array;
        };
    }

    private Plan container(Container kind, int depth) throws IOException, ReflectiveOperationException {
        int repeatedBefore = repeatedCount;
        List<Plan> parts = nodes(length(), depth);
        boolean needsRefill = repeatedCount > repeatedBefore;
        return shareIf(kind.isUnmodifiable() && areShared(parts), copy -> {
            List<@Nullable Object> elements = Arrays.asList(copy.buildAll(parts));
            Object container = kind.create(elements);
            Container.fill(container, elements);
            if (needsRefill) {
                copy.refills.add(() -> Container.fill(container, elements));
            }
            return kind.view(container);
        });
    }

    private static Plan unloaded(Class<?> type) throws ReflectiveOperationException {
        Format.check(LazyAssociations.isCollection(type), "it is damaged");
        Constructor<?> constructor = type.getConstructor();
        return copy -> constructor.newInstance();
    }

    private Plan repeated(Plan earlier) {
        if (!(earlier instanceof Plan.Shared)) {
            repeatedCount++;
        }
        return earlier;
    }

    private Plan object(Class<?> type, int depth) throws IOException, ReflectiveOperationException {
        Shape shape = Shape.of(type);
        List<Field> fields = shape.fields();
        if (in.readInt() != shape.fingerprint()) {
            throw new CodecException("it has another version of " + type.getName(), null);
        } else if (type.isRecord()) {
            return newRecord(type, fields, nodes(fields.size(), depth));
        }
        int number = objects.size();
        objects.add(copy -> copy.objects[number]);
        List<Plan> parts = nodes(fields.size(), depth);
        ObjectInstantiator<?> allocator = Shape.allocator(type);
        boolean isReference = LazyAssociations.isReference(type);
        if (!isReference && areShared(parts) && fields.stream().allMatch(field -> Modifier.isFinal(field.getModifiers()))) {
            objects.set(number, shareIf(true, copy -> setFields(allocator.newInstance(), fields, parts, copy)));
            return objects.get(number);
        }
        return copy -> {
            copy.objects[number] = allocator.newInstance();
            Object object = setFields(copy.objects[number], fields, parts, copy);
            // Other entities can have the same proxy.
            copy.objects[number] = isReference ? LazyAssociations.resolve(object) : object;
            return copy.objects[number];
        };
    }

    private static Object setFields(Object object, List<Field> fields, List<Plan> parts, Plan.Copy copy)
            throws ReflectiveOperationException {
        for (int i = 0; i < fields.size(); i++) {
            fields.get(i).set(object, Container.forField(fields.get(i), parts.get(i).build(copy)));
        }
        return object;
    }

    private static Plan newRecord(Class<?> type, List<Field> fields, List<Plan> parts) throws ReflectiveOperationException {
        Constructor<?> constructor =
                ReflectionUtils.accessibleConstructor(type, fields.stream().map(Field::getType).toArray(Class<?>[]::new));
        return shareIf(areShared(parts), copy -> {
            @Nullable Object[] arguments = copy.buildAll(parts);
            for (int i = 0; i < arguments.length; i++) {
                arguments[i] = Container.forField(fields.get(i), arguments[i]);
            }
            Object value = constructor.newInstance(arguments);
            for (int i = 0; i < arguments.length; i++) {
                if (!Objects.deepEquals(arguments[i], fields.get(i).get(value))) {
                    throw new CodecException("the constructor of " + type.getName() + " changes " + fields.get(i).getName(), null);
                }
            }
            return value;
        });
    }

    private List<Plan> nodes(int count, int depth) throws IOException, ReflectiveOperationException {
        List<Plan> nodes = new ArrayList<>();
        while (nodes.size() < count) {
            nodes.add(node(depth + 1));
        }
        return List.copyOf(nodes);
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
