package io.tenure.internal.config;

import static io.tenure.internal.runtime.Arguments.quote;
import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.Objects.requireNonNull;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.NotFoundException;
import io.tenure.PermissionException;
import io.tenure.config.InvalidConfigException;
import io.tenure.etcd.Compare;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.ResponseHeader;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.recipes.Work;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.jspecify.annotations.Nullable;

/** A configuration set, the sets from which it inherits, and their temporary overrides, all read at one revision. */
final class Chain {
    static final String EXTENDS = "extends";
    /** Lets the keys of all sets fit into one transaction. */
    static final int LENGTH_MAX = 32;

    final List<String> sets = new ArrayList<>();
    /** Has two results for each set: its own key, and those of its overrides. */
    final TxnResponse response;

    /** Is null if the chain has a set that was not read. */
    private @Nullable ConfigView config;
    /** When the values were last requested. */
    private long readAt;

    private Chain(List<String> read, TxnResponse response, long readAt) {
        this.readAt = readAt;
        this.response = response;
        List<Layer> layers = new ArrayList<>();
        sets.add(read.get(0));
        for (int i = 0; i < Math.min(read.size(), sets.size()) && read.get(i).equals(sets.get(i)); i++) {
            boolean keepsOrder = Ops.found(response, 2 * i).stream().anyMatch(kv -> Order.isKept(kv.getValue()));
            JsonObject published = parseLayer(i);
            List<ItemOverride> overrides = Overrides.parse(published, overridesPrefix(sets.get(i)), Ops.found(response, 2 * i + 1));
            layers.add(new Layer(sets.get(i), published, keepsOrder, overrides));
        }
        config = layers.size() == sets.size() ? new ConfigView(layers, response.getHeader().getRevision()) : null;
    }

    static ByteString setKey(String set) {
        return ByteString.copyFromUtf8("/config/" + set);
    }

    private static ByteString overridesPrefix(String set) {
        return ByteString.copyFromUtf8("/config-overrides/" + set + "/");
    }

    static List<KeyRange> keyRanges(List<String> sets) {
        List<KeyRange> keyRanges = new ArrayList<>();
        sets.forEach(set -> Collections.addAll(keyRanges, KeyRange.of(setKey(set)), KeyRange.prefix(overridesPrefix(set))));
        return keyRanges;
    }

    static CompletableFuture<Chain> read(Core core, String set) {
        return read(core, Collections.singletonList(set));
    }

    private static CompletableFuture<Chain> read(Core core, List<String> sets) {
        long sent = Clock.now();
        return Futures.recover(fetch(core, sets, false), PermissionException.class, error -> {
            throw new PermissionException("cannot read the set " + describe(sets) + ": " + error.getMessage());
        }).thenCompose(response -> Work.aside(core.loop, () -> new Chain(sets, response, sent)))
                .thenCompose(chain -> chain.config == null ? read(core, chain.sets) : chain.readEnds(core));
    }

    private CompletableFuture<Chain> readEnds(Core core) {
        return Overrides.readEnds(core, config()).thenApply(withEnds -> {
            config = withEnds;
            return this;
        });
    }

    /** Reads the values again only if a key has changed, or the server's data may have been replaced. */
    CompletableFuture<Chain> refresh(Core core, Consumer<ResponseHeader> unchanged) {
        CompletableFuture<Chain> current = fetch(core, sets, true).thenCompose(keys -> {
            boolean isSameHistory = keys.getHeader().getClusterId() == response.getHeader().getClusterId()
                    && keys.getHeader().getRevision() >= response.getHeader().getRevision();
            if (!isSameHistory || !revisions(keys).equals(revisions(response))) {
                return read(core, sets);
            }
            unchanged.accept(keys.getHeader());
            return (config().nextEnd() <= Clock.now() ? readEnds(core) : completedFuture(this)).thenCompose(same -> confirmValues(core));
        });
        // The set may no longer extend the forbidden one.
        return Futures.recover(current, PermissionException.class, error -> read(core, sets.get(0)));
    }

    /** Other data can have the same revisions. Only a stream that has worked since the read rules that out. */
    private CompletableFuture<Chain> confirmValues(Core core) {
        CompletableFuture<Long> openedAt = core.watches.confirmStream();
        return core.loop.atMost(SECOND, openedAt)
                .thenCompose(over -> openedAt.getNow(Long.MAX_VALUE) <= readAt ? completedFuture(this) : readAgain(core));
    }

    private CompletableFuture<Chain> readAgain(Core core) {
        return read(core, sets).thenApply(current -> {
            if (!keysIn(current.response).equals(keysIn(response))) {
                return current;
            }
            readAt = current.readAt;
            return this;
        });
    }

    private List<Long> revisions(TxnResponse keys) {
        return keysIn(keys).stream().map(KeyValue::getModRevision).collect(Collectors.toList());
    }

    private List<KeyValue> keysIn(TxnResponse found) {
        return found.getResponsesList().stream().limit(2L * sets.size()).flatMap(read -> read.getResponseRange().getKvsList().stream())
                .collect(Collectors.toList());
    }

    private static CompletableFuture<TxnResponse> fetch(Core core, List<String> sets, boolean keysOnly) {
        TxnRequest.Builder txn = TxnRequest.newBuilder();
        keyRanges(sets).forEach(keyRange -> txn.addSuccess(Ops.read(keyRange.range().setKeysOnly(keysOnly))));
        return core.store.commit(txn.build());
    }

    static JsonObject parse(String set, ByteString value) {
        try {
            return Json.parseObject(value);
        } catch (InvalidArgumentException e) {
            throw broken(quote(set) + " is damaged: " + e.getMessage());
        }
    }

    /** Also adds the set that this one extends to the chain. */
    private JsonObject parseLayer(int index) {
        String set = sets.get(index);
        List<KeyValue> found = Ops.found(response, 2 * index);
        if (found.isEmpty()) {
            throw index > 0 ? broken(describe(sets) + ", which does not exist")
                    : new NotFoundException("there is no configuration set " + quote(set) + "; publish it first");
        }
        JsonObject layer = parse(set, found.get(0).getValue());
        JsonElement parent = layer.remove(EXTENDS);
        if (parent != null) {
            if (!Json.isString(parent)) {
                throw broken(quote(set) + " has an item `extends` that is not a name");
            } else if (sets.contains(parent.getAsString())) {
                throw broken(describe(sets) + " extends " + quote(parent.getAsString()) + ", which is a cycle");
            } else if (sets.size() == LENGTH_MAX) {
                throw broken(quote(sets.get(0)) + " has a chain of more than " + LENGTH_MAX + " sets");
            }
            sets.add(parent.getAsString());
        }
        return layer;
    }

    private static InvalidConfigException broken(String why) {
        return new InvalidConfigException("the set " + why + "; publish it again, or use `tenure config rollback`");
    }

    static String describe(List<String> sets) {
        return sets.stream().map(Arguments::quote).collect(Collectors.joining(" extends "));
    }

    ConfigView config() {
        return requireNonNull(config);
    }

    /** Returns the conditions that no set has been published since the read. */
    List<Compare> unchanged() {
        return IntStream.range(0, sets.size()).mapToObj(i -> Ops.found(response, 2 * i).get(0))
                .map(kv -> Ops.modifiedAt(kv.getKey(), kv.getModRevision())).collect(Collectors.toList());
    }
}
