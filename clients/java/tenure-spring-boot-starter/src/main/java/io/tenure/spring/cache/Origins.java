package io.tenure.spring.cache;

import io.tenure.Subscription;
import io.tenure.internal.cache.SharedCaches;
import io.tenure.internal.cache.Version;
import io.tenure.spring.internal.jpa.UnsavedChanges;
import java.util.Collections;
import java.util.Map;
import java.util.Objects;
import java.util.WeakHashMap;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ClassUtils;

/**
 * Finds out how old the data of a method can be that begins now. A transaction may read from a snapshot. With open-in-view, JPA returns
 * entities that it has read earlier in the request. This class also works without spring-tx.
 */
final class Origins {
    static final Origin UNKNOWN = new Origin(Version.UNKNOWN, null);

    private static final boolean HAS_TRANSACTIONS =
            ClassUtils.isPresent("org.springframework.transaction.TransactionExecutionListener", Origins.class.getClassLoader());

    private static final boolean HAS_HIBERNATE = Stream.of(TransactionHooks.ENTITY_MANAGER_HOLDER, "org.hibernate.Session")
            .allMatch(name -> ClassUtils.isPresent(name, Origins.class.getClassLoader()));

    private final SharedCaches shared;
    @SuppressWarnings("ThreadLocalUsage") // An application has one instance.
    private final ThreadLocal<Version> requestStart = new ThreadLocal<>();
    /** When the first transaction of each entity manager began. Listeners still get its entities after the commit. */
    private final Map<Object, Version> entityManagerStarts = Collections.synchronizedMap(new WeakHashMap<>());

    /** The data of a value is not older than this version, and may depend on the commit of this transaction. */
    record Origin(Version since, @Nullable CacheTransaction transaction) {}

    Origins(SharedCaches shared) {
        this.shared = shared;
    }

    /** Returns whether this thread is in a transaction that is not read-only. */
    static boolean canWrite() {
        return HAS_TRANSACTIONS && TransactionHooks.canWrite();
    }

    Subscription beginRequest() {
        if (requestStart.get() != null) {
            return () -> {};
        }
        requestStart.set(shared.version());
        return requestStart::remove;
    }

    void beginTransaction() {
        TransactionHooks.entityManagers().forEach(manager -> entityManagerStarts.putIfAbsent(manager, shared.version()));
    }

    Version now() {
        return shared.version();
    }

    /** A load gets the entities that its caller has changed. Only a commit would make these changes real. */
    Origin ofLoad() {
        return HAS_HIBERNATE && !canWrite() && UnsavedChanges.exist() ? UNKNOWN : current();
    }

    Origin current() {
        CacheTransaction transaction = HAS_TRANSACTIONS ? TransactionHooks.current(shared) : null;
        Version request = requestStart.get();
        if (request != null && !TransactionHooks.entityManagers().isEmpty()) {
            return new Origin(request, transaction);
        }
        return new Origin(transaction == null ? startOutsideTransaction() : transaction.start, transaction);
    }

    private Version startOutsideTransaction() {
        if (!HAS_TRANSACTIONS) {
            return shared.version();
        }
        // Versions have no order, so the start of several entity managers is unknown.
        return TransactionHooks.entityManagers().stream().map(entityManagerStarts::get).filter(Objects::nonNull).distinct()
                .reduce((one, other) -> Version.UNKNOWN).orElseGet(shared::version);
    }
}
