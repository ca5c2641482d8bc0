package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.etcd.Event;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.ResponseHeader;
import io.tenure.internal.keys.KeyRange;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** The keys that a {@link Mirror} has in memory. It does not know their age. Any thread may call {@link #peek} and {@link #size}. */
interface Copy {
    /** Returns the keys of a range, or null if that needs {@link #read}. */
    @Nullable List<KeyValue> peek(KeyRange keyRange);

    int size();

    CompletableFuture<List<KeyValue>> read(KeyRange keyRange);

    /** Reads the current state. The result replaces the content with it, and returns the header of the read. */
    CompletableFuture<Supplier<ResponseHeader>> load();

    void apply(List<Event> events);

    /** Makes the next read of a key ask the cluster. Returns false if this kind of copy cannot do that. */
    boolean forget(ByteString key);

    /** Prepares for a new watch after this revision, whose server may have other data. Returns false if that needs a {@link #load}. */
    CompletableFuture<Boolean> resume(long revision);

    void clear();
}
