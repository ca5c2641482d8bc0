package io.tenure;

import java.util.List;

/** What a transaction has done. */
public interface TxnResult {
    /** Returns whether all conditions held. */
    boolean succeeded();

    /** Returns the revision of the store after the transaction. */
    long revision();

    /** Returns the keys that it has read, in the order of the operations. */
    List<KeyValue> reads();

    /** Returns the number of keys that it has deleted. */
    long deletedCount();
}
