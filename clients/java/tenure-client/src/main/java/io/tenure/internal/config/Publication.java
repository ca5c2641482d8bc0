package io.tenure.internal.config;

import static io.tenure.internal.runtime.Arguments.quote;
import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.protobuf.ByteString;
import io.tenure.UnavailableException;
import io.tenure.config.InvalidConfigException;
import io.tenure.etcd.Compare;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.recipes.Names;
import io.tenure.internal.recipes.Work;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.Collections;
import java.util.List;
import java.util.NavigableMap;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/**
 * Publishes one change of a configuration set. One transaction writes the set and adds the version to its history. If another client has
 * changed the set meanwhile, it starts again.
 */
final class Publication {
    /** Computes the new items, off the loop. */
    interface Change {
        /** The supplier returns a new copy of the stored items, or fails if they are damaged. */
        JsonObject apply(Supplier<JsonObject> stored, long revision);
    }

    /** A transaction has the set twice, and a request can have 1.5 MiB. */
    private static final int BYTES_MAX = 512 << 10;
    private static final int VERSIONS_MAX = 100;
    /** Keeps the transaction within the server's limit, even if another program has left many versions. */
    private static final int DELETIONS_MAX = 64;
    private static final Pattern NUMBER = Pattern.compile("[0-9]{1,18}");

    private final Core core;
    private final String set;
    private final ByteString history;
    private final JsonObject entry = new JsonObject();
    private final Change change;
    private final CompletableFuture<Long> result = new CompletableFuture<>();
    private final long deadline;

    Publication(Core core, String set, String author, String note, Change change) {
        this.core = core;
        this.set = set;
        this.change = change;
        history = ByteString.copyFromUtf8("/config-history/" + set + "/");
        deadline = Clock.now() + core.cluster.timeout;
        entry.addProperty("author", author);
        entry.addProperty("note", note);
    }

    CompletableFuture<Long> run(CompletableFuture<Void> cancelled) {
        Futures.always(cancelled, () -> result.cancel(false));
        Futures.when(Identity.user(core.cluster), user -> {
            if (!user.isEmpty()) {
                entry.addProperty("user", user);
            }
            attempt(Loop.RETRY_PAUSE);
        }, result::completeExceptionally);
        return result;
    }

    private void attempt(long pause) {
        TxnRequest read = Ops.all(Ops.read(Chain.setKey(set)), Ops.read(KeyRange.prefix(history).range().setKeysOnly(true)));
        CompletableFuture<Draft> drafted = core.store.commit(read).thenCompose(stored -> Work.aside(core.loop, () -> new Draft(stored)));
        Futures.when(drafted.thenCompose(this::commit), done -> {
            if (result.isDone()) {
                return;
            } else if (Clock.now() > deadline) {
                throw new UnavailableException("other calls keep changing the set " + quote(set) + "; nothing was published, so try again");
            }
            core.loop.after(ThreadLocalRandom.current().nextLong(pause), () -> attempt(Math.min(2 * pause, SECOND)));
        }, result::completeExceptionally);
    }

    private CompletableFuture<Void> commit(Draft draft) {
        if (draft.changesNothing) {
            result.complete(draft.newest);
        }
        return result.isDone() ? Futures.done() : checkParents(draft.parent)
                .thenCompose(unchanged -> core.store.commit(draft.txn.addAllCompare(unchanged).build())).thenAccept(response -> {
                    if (response.getSucceeded()) {
                        result.complete(draft.newest + 1);
                    }
                });
    }

