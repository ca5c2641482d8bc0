package io.tenure.internal.locks;

import io.tenure.HeldLock;
import io.tenure.Subscription;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Loop;
import java.util.Collections;
import java.util.List;
import org.jspecify.annotations.Nullable;

/**
 * The lock of a <i>task</i>, such as a {@code Callable} that an annotated method has returned. A task may protect itself by acquiring the
 * same name. {@link NamedLock} then re-enters this lock, because the task would otherwise wait for itself.
 */
public final class TaskLock {
    private static final ThreadLocal<@Nullable TaskLock> CURRENT = new ThreadLocal<>();

    private final List<OwnedLock> parts;
    /** The task gets one handle at a time, so that its acquisitions still exclude each other. */
    private @Nullable HeldLock handle;

    private TaskLock(List<OwnedLock> parts) {
        this.parts = parts;
    }

    /** Declares that the calling thread runs a task under the lock, until it closes the result. */
    public static Subscription enter(ThreadLock lock) {
        TaskLock outer = CURRENT.get();
        CURRENT.set(lock instanceof JavaLock ? new TaskLock(((JavaLock) lock).heldParts()) : null);
        return () -> CURRENT.set(outer);
    }

    static boolean isInTask() {
        return CURRENT.get() != null;
    }

    /** Returns null if the caller needs an acquisition of its own. It blocks only for an upgrade or for further names. */
    static @Nullable HeldLock reenter(Sessions sessions, LockSpec spec, long timeout) {
        TaskLock task = CURRENT.get();
        if (task == null || (task.handle != null && task.handle.isHeld())) {
            return null;
        }
        JavaLock view = new JavaLock(sessions, spec, true);
        if (Collections.disjoint(view.heldParts(), task.parts)) {
            return null;
        }
        view.lockWithin(timeout);
        try {
            HeldLock held = view.held().reenter();
            task.handle = held;
            if (spec.limit != 0) {
                Loop loop = sessions.core.loop;
                loop.execute(() -> loop.after(spec.limit, held::closeAsync));
            }
            return held;
        } finally {
            view.unlock();
        }
    }
}
