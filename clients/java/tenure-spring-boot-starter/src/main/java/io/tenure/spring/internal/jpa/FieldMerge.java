package io.tenure.spring.internal.jpa;

import java.math.BigDecimal;
import java.math.RoundingMode;
import java.sql.Blob;
import java.sql.Clob;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneOffset;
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

    /** A pending timestamp, such as a last visit, wins. */
    boolean hasConflict() {
        return isPending() && wouldOverwrite() && timestamp(stored) == null;
    }

    /**
     * Returns whether writing the current value would lose an update. Equal numbers count, because two increments have the same result.
     * Other equal values do not, because applications repeat their own SQL updates in the entity.
     */
    boolean wouldOverwrite() {
        return leaves().anyMatch(field -> field.wasUpdated()
                && (field.current instanceof Number || !values.areSame(field.type, field.current, field.stored)));
    }

    /** Returns whether the field is stale because someone has written another value. */
    boolean wasUpdated() {
        return leaves().anyMatch(field -> field.isStale() && !field.mayDifferWithoutUpdate());
    }

    /** Databases round the timestamps and decimals that this session has written, and some types cannot be compared. */
    private boolean mayDifferWithoutUpdate() {
        if (loaded instanceof BigDecimal exact && stored instanceof BigDecimal rounded) {
            return exact.setScale(rounded.scale(), RoundingMode.HALF_UP).compareTo(rounded) == 0;
        }
        Instant written = timestamp(loaded);
        Instant read = timestamp(stored);
        if (written != null && read != null) {
            return Duration.between(written, read).abs().toSeconds() == 0;
        }
        return loaded instanceof Blob || loaded instanceof Clob || !values.areSame(type, loaded, values.deepCopy(type, loaded));
    }

    /** Returns null for other values. Local times count as UTC. */
    @SuppressWarnings("JavaUtilDate") // The subclasses in java.sql do not support toInstant.
    private static @Nullable Instant timestamp(@Nullable Object value) {
        if (value instanceof Date date) {
            return Instant.ofEpochMilli(date.getTime());
        } else if (value instanceof Calendar calendar) {
            return calendar.toInstant();
        } else if (value instanceof LocalDateTime local) {
            return local.toInstant(ZoneOffset.UTC);
        } else if (value instanceof TemporalAccessor time && time.isSupported(ChronoField.NANO_OF_SECOND)) {
            return time.isSupported(ChronoField.INSTANT_SECONDS) ? Instant.from(time)
                    : Instant.EPOCH.plusNanos(time.getLong(ChronoField.NANO_OF_DAY));
        }
        return null;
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
