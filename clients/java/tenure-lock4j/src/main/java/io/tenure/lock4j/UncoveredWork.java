package io.tenure.lock4j;

import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** Warns, once for each method and cause, about work that {@code @Lock4j} does not protect with any executor. */
final class UncoveredWork {
    private static final Log LOG = LogFactory.getLog(UncoveredWork.class);
    private static final boolean HAS_TRANSACTIONS = ClassUtils.isPresent(
            "org.springframework.transaction.support.TransactionSynchronizationManager", UncoveredWork.class.getClassLoader());
    /** Types of Spring MVC and Reactor, on which this module does not depend. */
    private static final List<String> DEFERRED_TYPES =
            Arrays.asList("WebAsyncTask", "DeferredResult", "StreamingResponseBody", "ResponseBodyEmitter", "SseEmitter", "Mono", "Flux");

    /** Has at most three entries for each annotated method. */
    private final Set<String> warnings = ConcurrentHashMap.newKeySet();

    /** Checks what the calling thread has started before the lock. */
    void checkCaller(Method method) {
        if (!HAS_TRANSACTIONS) {
            return;
        }
        if (TransactionSynchronizationManager.isActualTransactionActive()) {
            warn(method, "releases its lock before the caller's transaction commits; lock the method that starts the transaction");
        } else if (TransactionSynchronizationManager.getResourceMap().values().stream().anyMatch(UncoveredWork::hasEntities)) {
            warn(method, "does not reload JPA entities from before the lock, so updates can be lost; set spring.jpa.open-in-view=false");
        }
    }

    void checkResult(Method method, @Nullable Object result) {
        boolean isUnfinished = result instanceof Future && !((Future<?>) result).isDone();
        if (isUnfinished || result instanceof Callable || DEFERRED_TYPES.contains(method.getReturnType().getSimpleName())) {
            warn(method, "releases its lock before the returned work runs; lock a method that this work calls");
        }
    }

    /** Uses reflection, because JPA's package differs between Boot 2 and 3. */
    private static boolean hasEntities(Object resource) {
        Object value = resource;
        try {
            for (String getter : Arrays.asList("getEntityManager", "getDelegate", "getStatistics", "getEntityCount")) {
                value = value.getClass().getMethod(getter).invoke(value);
            }
            return !value.equals(0);
        } catch (ReflectiveOperationException e) {
            // The resource is not an open session of Hibernate.
            return false;
        }
    }

    private void warn(Method method, String problem) {
        String warning = "@Lock4j on " + ClassUtils.getQualifiedMethodName(method) + " " + problem + ", or use @TenureLock";
        if (warnings.add(warning)) {
            LOG.warn(warning);
        }
    }
}
