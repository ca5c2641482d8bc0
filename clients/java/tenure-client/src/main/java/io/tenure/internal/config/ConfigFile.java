package io.tenure.internal.config;

import static io.tenure.internal.runtime.Arguments.quote;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import com.google.gson.JsonArray;
import com.google.protobuf.ByteString;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.runtime.Clock;
import java.io.FileOutputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.function.Consumer;

/** The file in which a reader or the starter keeps the last version of a set. Its methods block, and are called one at a time. */
public final class ConfigFile {
    /** How much deeper a value is in the list of layers. */
    private static final int LAYER_DEPTH = 4;

    private final Path path;
    private final Consumer<String> warn;
    private boolean hasWarned;

    public ConfigFile(Path path, Consumer<String> warn) {
        this.path = path.toAbsolutePath();
        this.warn = warn;
    }

    /** Leaves out the overrides that have ended. */
    public ConfigView load() throws IOException {
        ByteString content = ByteString.copyFrom(Files.readAllBytes(path));
        String text = content.toStringUtf8();
        if (!text.trim().startsWith("[")) {
            return new ConfigView(Json.parseObject(content), 0);
        }
        List<Layer> layers = new ArrayList<>();
        try {
            JsonArray saved = Json.parse(text, Json.DEPTH_MAX + LAYER_DEPTH, false).getAsJsonArray().get(1).getAsJsonArray();
            saved.forEach(layer -> layers.add(Layer.fromJson(layer.getAsJsonObject())));
        } catch (RuntimeException e) {
            throw new IOException("the file has no configuration set", e);
        }
        return new ConfigView(layers, 0).asOf(Clock.now());
    }

    long age() throws IOException {
        return Clock.fromMillis(Math.max(System.currentTimeMillis() - Files.getLastModifiedTime(path).toMillis(), 0));
    }

    /** Says whether the file has this version. It may run beside the other methods. */
    boolean has(ConfigView config) {
        try {
            return Files.isRegularFile(path) && hasContent(contentOf(config));
        } catch (IOException e) {
            return false;
        }
    }

    private boolean hasContent(byte[] content) throws IOException {
        return Files.size(path) == content.length && Arrays.equals(Files.readAllBytes(path), content);
    }

    private static byte[] contentOf(ConfigView config) {
        return (encode(config) + "\n").getBytes(UTF_8);
    }

    /** Writes the file unless it has this content. */
    public void save(ConfigView config) {
        byte[] content = contentOf(config);
        try {
            if (!Files.exists(path)) {
                replace(path, content);
            } else if (!Files.isRegularFile(path)) {
                throw new IOException("it is not a regular file");
            } else if (!hasContent(content)) {
                replace(path.toRealPath(), content);
            }
            hasWarned = false;
        } catch (IOException e) {
            if (!hasWarned) {
                warn.accept("cannot save the configuration in " + quote(path.toString()) + ": " + quote(e.toString()));
            }
            hasWarned = true;
        }
    }

    /** The layers tell what applies after an override has ended. */
    private static String encode(ConfigView config) {
        if (config.nextEnd() == Clock.FOREVER) {
            return config.toJson();
        }
        JsonArray layers = new JsonArray();
        config.layers.forEach(layer -> layers.add(layer.toJson()));
        return "[" + config.toJson() + "," + layers + "]";
    }

    /** Only the owner can read a temporary file. */
    private static void replace(Path target, byte[] content) throws IOException {
        Path temporary = Files.createTempFile(requireNonNull(target.getParent()), ".tenure-", ".tmp");
        try {
            try (FileOutputStream out = new FileOutputStream(temporary.toFile())) {
                out.write(content);
                out.getFD().sync();
            }
            if (Files.exists(target) && target.getFileSystem().supportedFileAttributeViews().contains("posix")) {
                Files.setPosixFilePermissions(temporary, Files.getPosixFilePermissions(target));
            }
            Files.move(temporary, target, StandardCopyOption.ATOMIC_MOVE);
        } finally {
            Files.deleteIfExists(temporary);
        }
    }
}
