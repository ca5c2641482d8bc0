package io.tenure.spring.internal.jpa;

import java.math.BigDecimal;
import java.math.RoundingMode;
import java.sql.Blob;
import java.sql.Clob;
import java.time.temporal.ChronoField;
import java.time.temporal.TemporalAccessor;
import java.util.Calendar;
import java.util.Date;
import java.util.function.Function;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.hibernate.type.ComponentType;
import org.hibernate.type.CompositeType;
import org.hibernate.type.Type;
import org.jspecify.annotations.Nullable;

/**
 * Merges three versions of one field, for {@link EntityMerge}. An embedded object is merged part by part.
 *
 * @param loaded the value that the application's session read or wrote last
 * @param current the value in the entity; if it differs from the loaded one, a change is <i>pending</i>
 * @param stored the value in the database; if it differs from the loaded one, the field is <i>stale</i>
 */
record FieldMerge(Values values, String name, Type type, @Nullable Object loaded, @Nullable Object current, @Nullable Object stored) {
    boolean isPending() {
        return !values.areSame(type, loaded, current);
    }

    boolean isStale() {
        return !values.areSame(type, loaded, stored);
    }

    /** Returns this field, or the innermost fields of its embedded object. */
    Stream<FieldMerge> leaves() {
        return hasParts() ? parts().flatMap(FieldMerge::leaves) : Stream.of(this);
    }

    /** Equal numbers conflict too, because two increments have the same result. */
    boolean hasConflict() {
        return isStale() && isPending() && !mayDifferWithoutUpdate()
                && (current instanceof Number || !values.areSame(type, current, stored));
    }

    /** Databases round the timestamps and decimals that this session has written, and some types cannot be compared. */
    private boolean mayDifferWithoutUpdate() {
        if (loaded instanceof BigDecimal exact && stored instanceof BigDecimal rounded) {
            return exact.setScale(rounded.scale(), RoundingMode.HALF_UP).compareTo(rounded) == 0;
        }
        boolean isTimestamp = stored instanceof Date || stored instanceof Calendar
                || (stored instanceof TemporalAccessor time && time.isSupported(ChronoField.NANO_OF_SECOND));
        boolean isComparable = !(loaded instanceof Blob || loaded instanceof Clob)
                && values.areSame(type, loaded, values.deepCopy(type, loaded));
        return isTimestamp || !isComparable;
    }

    /** Returns the value for the entity. It changes a mutable embedded object in place. */
    @Nullable Object newCurrent() {
        if (!isStale()) {
            return current;
        } else if (hasParts()) {
            return withParts(current, FieldMerge::newCurrent);
        }
        return isPending() ? current : values.adopt(type, stored);
    }

    /** Returns the value with which Hibernate's next flush must compare the entity. */
    @Nullable Object newLoaded() {
        if (!isStale()) {
            return loaded;
        }
        return hasParts() ? withParts(values.deepCopy(type, loaded), FieldMerge::newLoaded) : values.adopt(type, stored);
    }

    private boolean hasParts() {
        return type instanceof ComponentType && loaded != null && current != null && stored != null
                && loaded.getClass() == current.getClass() && loaded.getClass() == stored.getClass();
    }

    private Stream<FieldMerge> parts() {
        ComponentType embedded = (ComponentType) type;
        return IntStream.range(0, embedded.getSubtypes().length).mapToObj(i -> new FieldMerge(
                values, name + "." + embedded.getPropertyNames()[i], embedded.getSubtypes()[i],
                embedded.getPropertyValue(loaded, i), embedded.getPropertyValue(current, i), embedded.getPropertyValue(stored, i)));
    }

    private Object withParts(@Nullable Object embedded, Function<FieldMerge, @Nullable Object> part) {
        return ((CompositeType) type).replacePropertyValues(embedded, parts().map(part).toArray(), values.session());
    }
}
