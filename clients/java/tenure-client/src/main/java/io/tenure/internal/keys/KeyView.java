package io.tenure.internal.keys;

import io.tenure.KeyEvent;
import io.tenure.KeyValue;
import io.tenure.etcd.Event;
import io.tenure.internal.runtime.Arguments;
import java.util.List;
import java.util.stream.Collectors;

/** A key or an event as the program sees it. */
public final class KeyView implements KeyEvent {
    private final io.tenure.etcd.KeyValue kv;
    private final boolean isDeleted;

    public KeyView(io.tenure.etcd.KeyValue kv) {
        this.kv = kv;
        isDeleted = false;
    }

    public KeyView(Event event) {
        kv = event.getKv();
        isDeleted = event.getType() == Event.EventType.DELETE;
    }

    public static List<KeyValue> listOf(List<io.tenure.etcd.KeyValue> kvs) {
        return kvs.stream().map(KeyView::new).collect(Collectors.toList());
    }

    @Override
    public String key() {
        return kv.getKey().toStringUtf8();
    }

    @Override
    public byte[] value() {
        return kv.getValue().toByteArray();
    }

    @Override
    public String text() {
        return kv.getValue().toStringUtf8();
    }

    @Override
    public long createRevision() {
        return kv.getCreateRevision();
    }

    @Override
    public long modRevision() {
        return kv.getModRevision();
    }

    @Override
    public long version() {
        return kv.getVersion();
    }

    @Override
    public long leaseId() {
        return kv.getLease();
    }

    @Override
    public boolean isDeleted() {
        return isDeleted;
    }

    @Override
    public String toString() {
        return Arguments.quote(kv.getKey()) + (isDeleted ? ", deleted" : "") + " at revision " + modRevision();
    }
}
