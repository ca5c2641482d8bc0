package io.tenure.spring.internal.jpa;

import static java.util.Objects.requireNonNull;

import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.collection.spi.PersistentIdentifierBag;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.CollectionKey;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.persister.collection.AbstractCollectionPersister;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.type.Type;
import org.jspecify.annotations.Nullable;
import org.springframework.util.CollectionUtils;

/**
 * Merges one loaded collection or map, for {@link EntityMerge}. The result has the stored elements, with the pending additions and
 * removals. {@link FieldMerge} defines the terms.
 */
final class CollectionMerge {
    final String name;

    private final Values values;
    private final PersistentCollection<?> collection;
    private final CollectionEntry entry;
    private final CollectionPersister persister;
    private final boolean isReplaced;
    private final List<Row> loaded;
    private final List<Row> current;
    private final List<Row> stored;

    /** An element, with its key in a map. Rows with equal {@code identity} are the same for the database. */
    private record Row(@Nullable Object mapKey, @Nullable Object element, List<?> identity) {}

    @SuppressWarnings("ReferenceEquality") // Hibernate rewrites a replaced collection, even if its elements are equal.
    private CollectionMerge(FieldMerge field, PersistentCollection<?> collection, CollectionEntry entry) {
        this.collection = collection;
        this.entry = entry;
        name = field.name();
        values = field.values();
        persister = requireNonNull(entry.getLoadedPersister());
        isReplaced = field.current() != field.loaded();
        current = rows(collection.getValue());
        loaded = entry.getSnapshot() == null ? current : rows(entry.getSnapshot());
        stored = rows(field.stored());
    }

    /** Returns nothing for other fields, and for a lazy collection that is not loaded yet. */
    static Stream<CollectionMerge> of(FieldMerge field) {
        if (!field.type().isCollectionType() || field.loaded() == null) {
            return Stream.empty();
        }
        PersistenceContext context = field.values().session().getPersistenceContextInternal();
        PersistentCollection<?> collection =
                field.loaded() instanceof PersistentCollection<?> wrapper ? wrapper : context.getCollectionHolder(field.loaded());
        if (collection == null || !collection.wasInitialized()) {
            return Stream.empty();
        }
        return Stream.ofNullable(context.getCollectionEntry(collection)).filter(entry -> entry.getLoadedPersister() != null)
                .map(entry -> new CollectionMerge(field, collection, entry));
    }

    boolean isPending() {
        return isReplaced || differ(loaded, current, isIndexedList());
    }

    boolean isStale() {
        return differ(loaded, stored, isIndexedList());
    }

    boolean hasConflict() {
        if (!isStale()) {
            return false;
        } else if (!canChangeInPlace()) {
            return true;
        }
        List<Row> removed = minus(loaded, current);
        List<Row> added = minus(current, loaded);
        // A changed value looks like a removal and an addition, so both sides may have changed this one.
        boolean bothChangedAValue = !elementType().isEntityType() && !added.isEmpty() && !minus(removed, stored).isEmpty();
        boolean isReordered = isIndexedList() && differ(current, withPendingChanges(loaded), true);
        List<Row> merged = withPendingChanges(stored);
        boolean bothPutAKey = collection instanceof Map
                && merged.stream().map(row -> row.identity.get(0)).distinct().count() < merged.size();
        return bothChangedAValue || isReordered || bothPutAKey;
    }

    /** Keeps the collection and its unchanged elements, because the application may have references to them. */
    void apply() {
        boolean isSortedList = persister.hasOrdering() && collection instanceof List;
        if (!canChangeInPlace() || !differ(loaded, stored, isIndexedList() || isSortedList)) {
            return;
        }
        Map<List<?>, Row> unchanged = new HashMap<>();
        current.forEach(row -> unchanged.put(row.identity, row));
        List<Row> adopted = stored.stream()
                .map(row -> Objects.requireNonNullElseGet(unchanged.remove(row.identity), () -> adopt(row))).toList();
        OpenIterators.detachFrom(collection, persister, values.session());
        fill(adopted);
        markAsLoaded();
        if (isPending()) {
            fill(withPendingChanges(adopted));
        }
    }

    /** Registers the collection again, so that Hibernate takes a new snapshot for its next flush. */
    private void markAsLoaded() {
        PersistenceContext context = values.session().getPersistenceContextInternal();
        context.removeCollectionEntry(collection);
        context.removeCollectionByKey(new CollectionKey(persister, entry.getLoadedKey()));
        context.addInitializedCollection(persister, collection, entry.getLoadedKey());
        collection.clearDirty();
    }

    private boolean canChangeInPlace() {
        return !isReplaced && !persister.isArray() && !(collection instanceof PersistentIdentifierBag);
    }

    private boolean isIndexedList() {
        return persister.hasIndex() && !(collection instanceof Map);
    }

    private List<Row> withPendingChanges(List<Row> rows) {
        List<Row> added = minus(current, loaded);
        List<Row> merged = minus(rows, minus(loaded, current));
        // Both sides may have added the same entity.
        merged.addAll(elementType().isEntityType() ? minus(added, minus(rows, loaded)) : added);
        return merged;
    }

    private Row adopt(Row row) {
        Object mapKey = row.mapKey == null ? null : values.adopt(mapKeyType(), row.mapKey);
        return new Row(mapKey, values.adopt(elementType(), row.element), row.identity);
    }

    @SuppressWarnings("unchecked") // The rows come from this collection or its copy.
    private void fill(List<Row> rows) {
        if (collection instanceof Map<?, ?> map) {
            map.clear();
            rows.forEach(row -> ((Map<Object, Object>) map).put(row.mapKey, row.element));
        } else {
            Collection<Object> elements = (Collection<Object>) collection;
            elements.clear();
            rows.forEach(row -> elements.add(row.element));
        }
    }

    private List<Row> rows(@Nullable Object container) {
        if (container instanceof Map<?, ?> map) {
            // Hibernate's snapshot of a set is a map too.
            return map.entrySet().stream().map(pair -> row(collection instanceof Map ? pair.getKey() : null, pair.getValue())).toList();
        }
        Collection<?> elements = container instanceof Collection<?> all ? all : CollectionUtils.arrayToList(container);
        return elements.stream().map(element -> row(null, element)).toList();
    }

    private Row row(@Nullable Object mapKey, @Nullable Object element) {
        Object key = mapKey == null ? null : values.key(mapKeyType(), mapKey);
        return new Row(mapKey, element, Arrays.asList(key, values.key(elementType(), element)));
    }

    private Type elementType() {
        return ((AbstractCollectionPersister) persister).getElementType();
    }

    private Type mapKeyType() {
        return ((AbstractCollectionPersister) persister).getIndexType();
    }

    private static boolean differ(List<Row> first, List<Row> second, boolean comparesOrder) {
        if (comparesOrder) {
            return !first.stream().map(Row::identity).toList().equals(second.stream().map(Row::identity).toList());
        }
        return first.size() != second.size() || !minus(first, second).isEmpty();
    }

    private static List<Row> minus(List<Row> rows, List<Row> others) {
        return Values.minus(rows, others, Row::identity);
    }
}
