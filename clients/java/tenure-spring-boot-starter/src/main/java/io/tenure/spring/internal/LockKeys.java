package io.tenure.spring.internal;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ClassUtils;

/** Turns the objects of an application into parts of lock names. */
public final class LockKeys {
    private LockKeys() {}

    /** Refuses objects whose text differs between instances, because their locks would exclude nobody. */
    public static String text(String what, @Nullable Object key) {
        Object present = Arguments.present(what, key);
        if (ClassUtils.getMethod(present.getClass(), "toString").getDeclaringClass() == Object.class) {
            String type = present.getClass().getTypeName();
            throw new InvalidArgumentException("the " + what + " is a " + type + ", which has no toString() of its own; use its ID");
        }
        return present.toString();
    }
}
