package io.tenure.config;

import io.tenure.Subscription;
import java.time.Duration;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** Has the latest version of a set. If the cluster is unreachable, or the set is deleted or damaged, it keeps the last good one. */
public interface ConfigReader extends AutoCloseable {
    /** Returns the last good version, from memory. Read related items from one result, so that they belong together. */
    Config latest();

    /** Calls back with the latest version, now and after each change of the items. Calls do not overlap, and can skip versions. */
    Subscription onChange(Consumer<? super Config> listener);

    /** Returns why there may be a newer version, or null. It takes some seconds to notice an outage. */
    @Nullable RuntimeException problem();

    /** Returns how old the latest version may be. While the cluster is reachable, that is a few seconds at most. */
    Duration age();

    /** Stops the updates. The last version stays available. */
    @Override
    void close();
}
