package io.tenure.internal.spring;

import io.tenure.HeldLock;
import io.tenure.LockTimeoutException;
import io.tenure.TenureException;
import io.tenure.internal.locks.AnnotatedWork;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.jspecify.annotations.Nullable;

/**
 * Handles results of {@code @TenureLock} and {@code @Lock4j} methods that stand for unfinished work. It holds the lock for a
 * {@link CompletionStage}, and refuses the others. A <i>task</i> is a result that the caller runs. Only the starter can lock those.
 *
 * <p>A {@code DeferredResult} or an emitter cannot be covered. It completes at a timeout or a disconnect, while its worker continues.
 */
public final class ReturnedWork {
    private static final String ENTITY = "org.springframework.http.HttpEntity";
    private static final String STREAM = "org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody";
    private static final String WEB_TASK = "org.springframework.web.context.request.async.WebAsyncTask";
    private static final ClassValue<Boolean> IS_ENTITY = subtypesOf(ENTITY);
    private static final ClassValue<Boolean> IS_WEB_TASK = subtypesOf(WEB_TASK);
    private static final ClassValue<Boolean> IS_WORK = subtypesOf(STREAM, WEB_TASK,
            Callable.class.getName(), Future.class.getName(), CompletionStage.class.getName(),
            "java.util.concurrent.Flow$Publisher", "org.reactivestreams.Publisher",
            "org.springframework.web.context.request.async.DeferredResult",
            "org.springframework.web.servlet.mvc.method.annotation.ResponseBodyEmitter");

    /** The latest future of each lock, until it completes. */
    private static final Map<HeldLock, CompletionStage<?>> UNFINISHED = new ConcurrentHashMap<>();

    private ReturnedWork() {}

    private static ClassValue<Boolean> subtypesOf(String... names) {
        return new ClassValue<Boolean>() {
            @Override
            protected Boolean computeValue(Class<?> type) {
                return Arrays.asList(names).contains(type.getName()) || (type.getSuperclass() != null && get(type.getSuperclass()))
                        || Arrays.stream(type.getInterfaces()).anyMatch(this::get);
            }
        };
    }

    /** Returns the declared type of work that the lock cannot cover, or null. With {@code @Async}, a future usually wraps a value. */
    public static @Nullable Class<?> findUncovered(Method method, boolean isAsync, boolean coversTasks) {
        Class<?> type = method.getReturnType();
        boolean isFuture =
                type == CompletableFuture.class || type == CompletionStage.class || (isAsync && Future.class.isAssignableFrom(type));
        boolean isTask = type == Callable.class || type.getName().equals(STREAM) || IS_WEB_TASK.get(type);
        if (IS_WORK.get(type) && !isFuture && !(isTask && coversTasks)) {
            return type;
        }
        Class<?> content = findInContent(method.getGenericReturnType());
        return content != null && coversTasks && IS_ENTITY.get(type) && content.getName().equals(STREAM) ? null : content;
    }

    /** Finds work in the value of a future or task, or in the body of a response. */
    private static @Nullable Class<?> findInContent(Type type) {
        if (!(type instanceof ParameterizedType) || !(IS_WORK.get(erase(type)) || IS_ENTITY.get(erase(type)))) {
            return null;
        }
        Type content = ((ParameterizedType) type).getActualTypeArguments()[0];
        return IS_WORK.get(erase(content)) ? erase(content) : findInContent(content);
    }

    private static Class<?> erase(Type type) {
        if (type instanceof ParameterizedType) {
            return erase(((ParameterizedType) type).getRawType());
        } else if (type instanceof WildcardType) {
            return erase(((WildcardType) type).getUpperBounds()[0]);
        }
        return type instanceof Class ? (Class<?>) type : Object.class;
    }

    /** Says why the type is refused, and what to do. */
    public static String describe(Class<?> uncovered) {
        return "the lock cannot cover the work of the returned " + uncovered.getName()
                + "; return a CompletableFuture of the final value, or move the lock to a method that this work calls";
    }

    /** Returns what the method's caller gets instead of the result. Throws if the result has work that the lock cannot cover. */
    public static @Nullable Object cover(@Nullable Object result, Method method, HeldLock held, String caller) {
        if (result instanceof CompletionStage) {
            CompletableFuture<Object> released = holdUntilComplete((CompletionStage<?>) result, held);
            return canReturnFuture(method) ? released : result;
        } else if (result != null && IS_ENTITY.get(result.getClass())) {
            cover(Getters.call(result, "getBody"), method, held, caller);
        } else if (result != null && IS_WORK.get(result.getClass()) && !isFinished(result)) {
            throw new TenureException(caller + " has run, but " + describe(result.getClass()));
        }
        return result;
    }

    /** A transaction keeps a lock for its thread. So a second call would re-enter it, and run beside the future of the first. */
    public static void checkIsFinished(HeldLock held, String caller) {
        CompletionStage<?> earlier = UNFINISHED.get(held);
        if (earlier != null && !earlier.toCompletableFuture().isDone()) {
            throw new LockTimeoutException(caller + " cannot run, because the future of an earlier call in this transaction still has "
                    + held + "; wait for that future first, or make the calls outside the transaction");
        }
    }

    /** The caller of a generic method may expect a subclass. */
    private static boolean canReturnFuture(Method method) {
        return method.getGenericReturnType() == Object.class
                || (method.getReturnType() != Object.class && method.getReturnType().isAssignableFrom(CompletableFuture.class));
    }

    private static boolean isFinished(Object work) {
        return work instanceof Future ? ((Future<?>) work).isDone() : Boolean.TRUE.equals(Getters.call(work, "hasResult"));
    }

    /** Returns a future that completes after the release and reports a loss. */
    private static CompletableFuture<Object> holdUntilComplete(CompletionStage<?> stage, HeldLock original) {
        HeldLock held = AnnotatedWork.handOver(original);
        held.coverWork(() -> {});
        // Cancelling this future does not stop the work, so it must not release the lock.
        CompletableFuture<Object> result = new CompletableFuture<>();
        UNFINISHED.put(original, stage);
        stage.whenComplete((value, error) -> UNFINISHED.remove(original, stage));
        stage.whenComplete((value, error) -> held.closeAsync().whenComplete((released, loss) -> {
            if (error == null && loss == null) {
                result.complete(value);
            } else {
                result.completeExceptionally(error == null ? loss : error);
            }
        }));
        return result;
    }
}
