package io.tenure.internal.config;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.UnsupportedException;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.LeaseCalls;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.ListRequest;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;

/** Reads the overrides of a configuration set: their keys, and the ends of their leases. */
final class Overrides {
    /** Begins the name of an empty key which says that an override creates its item. */
    private static final String NEW = ".new/";
    private static final int DEPTH_MAX = 100;
    private static final int NAME_BYTES_MAX = 4096;

    private Overrides() {}

    static List<ItemOverride> parse(JsonObject published, ByteString prefix, List<KeyValue> keys) {
        Map<String, Long> marks = new HashMap<>();
        Map<String, KeyValue> overrides = new LinkedHashMap<>();
        for (KeyValue kv : keys) {
            String name = kv.getKey().substring(prefix.size()).toStringUtf8();
            if (name.startsWith(NEW) && kv.getValue().isEmpty()) {
                marks.put(name.substring(NEW.length()), kv.getLease());
            } else {
                overrides.put(name, kv);
            }
        }
        JsonObject own = marks.isEmpty() ? published : published.deepCopy();
        List<ItemOverride> parsed = new ArrayList<>();
        overrides.forEach((item, kv) -> {
            JsonElement value = typed(kv.getValue().toStringUtf8());
            boolean isNew = Objects.equals(marks.get(item), kv.getLease()) && Items.find(own, item).isEmpty();
            if (isNew) {
                own.add(item, value);
            }
            parsed.add(new ItemOverride(item, value, isNew, kv.getLease()));
        });
        return parsed;
    }

    /** Returns the same version with the ends of its overrides. etcd does not tell them. */
    static CompletableFuture<ConfigView> readEnds(Core core, ConfigView config) {
        List<Long> ids = config.overrides().map(each -> each.lease).filter(id -> id != 0).distinct().collect(Collectors.toList());
        if (ids.isEmpty()) {
            return completedFuture(config);
        }
        Map<Long, Long> remaining = new HashMap<>();
        List<CompletableFuture<?>> reads = new ArrayList<>();
        for (int from = 0; from < ids.size(); from += LeaseCalls.BATCH_MAX) {
            ListRequest batch =
                    ListRequest.newBuilder().addAllIds(ids.subList(from, Math.min(from + LeaseCalls.BATCH_MAX, ids.size()))).build();
            reads.add(core.calls.list(batch)
                    .thenAccept(found -> found.getLeasesList().forEach(lease -> remaining.put(lease.getId(), lease.getRemainingMs()))));
        }
        CompletableFuture<ConfigView> read = Futures.all(reads)
                .thenApply(done -> config.withEnds(each -> each.lease == 0 ? each : each.endingIn(remaining.getOrDefault(each.lease, 0L))));
        return Futures.recover(read, UnsupportedException.class, isEtcd -> completedFuture(config));
    }

    /** A value is a string if it is invalid JSON, sets an item twice, or is a number in an unusual form such as 1.10. */
    private static JsonElement typed(String text) {
        try {
            JsonElement value = Json.parse(text, DEPTH_MAX, true);
            if (value.isJsonObject()) {
                Items.eachLeaf(value.getAsJsonObject(), (path, leaf) -> {
                    String name = Items.nameOf(path);
                    Arguments.require(Arguments.utf8(name).length <= NAME_BYTES_MAX, "a name is too long");
                    Arguments.require(Items.find(value.getAsJsonObject(), name).equals(path), "an item is set twice");
                });
            }
            boolean isNumber = value.isJsonPrimitive() && value.getAsJsonPrimitive().isNumber();
            return isNumber && !usualForm(value.getAsNumber()).equals(text) ? new JsonPrimitive(text) : value;
        } catch (InvalidArgumentException e) {
            return new JsonPrimitive(text);
        }
    }

    /** Writes a number as the program {@code tenure} does. */
    private static String usualForm(Number number) {
        if (!(number instanceof Double) || number.doubleValue() == 0) {
            return number.toString();
        }
        BigDecimal digits = Json.shortest(number.doubleValue());
        int exponent = digits.precision() - digits.scale() - 1;
        if (exponent < -5 || exponent >= 16) {
            return digits.scaleByPowerOfTen(-exponent).toPlainString() + (exponent < 0 ? "e" : "e+") + exponent;
        }
        return digits.toPlainString() + (digits.scale() > 0 ? "" : ".0");
    }
}
