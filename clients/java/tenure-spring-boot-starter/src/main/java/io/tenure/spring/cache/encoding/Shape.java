package io.tenure.spring.cache.encoding;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import io.tenure.cache.CodecException;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Stream;
import java.util.zip.CRC32;
import org.springframework.objenesis.SpringObjenesis;
import org.springframework.objenesis.instantiator.ObjectInstantiator;
import org.springframework.util.ReflectionUtils;

/** The fields of a class of the program. The fingerprint changes with their names and types, for example in a rolling deploy. */
record Shape(List<Field> fields, int fingerprint) {
    private static final SpringObjenesis OBJENESIS = new SpringObjenesis();
    private static final ClassValue<Shape> SHAPES = new ClassValue<>() {
        @Override
        protected Shape computeValue(Class<?> type) {
            List<Field> fields = type.isRecord() ? componentsOf(type) : fieldsOf(type);
            CRC32 sum = new CRC32();
            for (Field field : fields) {
                if (!field.trySetAccessible()) {
                    throw new CodecException("the module of " + type.getName() + " must open its package to io.tenure.spring", null);
                }
                sum.update((field.getName() + " " + field.getGenericType().getTypeName() + ";").getBytes(UTF_8));
            }
            return new Shape(fields, (int) sum.getValue());
        }
    };

    static Shape of(Class<?> type) {
        return SHAPES.get(type);
    }

    /** The result creates objects without running a constructor. */
    static ObjectInstantiator<?> allocator(Class<?> type) {
        return OBJENESIS.getInstantiatorOf(type);
    }

    static boolean isOfJdk(Class<?> type) {
        return type.getClassLoader() == null || type.getClassLoader().equals(ClassLoader.getPlatformClassLoader());
    }

    private static List<Field> componentsOf(Class<?> type) {
        return Stream.of(type.getRecordComponents()).map(part -> requireNonNull(ReflectionUtils.findField(type, part.getName()))).toList();
    }

    /** Scalars come first, so that an object in a cycle has its ID when a set asks for its hash code. */
    private static List<Field> fieldsOf(Class<?> type) {
        List<Field> fields = new ArrayList<>();
        for (Class<?> level = type; level != Object.class; level = level.getSuperclass()) {
            if (level == null || isOfJdk(level) || level.isHidden()) {
                throw new CodecException(type.getName() + " is not supported; use records, plain classes and collections", null);
            }
            Stream.of(level.getDeclaredFields()).filter(field -> !Modifier.isStatic(field.getModifiers())).forEach(fields::add);
        }
        fields.sort(Comparator.comparing((Field field) -> !Scalars.contains(field.getType())).thenComparing(Field::getName));
        return fields;
    }
}
