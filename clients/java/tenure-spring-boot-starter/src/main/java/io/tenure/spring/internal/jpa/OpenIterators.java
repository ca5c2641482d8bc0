package io.tenure.spring.internal.jpa;

import static java.util.Objects.requireNonNull;

import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import org.hibernate.SessionEventListener;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.collection.CollectionPersister;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.DirectFieldAccessor;

/**
 * Lets {@link CollectionMerge} change a collection while the caller of the locked method loops over it. Hibernate's wrapper gets a new
 * backing collection, and open iterators keep the old one. Changes through these iterators reach the wrapper at the next flush.
 */
@SuppressWarnings("serial") // Spring does not serialize sessions.
final class OpenIterators implements SessionEventListener {
    private final PersistentCollection<?> wrapper;
    private final Object oldBacking;
    private List<Element> knownElements;

    /** Compares values by identity, because the hash of an entity can change. Only maps have keys. */
    private record Element(@Nullable Object key, @Nullable Object value) {
        @Override
        @SuppressWarnings("ReferenceEquality")
        public boolean equals(@Nullable Object other) {
            return other instanceof Element element && key == element.key && value == element.value;
        }

        @Override
        public int hashCode() {
            return Objects.hash(System.identityHashCode(key), System.identityHashCode(value));
        }
    }

    private OpenIterators(PersistentCollection<?> wrapper, Object oldBacking) {
        this.wrapper = wrapper;
        this.oldBacking = oldBacking;
        knownElements = readElements();
    }

    /** Leaves the wrapper empty. Hibernate has no setter for the backing collection, and the field's name depends on its version. */
    static void detachFrom(PersistentCollection<?> wrapper, CollectionPersister persister, SessionImplementor session) {
        DirectFieldAccessor fields = new DirectFieldAccessor(wrapper);
        List<String> names = Stream.of("collection", "bag", "list", "set", "map")
                .filter(name -> fields.isReadableProperty(name) && fields.getPropertyValue(name) != null).toList();
        if (!names.isEmpty()) {
            session.addEventListeners(new OpenIterators(wrapper, requireNonNull(fields.getPropertyValue(names.get(0)))));
            Object backing = persister.getCollectionSemantics().instantiateRaw(0, persister);
            names.forEach(name -> fields.setPropertyValue(name, backing));
        }
    }

    @Override
    @SuppressWarnings("unchecked") // The elements come from the wrapper's own iterators.
    public void flushStart() {
        List<Element> elements = readElements();
        List<Element> removed = Values.minus(knownElements, elements, element -> element);
        List<Element> added = Values.minus(elements, knownElements, element -> element);
        knownElements = elements;
        if (wrapper instanceof Map<?, ?> map) {
            removed.forEach(element -> map.remove(element.key));
            added.forEach(element -> ((Map<Object, Object>) map).put(element.key, element.value));
        } else {
            Collection<Object> collection = (Collection<Object>) wrapper;
            removed.forEach(element -> collection.remove(element.value));
            added.forEach(element -> collection.add(element.value));
        }
    }

    private List<Element> readElements() {
        if (oldBacking instanceof Map<?, ?> map) {
            return map.entrySet().stream().map(entry -> new Element(entry.getKey(), entry.getValue())).toList();
        }
        return ((Collection<?>) oldBacking).stream().map(value -> new Element(null, value)).toList();
    }
}