    /** Returns the conditions that keep two clients from creating a cycle together. */
    private CompletableFuture<List<Compare>> checkParents(@Nullable JsonElement parent) {
        if (parent == null) {
            return completedFuture(Collections.emptyList());
        }
        Arguments.require(Json.isString(parent), "the item `extends` must be the name of a set");
        String cycle = "a set must not extend itself: " + quote(set) + " extends ";
        Arguments.require(!parent.getAsString().equals(set), cycle + quote(set));
        return Chain.read(core, Names.segment("name in `extends`", parent.getAsString(), Items.NAME_BYTES_MAX)).thenApply(chain -> {
            Arguments.require(!chain.sets.contains(set), cycle + Chain.describe(chain.sets));
            Arguments.require(chain.sets.size() < Chain.LENGTH_MAX, "a chain of `extends` has at most " + Chain.LENGTH_MAX + " sets");
            return chain.unchanged();
        });
    }

    /** The transaction for one attempt. */
    private final class Draft {
        final TxnRequest.Builder txn = TxnRequest.newBuilder();
        final long newest;
        final boolean changesNothing;
        final @Nullable JsonElement parent;

        Draft(TxnResponse stored) {
            KeyValue old = Ops.found(stored, 0).stream().findFirst().orElse(KeyValue.getDefaultInstance());
            Supplier<JsonObject> oldItems = () -> old.getModRevision() == 0 ? new JsonObject() : Chain.parse(set, old.getValue());
            JsonObject items = change.apply(oldItems, stored.getHeader().getRevision());
            JsonObject order = keptOrder(old);
            String json = order == null ? Json.encode(items) : Order.like(items, order) + Order.MARK;
            ByteString value = ByteString.copyFromUtf8(json);
            Arguments.require(value.size() <= BYTES_MAX, "the set has " + value.size() + " bytes as JSON; the limit is " + BYTES_MAX);
            parent = items.get(Chain.EXTENDS);

            NavigableMap<Long, KeyValue> versions = versionsIn(Ops.found(stored, 1));
            newest = versions.isEmpty() ? 0 : versions.lastKey();
            // After a direct edit of the key, the history lacks its items.
            boolean isPublished = versions.values().stream().anyMatch(kv -> kv.getCreateRevision() == old.getModRevision());
            changesNothing = isPublished && isSame(oldItems, items);

            JsonObject version = entry.deepCopy();
            version.addProperty("version", newest + 1);
            version.addProperty("published_at_unix_ms", System.currentTimeMillis());
            // A value that is put into a nested item can exceed the depth that readers of the history accept.
            version.add("items", Json.parse(json, Json.DEPTH_MAX - 1, false));
            if (order != null) {
                version.addProperty("keeps_order", true);
            }
            ByteString versionKey = history.concat(ByteString.copyFromUtf8(Long.toString(newest + 1)));
            txn.addCompare(Ops.modifiedAt(Chain.setKey(set), old.getModRevision())).addCompare(Ops.modifiedAt(versionKey, 0))
                    .addSuccess(Ops.put(Chain.setKey(set), value, 0))
                    .addSuccess(Ops.put(versionKey, ByteString.copyFromUtf8(version.toString()), 0));
            versions.headMap(newest + 1 - VERSIONS_MAX, true).values().stream().limit(DELETIONS_MAX)
                    .forEach(kv -> txn.addSuccess(Ops.delete(KeyRange.of(kv.getKey()))));
        }
    }

    /** Returns the stored items if the set keeps their order, and is not damaged. */
    private @Nullable JsonObject keptOrder(KeyValue stored) {
        try {
            return Order.isKept(stored.getValue()) ? Chain.parse(set, stored.getValue()) : null;
        } catch (InvalidConfigException e) {
            return null;
        }
    }

    private static boolean isSame(Supplier<JsonObject> stored, JsonObject items) {
        try {
            return Json.encode(stored.get()).equals(Json.encode(items));
        } catch (InvalidConfigException e) {
            return false;
        }
    }

    private NavigableMap<Long, KeyValue> versionsIn(List<KeyValue> keys) {
        NavigableMap<Long, KeyValue> versions = new TreeMap<>();
        for (KeyValue kv : keys) {
            String number = kv.getKey().substring(history.size()).toStringUtf8();
            if (NUMBER.matcher(number).matches()) {
                versions.put(Long.valueOf(number), kv);
            }
        }
        return versions;
    }
}
