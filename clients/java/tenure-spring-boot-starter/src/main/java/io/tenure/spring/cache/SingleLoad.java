package io.tenure.spring.cache;

import static java.util.Objects.requireNonNull;
import static java.util.Objects.requireNonNullElse;
import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.internal.cache.Lookup;
import io.tenure.internal.cache.Version;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Futures;
import java.lang.reflect.Method;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.springframework.cache.Cache.ValueRetrievalException;
import org.springframework.cache.Cache.ValueWrapper;
import org.springframework.cache.interceptor.CacheOperationInvoker.ThrowableWrapper;

/**
 * One call with {@code sync = true}. One caller in the cluster marks the key and loads it. The others wait for the key to change, and read
 * it again. They never take the loader's result directly, because an eviction may have discarded it.
 */
final class SingleLoad {
    /** How long others wait for the loader's transaction. Without a limit, two transactions could wait for each other's keys. */
    private static final long COMMIT_WAIT_MILLIS = 1000;
    /** The caches and keys that this thread is loading. A nested call must not wait for its own caller. */
    private static final ThreadLocal<Set<List<Object>>> RUNNING = ThreadLocal.withInitial(HashSet::new);

    private final ObjectCache objects;
    private final Object key;
    /** It is null if the key cannot be cached. */
    private final @Nullable String text;
    private final @Nullable Method method;
    private @Nullable ValueWrapper found;
    private Subscription mark = () -> {};
    /** It is null unless this caller has asked for the mark. */
    private @Nullable Version markedAt;

    SingleLoad(ObjectCache objects, Object key, @Nullable Method method) {
        this.objects = objects;
        this.key = key;
        this.method = method;
        text = objects.encodeKey(key);
    }

    @Nullable Object get(Callable<?> loader) {
        try {
            for (Lookup busy = attempt(); busy != null; busy = attempt()) {
                Lookup seen = busy;
                Blocking.await(() -> objects.shared.awaitChange(seen));
            }
            if (found != null) {
                return found.get();
            }
            Origins.Origin origin = objects.origins.ofLoad();
            Object value = run(loader);
            store(value, origin);
            return value;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            // Spring can pass on only unchecked causes.
            throw new ValueRetrievalException(key, loader, new TenureException("the load of a cached value was interrupted", e));
        } catch (Exception e) {
            throw new ValueRetrievalException(key, loader, e);
        }
    }

    <T> CompletableFuture<T> retrieve(Supplier<CompletableFuture<T>> loader) {
        CompletableFuture<T> result = new CompletableFuture<>();
        retrieve(loader, result);
        return result;
    }

    @SuppressWarnings("unchecked")
    private <T> void retrieve(Supplier<CompletableFuture<T>> loader, CompletableFuture<T> result) {
        Lookup busy = attempt();
        if (busy != null) {
            Futures.when(objects.shared.awaitChange(busy), changed -> {
                if (!result.isDone()) {
                    retrieve(loader, result);
                }
            }, result::completeExceptionally);
        } else if (found != null) {
            result.complete((T) found.get());
        } else {
            load(loader, result);
        }
    }

    private <T> void load(Supplier<CompletableFuture<T>> loader, CompletableFuture<T> result) {
        Origins.Origin origin = objects.origins.ofLoad();
        // Others also take over if the caller gives up.
        Futures.onFailure(result, error -> mark.close());
        try {
            run(loader::get).thenAccept(value -> {
                store(value, origin);
                result.complete(value);
            }).whenComplete((done, error) -> {
                if (error != null) {
                    result.completeExceptionally(error);
                }
            });
        } catch (ThrowableWrapper e) {
            result.completeExceptionally(e.getOriginal());
        } catch (Exception e) {
            result.completeExceptionally(e);
        }
    }

    /** Returns the mark of another caller to wait for. Otherwise, it has found the value, or this caller must load it. */
    private @Nullable Lookup attempt() {
        while (true) {
            ObjectCache.Read read = objects.read(key, text, method);
            Lookup lookup = read.lookup();
            found = read.value();
            if (found != null || lookup == null || RUNNING.get().contains(id())) {
                return null;
            } else if (lookup.isLoading()) {
                return lookup;
            } else if (mayLoad(lookup)) {
                return null;
            }
        }
    }

    private boolean mayLoad(Lookup seen) {
        try {
            markedAt = objects.origins.now();
            Optional<Subscription> own = Blocking.join(objects.shared.mark(requireNonNull(text), seen));
            mark = own.orElse(mark);
            return own.isPresent();
        } catch (TenureException e) {
            // The client has logged it.
            return true;
        }
    }

    private List<Object> id() {
        return List.of(objects, requireNonNullElse(text, ""));
    }

    private <T> T run(Callable<T> loader) throws Exception {
        List<Object> id = id();
        boolean isOutermost = RUNNING.get().add(id);
        try {
            return loader.call();
        } catch (Throwable e) {
            mark.close();
            throw e;
        } finally {
            if (isOutermost) {
                RUNNING.get().remove(id);
            }
        }
    }

    private void store(@Nullable Object value, Origins.Origin origin) {
        if (text == null) {
            return;
        }
        CompletableFuture<Boolean> stored = completedFuture(true);
        try {
            byte[] bytes = objects.encode(value, method);
            if (bytes == null && markedAt != null) {
                objects.markUncacheable(text, markedAt);
            } else if (objects.fill(text, bytes, origin)) {
                stored = requireNonNull(origin.transaction()).ended.copy().orTimeout(COMMIT_WAIT_MILLIS, TimeUnit.MILLISECONDS);
            }
        } finally {
            Futures.always(stored, mark::close);
        }
    }
}
