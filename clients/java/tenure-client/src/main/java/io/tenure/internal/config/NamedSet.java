package io.tenure.internal.config;

import static io.tenure.internal.runtime.Arguments.quote;
import static java.util.Collections.singletonMap;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.tenure.InvalidArgumentException;
import io.tenure.config.Config;
import io.tenure.config.ConfigReader;
import io.tenure.config.ConfigSet;
import io.tenure.internal.leases.Core;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.recipes.Names;
import io.tenure.internal.runtime.Arguments;
import java.nio.file.Path;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.function.Function;

/** Checks the arguments of {@link ConfigSet}, and passes its calls to the client's event loop. */
public final class NamedSet implements ConfigSet {
    private static final int DEPTH_MAX = 100;
    private static final int NOTE_BYTES_MAX = 4096;

    private final Core core;
    private final String name;
    private final String author;
    private final String note;

    public NamedSet(Core core, String name) {
        this(core, Names.segment("name of a configuration set", name, Items.NAME_BYTES_MAX), core.holder, "");
    }

    private NamedSet(Core core, String name, String author, String note) {
        this.core = core;
        this.name = name;
        this.author = author;
        this.note = note;
    }

    @Override
    public String name() {
        return name;
    }

    @Override
    public CompletableFuture<Config> readAsync() {
        return core.loop.submit(() -> Chain.read(core, name).thenApply(Chain::config));
    }

    @Override
    public CompletableFuture<ConfigReader> followAsync() {
        return core.loop.submit(cancelled -> new ConfigFollower(core, name, null).start(), ConfigReader::close);
    }

    @Override
    public CompletableFuture<ConfigReader> followAsync(Path file) {
        ConfigFile saved = new ConfigFile(Arguments.present("file", file), core.loop.log::warn);
        return core.loop.submit(cancelled -> new ConfigFollower(core, name, saved).start(), ConfigReader::close);
    }

    @Override
    public ConfigSet by(String author, String note) {
        Arguments.require(Arguments.text("note", note).size() <= NOTE_BYTES_MAX, "a note has at most " + NOTE_BYTES_MAX + " bytes");
        return new NamedSet(core, name, Arguments.shortText("author", author), note);
    }

    @Override
    public CompletableFuture<Long> publishAsync(Map<String, ?> items) {
        JsonObject copy = convert(items);
        return submit((stored, revision) -> copy);
    }

    @Override
    public CompletableFuture<Long> patchAsync(Map<String, ?> changes) {
        JsonObject copy = convert(changes);
        return edit((items, revision) -> Items.patch(items, copy));
    }

    @Override
    public CompletableFuture<Long> putAsync(String item, Object value) {
        Names.last("name of an item", item, Items.NAME_BYTES_MAX);
        JsonElement copy = convert(singletonMap(item, Arguments.present("value", value))).get(item);
        return edit((items, revision) -> Items.put(items, item, copy));
    }

    @Override
    public CompletableFuture<Long> updateAsync(Function<? super Config, ? extends Map<String, ?>> changes) {
        Arguments.present("function", changes);
        return edit((items, revision) -> Items.patch(items, convert(changes.apply(new ConfigView(items.deepCopy(), revision)))));
    }

    private static JsonObject convert(Map<String, ?> items) {
        JsonObject object = Json.fromJava(Arguments.present("map of items", items), DEPTH_MAX).getAsJsonObject();
        Set<String> seen = new HashSet<>();
        Items.eachLeaf(object, (path, value) -> {
            String item = Names.last("name of an item", Items.nameOf(path), Items.NAME_BYTES_MAX);
            if (!seen.add(item)) {
                throw new InvalidArgumentException("the item " + quote(item) + " is set twice; use either a dotted name or a nested map");
            }
        });
        return object;
    }

    private CompletableFuture<Long> edit(BiConsumer<JsonObject, Long> edit) {
        return submit((stored, revision) -> {
            JsonObject items = stored.get();
            edit.accept(items, revision);
            return items;
        });
    }

    private CompletableFuture<Long> submit(Publication.Change change) {
        return core.loop.submit(cancelled -> new Publication(core, name, author, note, change).run(cancelled), version -> {});
    }
}
