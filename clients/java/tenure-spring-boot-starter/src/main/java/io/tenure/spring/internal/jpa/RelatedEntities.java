package io.tenure.spring.internal.jpa;

import java.util.ArrayList;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.hibernate.Hibernate;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.jspecify.annotations.Nullable;

/** Finds the loaded entities that one locked call probably uses, for a {@linkplain ReloadBudget partial} reload. It runs no query. */
final class RelatedEntities {
    private static final Pattern SEGMENT = Pattern.compile("[^/:#]+");
    private static final Pattern NUMBER = Pattern.compile("\\d{1,19}");
    private static final Pattern UUID_TEXT = Pattern.compile("\\p{XDigit}{8}(-\\p{XDigit}{4}){3}-\\p{XDigit}{12}");

    private final SessionImplementor session;
    private final PersistenceContext context;
    private final List<Object> found = new ArrayList<>();
    private final Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());

    private RelatedEntities(SessionImplementor session) {
        this.session = session;
        context = session.getPersistenceContextInternal();
    }

    /** Returns the entities that the call names, the shared ones, and their associations. The nearest come first. */
    static List<Object> find(SessionImplementor session, List<String> lockNames, List<?> arguments, List<Object> shared) {
        RelatedEntities related = new RelatedEntities(session);
        arguments.forEach(related::add);
        lockNames.stream().flatMap(RelatedEntities::possibleIds).forEach(related::addById);
        arguments.stream().flatMap(RelatedEntities::withElements).forEach(related::addById);
        shared.forEach(related::add);
        arguments.stream().flatMap(RelatedEntities::withElements).forEach(related::add);
        related.addAssociations();
        return related.found;
    }

    private static Stream<?> possibleIds(String name) {
        List<Object> ids = new ArrayList<>(matches(SEGMENT, name).toList());
        matches(NUMBER, name).map(Long::parseUnsignedLong).forEach(number -> Collections.addAll(ids, number, number.intValue()));
        matches(UUID_TEXT, name).map(UUID::fromString).forEach(ids::add);
        return ids.stream();
    }

    private static Stream<String> matches(Pattern pattern, String text) {
        return pattern.matcher(text).results().map(MatchResult::group);
    }

    private static Stream<?> withElements(@Nullable Object value) {
        return ReloadBudget.isLarge(value) ? Stream.empty()
                : Stream.concat(Stream.ofNullable(value), ReloadBudget.loadedElements(value).stream());
    }

    private void addById(@Nullable Object id) {
        session.getFactory().getMappingMetamodel().forEachEntityDescriptor(persister -> {
            if (persister.getIdentifierType().getReturnedClass().isInstance(id)) {
                add(context.getEntity(session.generateEntityKey(id, persister)));
            }
        });
    }

    /** The list grows during the loop, so this is a breadth-first search. */
    private void addAssociations() {
        for (int i = 0; i < found.size(); i++) {
            Object entity = found.get(i);
            Stream.of(context.getEntry(entity).getPersister().getValues(entity)).flatMap(RelatedEntities::withElements).forEach(this::add);
        }
    }

    /** Ignores values that are not loaded entities. */
    private void add(@Nullable Object value) {
        if (value != null && found.size() < ReloadBudget.FREE_ROW_COUNT && Hibernate.isInitialized(value)) {
            Object entity = Hibernate.unproxy(value);
            if (context.getEntry(entity) != null && seen.add(entity)) {
                found.add(entity);
            }
        }
    }
}
