package io.tenure.spring.cache.encoding;

import org.jspecify.annotations.Nullable;
import org.springframework.cache.Cache;
import org.springframework.cache.support.SimpleValueWrapper;

/** A value that was read from its stored form. Any thread may copy it. */
public final class Decoded implements Cache.ValueWrapper {
    private final Plan plan;
    private final int objectCount;
    private final @Nullable Object value;

    Decoded(Plan plan, int objectCount) throws ReflectiveOperationException {
        this.plan = plan;
        this.objectCount = objectCount;
        value = Plan.Copy.of(plan, objectCount);
    }

    /** Always returns the same object. Changes to it do not reach the copies. */
    @Override
    public @Nullable Object get() {
        return value;
    }

    /** Returns whether a caller could change any part of the value. */
    public boolean isMutable() {
        return !(plan instanceof Plan.Shared);
    }

    /** Returns a value that shares only immutable parts with other copies. */
    public Cache.ValueWrapper copy() {
        return Format.convert(() -> new SimpleValueWrapper(Plan.Copy.of(plan, objectCount)));
    }
}
