package io.tenure.spring.internal.jpa;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.stream.IntStream;
import org.hibernate.Hibernate;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.proxy.HibernateProxy;
import org.hibernate.proxy.LazyInitializer;
import org.hibernate.type.BasicType;
import org.hibernate.type.CompositeType;
import org.hibernate.type.EntityType;
import org.hibernate.type.Type;
import org.hibernate.type.descriptor.converter.spi.BasicValueConverter;
import org.hibernate.type.descriptor.java.spi.FormatMapperBasedJavaType;
import org.jspecify.annotations.Nullable;

/** Compares the values of entities and of their copies from another session, and moves values into the application's session. */
record Values(SessionImplementor session) {
    /** Each of the others cancels one element with an equal key. */
    static <T> List<T> minus(List<T> elements, List<T> others, Function<T, Object> key) {
        Map<Object, Integer> counts = new HashMap<>();
        others.forEach(other -> counts.merge(key.apply(other), 1, Integer::sum));
        List<T> rest = new ArrayList<>();
        for (T element : elements) {
            if (counts.merge(key.apply(element), -1, Integer::sum) < 0) {
                rest.add(element);
            }
        }
        return rest;
    }

    boolean areSame(Type type, @Nullable Object first, @Nullable Object second) {
        return Objects.equals(key(type, first), key(type, second));
    }

    /** Returns an object that is equal for values that the database stores alike. It initializes no proxy. */
    @Nullable Object key(Type type, @Nullable Object value) {
        if (value == null || type.isCollectionType()) {
            return null;
        } else if (type.isAssociationType()) {
            EntityPersister persister = persisterOf(value);
            Object id = idOf(value);
            return id == null ? new Object() : Arrays.asList(persister.getRootEntityName(), key(persister.getIdentifierType(), id));
        } else if (type instanceof CompositeType embedded) {
            List<?> keys = Arrays.asList(mapParts(embedded, value, this::key));
            // Hibernate loads an embedded object without values as null.
            return keys.stream().allMatch(Objects::isNull) ? null : keys;
        }
        return new BasicKey(type, value, converted(type, value));
    }

    /** Returns a copy's value, with references to the entities of the application's session. */
    @Nullable Object adopt(Type type, @Nullable Object value) {
        if (value == null) {
            return null;
        } else if (type.isAssociationType()) {
            String name = type instanceof EntityType entity ? entity.getAssociatedEntityName() : persisterOf(value).getEntityName();
            Object id = idOf(value);
            Type idType = persisterOf(value).getIdentifierType();
            boolean isEager = Hibernate.isInitialized(value);
            return session.internalLoad(name, idType.isComponentType() ? adopt(idType, id) : id, isEager, false);
        } else if (type instanceof CompositeType embedded) {
            return embedded.replacePropertyValues(deepCopy(type, value), mapParts(embedded, value, this::adopt), session);
        }
        return deepCopy(type, value);
    }

    @Nullable Object deepCopy(Type type, @Nullable Object value) {
        return type.deepCopy(value, session.getFactory());
    }

    private Object[] mapParts(CompositeType type, Object value, BiFunction<Type, @Nullable Object, @Nullable Object> function) {
        Object[] parts = type.getPropertyValues(value, session);
        return IntStream.range(0, parts.length).mapToObj(i -> function.apply(type.getSubtypes()[i], parts[i])).toArray();
    }

    private EntityPersister persisterOf(Object entity) {
        LazyInitializer proxy = HibernateProxy.extractLazyInitializer(entity);
        return proxy == null ? session.getEntityPersister(null, entity)
                : session.getFactory().getMappingMetamodel().getEntityDescriptor(proxy.getEntityName());
    }

    private @Nullable Object idOf(Object entity) {
        LazyInitializer proxy = HibernateProxy.extractLazyInitializer(entity);
        return proxy == null ? persisterOf(entity).getIdentifier(entity, session) : proxy.getInternalIdentifier();
    }

    /** Returns the column's value for a class with a converter or a JSON mapping, because such classes often lack {@code equals}. */
    @SuppressWarnings("unchecked") // The value belongs to the type.
    private static @Nullable Object converted(Type type, Object value) {
        if (type instanceof BasicType<?> basic) {
            if (basic.getValueConverter() != null) {
                return ((BasicValueConverter<Object, ?>) basic.getValueConverter()).toRelationalValue(value);
            } else if (basic.getJavaTypeDescriptor() instanceof FormatMapperBasedJavaType<?> json) {
                return ((FormatMapperBasedJavaType<Object>) json).toString(value);
            }
        }
        return null;
    }

    private record BasicKey(Type type, Object value, @Nullable Object converted) {
        @Override
        public boolean equals(@Nullable Object other) {
            return other instanceof BasicKey key
                    && (type.isEqual(value, key.value) || (converted != null && Objects.deepEquals(converted, key.converted)));
        }

        @Override
        public int hashCode() {
            return converted == null ? type.getHashCode(value) : 0;
        }
    }
}
