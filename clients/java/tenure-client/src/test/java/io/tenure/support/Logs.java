package io.tenure.support;

import static io.tenure.support.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.stream.Stream;

/** Collects what all clients in this JVM log. Other tests run at the same time, so look for a text that only your test causes. */
public final class Logs extends Handler implements AutoCloseable {
    private static final Logger LOGGER = Logger.getLogger("io.tenure");

    private final Queue<String> lines = new LinkedBlockingQueue<>();

    private Logs() {}

    /** Collects until it is closed. */
    public static Logs capture() {
        Logs logs = new Logs();
        LOGGER.addHandler(logs);
        return logs;
    }

    /** Returns the level, the message and the exception of each record. */
    public List<String> lines() {
        return new ArrayList<>(lines);
    }

    /** Waits for a line that has all these parts. */
    public void await(String... parts) {
        eventually(() -> assertThat(lines()).anyMatch(line -> Stream.of(parts).allMatch(line::contains)));
    }

    @Override
    public void publish(LogRecord entry) {
        lines.add(entry.getLevel() + " " + entry.getMessage() + (entry.getThrown() == null ? "" : ": " + entry.getThrown()));
    }

    @Override
    public void flush() {}

    @Override
    public void close() {
        LOGGER.removeHandler(this);
    }
}
