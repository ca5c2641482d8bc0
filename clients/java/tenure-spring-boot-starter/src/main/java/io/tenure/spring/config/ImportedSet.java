package io.tenure.spring.config;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.InvalidArgumentException;
import io.tenure.NotFoundException;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.config.Config;
import io.tenure.internal.config.ConfigFile;
import io.tenure.internal.config.ConfigView;
import io.tenure.internal.runtime.Blocking;
import java.io.IOException;
import java.net.URLEncoder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.apache.commons.logging.Log;
import org.jspecify.annotations.Nullable;

/** A set that the application imports: the version in use, the latest one in the cluster, and the saved copy. */
final class ImportedSet {
    final SetLocation location;
    volatile Version applied;
    /** It differs from the applied version while the application refuses it. */
    Version latest;

    private final Log log;
    private final @Nullable Path file;
    private boolean wasMissingAtStart;

    ImportedSet(SetLocation location, @Nullable String directory, Log log) {
        this.location = location;
        this.log = log;
        file = directory == null || directory.isEmpty() ? null : Path.of(directory, URLEncoder.encode(location.set, UTF_8) + ".json");
        applied = Version.of(location, null);
        latest = applied;
    }

    /** Chooses the version with which the application starts. */
    void start(CompletableFuture<Config> read) {
        try {
            applied = Version.of(location, awaitOrLoadCopy(read));
            applied.checkNames();
            latest = applied;
        } catch (TenureException e) {
            if (!location.mayBeMissing || !(e instanceof NotFoundException || e instanceof UnavailableException)) {
                throw new ImportException(location.toString(), e);
            }
            wasMissingAtStart = e instanceof NotFoundException;
            log.warn("starting without " + location + ": " + e.getMessage());
        }
    }

    private Config awaitOrLoadCopy(CompletableFuture<Config> read) {
        try {
            return Blocking.join(read);
        } catch (UnavailableException outage) {
            if (file == null) {
                throw outage;
            }
            try {
                Config saved = new ConfigFile(file, log::warn).load();
                log.warn("starting with the copy of " + location + " in " + file + ": " + outage.getMessage());
                return saved;
            } catch (IOException | InvalidArgumentException e) {
                throw new UnavailableException(outage.getMessage() + "; and there is no saved version in " + file + ": " + e);
            }
        }
    }

    Set<String> pendingChanges() {
        return latest.differenceTo(applied);
    }

    Version latestWithoutOverrides() {
        return latest.config() instanceof ConfigView config ? Version.of(location, config.withoutOverrides()) : latest;
    }

    Version appliedWithoutEndedOverrides() {
        return applied.config() instanceof ConfigView config && latest.config() instanceof ConfigView later
                ? Version.of(location, config.withoutOverridesEndedIn(later)) : applied;
    }

    /** Saves only the applied version, because the application might not start with one that it has refused. */
    void saveCopy() {
        if (file != null && applied.config() instanceof ConfigView config) {
            try {
                Files.createDirectories(file.toAbsolutePath().getParent());
                new ConfigFile(file, log::warn).save(config);
            } catch (IOException e) {
                log.warn("cannot create tenure.config.directory: " + e);
            }
        } else if (file != null && wasMissingAtStart) {
            // A start during an outage would bring the deleted set back.
            try {
                Files.deleteIfExists(file);
            } catch (IOException e) {
                log.warn("cannot delete the copy of " + location + ": " + e);
            }
        }
    }
}
