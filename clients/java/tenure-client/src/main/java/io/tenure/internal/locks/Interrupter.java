package io.tenure.internal.locks;

import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;

/** Interrupts a thread at most once, and never after it was stopped. Any thread may use it. */
final class Interrupter {
    private final Thread thread = Thread.currentThread();
    private final Lock mutex = new ReentrantLock();
    private boolean isArmed = true;
    private boolean hasFired;
    /** False if the thread was interrupted already. That interrupt belongs to someone else, and must stay. */
    private boolean ownsFlag;

    void fire() {
        mutex.lock();
        try {
            if (isArmed) {
                isArmed = false;
                hasFired = true;
                ownsFlag = !thread.isInterrupted();
                thread.interrupt();
            }
        } finally {
            mutex.unlock();
        }
    }

    /** Returns whether it has fired. On its own thread, it clears that interrupt. */
    boolean stop() {
        mutex.lock();
        try {
            isArmed = false;
            if (ownsFlag && Thread.currentThread().equals(thread)) {
                ownsFlag = false;
                Thread.interrupted();
            }
            return hasFired;
        } finally {
            mutex.unlock();
        }
    }
}
