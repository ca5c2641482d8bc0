package io.tenure.support;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BiFunction;
import java.util.function.Predicate;

/** Disturbs single HTTP/2 streams, while their connection works. Create it before the clients connect. */
public final class StreamFaults {
    private static final int PREFACE_BYTES = 24;
    private static final int FRAME_HEADER_BYTES = 9;
    private static final int DATA_FRAME = 0;

    private final Set<String> seen = ConcurrentHashMap.newKeySet();
    private final Set<String> silent = ConcurrentHashMap.newKeySet();
    private final AtomicLong requestBytes = new AtomicLong();
    private final AtomicLong responseBytes = new AtomicLong();
    private volatile Predicate<String> losesRequest = data -> false;
    private volatile long nanosPerByte;

    public StreamFaults(Proxy proxy) {
        proxy.filterRequests(filter(PREFACE_BYTES, requestBytes, data -> losesRequest.test(data)));
        proxy.filterResponses(filter(0, responseBytes, data -> false));
    }

    /** Drops all further messages of the current streams. */
    public void silenceOpenStreams() {
        silent.addAll(seen);
    }

    /** Silences each stream from its first request that matches, with one character per byte. */
    public void silenceFrom(Predicate<String> request) {
        losesRequest = request;
    }

    /** Limits each direction of each connection. */
    public void throttle(long bytesPerSecond) {
        nanosPerByte = 1_000_000_000 / bytesPerSecond;
    }

    public long requestBytes() {
        return requestBytes.get();
    }

    public long responseBytes() {
        return responseBytes.get();
    }

    private BiFunction<Integer, String, String> filter(int prefaceBytes, AtomicLong total, Predicate<String> silences) {
        Map<Integer, StringBuilder> buffers = new ConcurrentHashMap<>();
        return (connection, data) -> {
            total.addAndGet(data.length());
            LockSupport.parkNanos(data.length() * nanosPerByte);
            int start = buffers.containsKey(connection) ? 0 : prefaceBytes;
            StringBuilder passed = new StringBuilder(data.substring(0, start));
            StringBuilder buffer = buffers.computeIfAbsent(connection, key -> new StringBuilder()).append(data, start, data.length());
            for (String frame = takeFrame(buffer); !frame.isEmpty(); frame = takeFrame(buffer)) {
                String stream = connection + frame.substring(5, FRAME_HEADER_BYTES);
                boolean isData = frame.charAt(3) == DATA_FRAME;
                seen.add(stream);
                if (isData && silences.test(frame)) {
                    silent.add(stream);
                }
                if (!isData || !silent.contains(stream)) {
                    passed.append(frame);
                }
            }
            return passed.toString();
        };
    }

    /** Returns an empty text if the frame is incomplete. */
    private static String takeFrame(StringBuilder buffer) {
        int length = FRAME_HEADER_BYTES + buffer.chars().limit(3).reduce(0, (high, low) -> 256 * high + low);
        String frame = buffer.length() < length ? "" : buffer.substring(0, length);
        buffer.delete(0, frame.length());
        return frame;
    }
}
