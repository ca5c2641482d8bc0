package io.tenure.spring.config;

import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.config.ConfigDataResource;

/** One {@code tenure:SET} in {@code spring.config.import}. */
final class SetLocation extends ConfigDataResource {
    static final String PREFIX = "tenure:";

    final String set;
    final boolean mayBeMissing;

    SetLocation(String set, boolean mayBeMissing) {
        this.set = set;
        this.mayBeMissing = mayBeMissing;
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return other instanceof SetLocation location && set.equals(location.set);
    }

    @Override
    public int hashCode() {
        return set.hashCode();
    }

    /** Returns the name of the property source that has the set's items. */
    @Override
    public String toString() {
        return PREFIX + set;
    }
}
