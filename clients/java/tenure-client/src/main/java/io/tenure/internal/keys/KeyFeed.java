package io.tenure.internal.keys;

import io.tenure.KeyEvent;
import io.tenure.TenureException;
import io.tenure.Watch;
import io.tenure.etcd.Event;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Feed;
import io.tenure.internal.runtime.Loop;
import java.util.List;
import java.util.function.Consumer;

/** A watch of keys for a listener of the program. */
public final class KeyFeed implements Watches.Listener {
    private final Consumer<? super KeyEvent> listener;
    private final Feed feed;
    private long reached;

    private KeyFeed(Loop loop, Watches watches, KeyRange keyRange, long clusterId, long revision, Consumer<? super KeyEvent> listener) {
        this.listener = listener;
        reached = revision;
        feed = new Feed(loop, "the watch of " + Arguments.quote(keyRange.key), self -> watches.add(keyRange, clusterId, reached, this));
    }

    public static Watch start(
            Loop loop, Watches watches, KeyRange keyRange, long clusterId, long revision, Consumer<? super KeyEvent> listener) {
        return new KeyFeed(loop, watches, keyRange, clusterId, revision, listener).feed;
    }

    @Override
    public void changed(List<Event> events, long revision) {
        reached = revision;
        events.forEach(event -> feed.add(event.getSerializedSize(), () -> listener.accept(new KeyView(event))));
    }

    @Override
    public void failed(TenureException error) {
        feed.fail(error);
    }
}
