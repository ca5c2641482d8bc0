package io.tenure;

/** A slot of a {@link Pool}, which this worker holds until its work returns. Guarded writes also work after the work is told to stop. */
public interface Slot extends Held {
    /** Returns a number from 0 to one less than the number of slots. */
    int number();

    /** Returns the fencing token. It is higher than that of every earlier holder of this slot. Other slots can have the same one. */
    long token();

    /** Returns whether the work must return. Unlike the interrupt that reports the same, it stays set, and any thread can see it. */
    boolean isStopping();
}
