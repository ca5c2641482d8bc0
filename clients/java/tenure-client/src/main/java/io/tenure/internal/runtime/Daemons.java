package io.tenure.internal.runtime;

import java.util.concurrent.ThreadFactory;

/** Creates the threads of a client. They have the class loader of the thread that has built the client. */
final class Daemons {
    private Daemons() {}

    static ThreadFactory named(String name) {
        return configured(task -> withoutThreadLocals(task, name));
    }

    static ThreadFactory configured(ThreadFactory threads) {
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        return task -> {
            Thread thread = threads.newThread(task);
            thread.setDaemon(true);
            thread.setContextClassLoader(loader);
            return thread;
        };
    }

    /** Otherwise, all callbacks would inherit the user or tenant of the request that happened to start their thread. */
    private static Thread withoutThreadLocals(Runnable task, String name) {
        try {
            return Thread.class.getConstructor(ThreadGroup.class, Runnable.class, String.class, long.class, boolean.class)
                    .newInstance(null, task, name, 0L, false);
        } catch (ReflectiveOperationException e) {
            // Java 8 lacks this constructor.
            return new Thread(task, name);
        }
    }
}
