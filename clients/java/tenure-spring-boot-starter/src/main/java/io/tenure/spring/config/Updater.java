package io.tenure.spring.config;

import io.tenure.config.Config;
import io.tenure.internal.runtime.Arguments;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanCreationException;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.logging.LogLevel;
import org.springframework.context.ConfigurableApplicationContext;

/** Applies new versions of the imported sets to a running application, or keeps the last values if the new ones are invalid. */
final class Updater {
    private static final Log LOG = LogFactory.getLog(Updater.class);

    private final ConfigurableApplicationContext context;
    private final SpringApplication application;
    private final List<ImportedSet> sets;
    private final @Nullable CloudRefresh cloud;
    private final LogLevels logLevels;
    private final Object lock;

    Updater(ConfigurableApplicationContext context, SpringApplication application, List<ImportedSet> sets) {
        this.context = context;
        this.application = application;
        this.sets = sets;
        cloud = Snapshot.HAS_CLOUD ? new CloudRefresh(context) : null;
        logLevels = new LogLevels(context);
        lock = cloud == null ? this : cloud.lock();
    }

    void offer(ImportedSet set, Config config) {
        synchronized (lock) {
            if (config.equals(set.latest.config()) || !context.isActive()) {
                return;
            }
            set.latest = Version.of(set.location, config);
            if (set.pendingChanges().isEmpty()) {
                adoptSameValues(set);
            } else if (!tryApplyLatest(set)) {
                endOverrides(set);
            }
        }
    }

    /** An override can hide an invalid item. Its end must then restore the earlier value, so the earlier version stays. */
    private void adoptSameValues(ImportedSet set) {
        Version published = set.latestWithoutOverrides();
        Set<String> hidden = published.differenceTo(set.applied);
        try {
            if (!hidden.isEmpty()) {
                validate(List.of(published), hidden);
            }
            set.applied = set.latest;
        } catch (RuntimeException e) {
            LOG.warn(set.location + " will be invalid when its overrides end: " + e.getMessage());
        }
    }

    /** A refused version of another set can be valid together with this one. If it is not, it must not hold this one back. */
    private boolean tryApplyLatest(ImportedSet set) {
        Map<ImportedSet, Version> pending = new LinkedHashMap<>();
        sets.stream().filter(each -> !each.pendingChanges().isEmpty()).forEach(each -> pending.put(each, each.latest));
        return tryApply(pending) || (pending.size() > 1 && tryApply(Map.of(set, set.latest)));
    }

    private void endOverrides(ImportedSet set) {
        Version rest = set.appliedWithoutEndedOverrides();
        if (!rest.differenceTo(set.applied).isEmpty()) {
            tryApply(Map.of(set, rest));
        }
    }

    private boolean tryApply(Map<ImportedSet, Version> changed) {
        Set<String> keys = new TreeSet<>();
        changed.forEach((set, version) -> keys.addAll(version.differenceTo(set.applied)));
        List<Version> versions = List.copyOf(changed.values());
        try {
            installOrUndo(validate(versions, keys), versions, keys);
        } catch (RuntimeException e) {
            LOG.error("keeping the last values of " + changed.keySet().stream().map(set -> set.location).toList() + ": " + describe(e));
            return false;
        }
        changed.forEach(this::confirm);
        return true;
    }

    /** The messages of Spring's errors can contain values, even decrypted ones. */
    private static String describe(RuntimeException error) {
        return error instanceof BeanCreationException failed
                ? "Error creating bean " + failed.getBeanName() + ": " + failed.getMostSpecificCause().getClass().getName()
                : String.valueOf(error.getMessage());
    }

    private Snapshot validate(List<Version> versions, Set<String> keys) {
        versions.forEach(Version::checkNames);
        Snapshot candidate = Snapshot.with(versions, context, application);
        new Validation(context, new Snapshot(context.getEnvironment()), candidate).run(keys);
        return candidate;
    }

    /** The code of a refreshed bean can refuse values that the validation has accepted. */
    private void installOrUndo(Snapshot candidate, List<Version> versions, Set<String> keys) {
        Snapshot previous = new Snapshot(context.getEnvironment());
        try {
            install(candidate, versions, keys);
        } catch (RuntimeException e) {
            install(previous, versions, keys);
            throw e;
        }
    }

    private void install(Snapshot snapshot, List<Version> versions, Set<String> keys) {
        Map<String, LogLevel> levels = LogLevels.in(context.getEnvironment());
        snapshot.copyTo(context.getEnvironment().getPropertySources(), versions);
        logLevels.update(levels);
        if (cloud != null) {
            cloud.run(keys);
        }
    }

    private void confirm(ImportedSet set, Version version) {
        Set<String> keys = version.differenceTo(set.applied);
        set.applied = version;
        set.saveCopy();
        LOG.info(set.location + " has changed: " + Arguments.quote(String.join(", ", keys)));
        try {
            context.publishEvent(new TenureConfigChangedEvent(context, set.location.set, keys));
        } catch (RuntimeException e) {
            LOG.error("a listener for changes of " + set.location + " has failed", e);
        }
    }
}
