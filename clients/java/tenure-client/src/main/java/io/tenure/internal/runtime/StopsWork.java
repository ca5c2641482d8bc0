package io.tenure.internal.runtime;

import java.util.function.Predicate;

/** Lets the modules for Spring stop a client's work before they close it. The real client implements this, unlike mocks. */
public interface StopsWork {
    /**
     * Stops annotated methods and leader loops, and waits for them as {@code close} does. Afterwards, the client accepts new work again,
     * for the destruction methods of beans.
     *
     * @param mayFinish selects the threads whose work is only awaited, and neither interrupted nor refused
     */
    void stopWork(Predicate<Thread> mayFinish);
}
