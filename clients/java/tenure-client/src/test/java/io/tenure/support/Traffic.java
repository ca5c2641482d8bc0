package io.tenure.support;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Records what clients send through a proxy without TLS. Create it before they connect. */
public final class Traffic {
    private static final int PREFACE_BYTES = 24;
    private static final int FRAME_HEADER_BYTES = 9;
    private static final int DATA_FRAME = 0;

    private final Map<Integer, Queue<String>> connections = new ConcurrentHashMap<>();

    public Traffic(Proxy proxy) {
        proxy.filterRequests((connection, data) -> {
            connections.computeIfAbsent(connection, key -> new ConcurrentLinkedQueue<>()).add(data);
            return data;
        });
    }

    /** Returns the data of each HTTP/2 stream so far, with one character per byte. */
    public List<String> streams() {
        return connections.values().stream().flatMap(sent -> streamsOf(String.join("", sent))).collect(Collectors.toList());
    }

    private static Stream<String> streamsOf(String sent) {
        Map<String, StringBuilder> byId = new HashMap<>();
        int frame = PREFACE_BYTES;
        while (frame + FRAME_HEADER_BYTES <= sent.length()) {
            int start = frame + FRAME_HEADER_BYTES;
            int length = sent.substring(frame, frame + 3).chars().reduce(0, (high, low) -> 256 * high + low);
            if (sent.charAt(frame + 3) == DATA_FRAME && start + length <= sent.length()) {
                byId.computeIfAbsent(sent.substring(frame + 5, start), id -> new StringBuilder()).append(sent, start, start + length);
            }
            frame = start + length;
        }
        return byId.values().stream().map(StringBuilder::toString);
    }
}
