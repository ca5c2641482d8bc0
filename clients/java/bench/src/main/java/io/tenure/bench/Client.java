package io.tenure.bench;

import java.util.concurrent.locks.Lock;
import java.util.function.Function;

/** A client of any of the libraries. */
record Client(Function<String, Mutex> locks, Runnable close) {
    /** A re-entrant lock that belongs to the locking thread. */
    record Mutex(Step lock, Step unlock) {
        static Mutex of(Lock lock) {
            return new Mutex(lock::lock, lock::unlock);
        }
    }

    /** Curator's methods declare {@link Exception}. */
    interface Step {
        void run() throws Exception;
    }
}
