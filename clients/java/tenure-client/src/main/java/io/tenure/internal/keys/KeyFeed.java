package io.tenure.internal.keys;

import io.tenure.KeyEvent;
import io.tenure.TenureException;
import io.tenure.Watch;
import io.tenure.etcd.Event;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Feed;
import io.tenure.internal.runtime.Loop;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/** A watch of keys for a listener of the program. */
public final class KeyFeed implements Watches.Listener {
    private final Consumer<? super KeyEvent> listener;
    private final @Nullable Predicate<KeyValue> filter;
    private final Feed feed;
    private long reached;

    private KeyFeed(Loop loop, Watches watches, KeyRange keyRange, long clusterId, long revision, @Nullable Predicate<KeyValue> filter,
            Consumer<? super KeyEvent> listener) {
        this.filter = filter;
        this.listener = listener;
        reached = revision;
        feed = new Feed(loop, "the watch of " + Arguments.quote(keyRange.key), self -> watches.add(keyRange, clusterId, reached, this));
    }

    /** The filter selects the keys to report. For a deletion, it gets the key as it was before. */
    public static Watch start(Loop loop, Watches watches, KeyRange keyRange, long clusterId, long revision,
            @Nullable Predicate<KeyValue> filter, Consumer<? super KeyEvent> listener) {
        return new KeyFeed(loop, watches, keyRange, clusterId, revision, filter, listener).feed;
    }

    @Override
    public boolean needsPreviousValues() {
        return filter != null;
    }

    @Override
    public void changed(List<Event> events, long revision) {
        reached = revision;
        for (Event event : events) {
            if (filter == null || filter.test(event.getType() == Event.EventType.DELETE ? event.getPrevKv() : event.getKv())) {
                Event change = event.hasPrevKv() ? event.toBuilder().clearPrevKv().build() : event;
                feed.add(change.getSerializedSize(), () -> listener.accept(new KeyView(change)));
            }
        }
    }

    @Override
    public void failed(TenureException error) {
        feed.fail(error);
    }
}
