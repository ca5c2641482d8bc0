package io.tenure.internal.spring;

import io.tenure.LockLostException;
import org.jspecify.annotations.Nullable;

/**
 * Keeps what a method with {@code @TenureLock} or {@code @Lock4j} has returned. If its transaction has committed, a later loss of the lock
 * must not reach a retry, which would commit it a second time. The client has logged the loss.
 */
public final class MethodResult {
    private boolean hasReturned;
    private @Nullable Object value;

    /** Returns its argument. */
    public @Nullable Object record(@Nullable Object returned) {
        hasReturned = true;
        value = returned;
        return returned;
    }

    /** Throws the loss unless the method has returned. */
    public @Nullable Object despite(LockLostException loss) {
        if (!hasReturned) {
            throw loss;
        }
        return value;
    }
}
