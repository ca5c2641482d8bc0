package io.tenure.spring;

import static java.util.Objects.requireNonNull;
import static org.springframework.web.context.request.RequestAttributes.SCOPE_REQUEST;

import java.io.IOException;
import java.lang.reflect.Field;
import java.util.concurrent.Callable;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;
import org.springframework.http.ResponseEntity;
import org.springframework.util.ObjectUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.web.context.request.NativeWebRequest;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;
import org.springframework.web.context.request.async.CallableProcessingInterceptor;
import org.springframework.web.context.request.async.WebAsyncManager;
import org.springframework.web.context.request.async.WebAsyncTask;
import org.springframework.web.context.request.async.WebAsyncUtils;
import org.springframework.web.method.HandlerMethod;
import org.springframework.web.servlet.HandlerMapping;
import org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody;

/** The part of {@link DeferredWork} that knows the asynchronous results of Spring MVC. It is loaded only if the application has that. */
final class MvcResults {
    private MvcResults() {}

    /** Returns a result whose work runs under the lock, or null if Spring MVC has no such work to run. */
    static @Nullable Object cover(Object result, LockedMethod method, DeferredWork work) {
        ServletRequestAttributes request = requestHandledBy(method);
        Object covered = wrap(result, work, type -> method.returns(type) || (request != null && method.returns(Object.class)));
        if (covered != null && request != null) {
            work.keep();
            releaseAtEnd(request, work);
        }
        return covered;
    }

    private static @Nullable Object wrap(Object result, DeferredWork work, Predicate<Class<?>> canReturn) {
        if (result instanceof Callable<?> task && canReturn.test(Callable.class)) {
            return work.wrap(task);
        } else if (result instanceof WebAsyncTask<?> task) {
            // A new WebAsyncTask would lose the callbacks, which have no getters.
            Field field = requireNonNull(ReflectionUtils.findField(WebAsyncTask.class, "callable"));
            ReflectionUtils.makeAccessible(field);
            ReflectionUtils.setField(field, task, work.wrap(task.getCallable()));
            return task;
        } else if (result instanceof StreamingResponseBody body && canReturn.test(StreamingResponseBody.class)) {
            return wrap(body, work);
        } else if (result instanceof ResponseEntity<?> response && response.getBody() instanceof StreamingResponseBody body
                && canReturn.test(ResponseEntity.class)) {
            return ResponseEntity.status(response.getStatusCode()).headers(response.getHeaders()).body(wrap(body, work));
        }
        return null;
    }

    private static StreamingResponseBody wrap(StreamingResponseBody body, DeferredWork work) {
        return output -> {
            try {
                work.runTask(() -> {
                    body.writeTo(output);
                    return null;
                });
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                throw new IOException("interrupted while waiting for the lock", e);
            }
        };
    }

    private static @Nullable ServletRequestAttributes requestHandledBy(LockedMethod method) {
        try {
            return RequestContextHolder.getRequestAttributes() instanceof ServletRequestAttributes request
                    && request.getAttribute(HandlerMapping.BEST_MATCHING_HANDLER_ATTRIBUTE, SCOPE_REQUEST) instanceof HandlerMethod handler
                    && method.is(handler.getMethod()) ? request : null;
        } catch (IllegalStateException e) {
            // A background thread can outlive the request whose attributes it has inherited.
            return null;
        }
    }

    /** The task does not start after an error, if its executor rejects it, or if it times out in the executor's queue. */
    private static void releaseAtEnd(ServletRequestAttributes request, DeferredWork work) {
        WebAsyncManager manager = WebAsyncUtils.getAsyncManager(request.getRequest());
        manager.registerCallableInterceptor(work, new CallableProcessingInterceptor() {
            @Override
            public <T> void afterCompletion(NativeWebRequest completed, Callable<T> task) {
                work.release();
            }
        });
        request.registerDestructionCallback(ObjectUtils.identityToString(work), () -> {
            if (!manager.isConcurrentHandlingStarted()) {
                work.release();
            }
        }, SCOPE_REQUEST);
    }
}
