package io.tenure.spring.cache.encoding;

import java.util.ArrayList;
import java.util.List;
import org.jspecify.annotations.Nullable;

/**
 * Builds copies of one part of a decoded value. The reader has already parsed the scalars and found the classes and fields, so a
 * copy only allocates and fills the parts that a caller could change.
 */
interface Plan {
    @Nullable Object build(Copy copy) throws ReflectiveOperationException;

    /** A part that nobody can change, so all copies share it. */
    record Shared(@Nullable Object value) implements Plan {
        @Override
        public @Nullable Object build(Copy copy) {
            return value;
        }
    }

    /** The state of one copy of a whole value. */
    final class Copy {
        /** The plain objects, by their numbers in the {@link Format}. */
        final Object[] objects;
        /** In a cycle, an element enters its set before it has all its fields. So such sets and maps are filled again at the end. */
        final List<Runnable> refills = new ArrayList<>();

        private Copy(int objectCount) {
            objects = new Object[objectCount];
        }

        static @Nullable Object of(Plan plan, int objectCount) throws ReflectiveOperationException {
            Copy copy = new Copy(objectCount);
            Object value = plan.build(copy);
            copy.refills.forEach(Runnable::run);
            return value;
        }

        @Nullable Object[] buildAll(List<Plan> plans) throws ReflectiveOperationException {
            @Nullable Object[] parts = new Object[plans.size()];
            for (int i = 0; i < parts.length; i++) {
                parts[i] = plans.get(i).build(this);
            }
            return parts;
        }
    }
}
