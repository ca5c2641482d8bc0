package io.tenure.spring.config;

import io.tenure.config.Config;
import io.tenure.config.InvalidConfigException;
import io.tenure.internal.runtime.Arguments;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.logging.LogLevel;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.AbstractEnvironment;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.util.ClassUtils;

/** Applies new versions of the imported sets to a running application, or keeps the last values if the new ones are invalid. */
final class Updater {
    private static final Log LOG = LogFactory.getLog(Updater.class);
    private static final boolean HAS_CLOUD =
            ClassUtils.isPresent("org.springframework.cloud.context.scope.refresh.RefreshScope", Updater.class.getClassLoader());

    private final ConfigurableApplicationContext context;
    private final List<ImportedSet> sets;
    private final @Nullable CloudRefresh cloud;
    private final LogLevels logLevels;

    Updater(ConfigurableApplicationContext context, List<ImportedSet> sets) {
        this.context = context;
        this.sets = sets;
        cloud = HAS_CLOUD ? new CloudRefresh(context) : null;
        logLevels = new LogLevels(context);
    }

    synchronized void offer(ImportedSet set, Config config) {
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

    /** An override can hide an invalid item. Its end must then restore the earlier value, so the earlier version stays. */
    private void adoptSameValues(ImportedSet set) {
        Version published = set.latestWithoutOverrides();
        Set<String> hidden = published.differenceTo(set.applied);
        try {
            if (!hidden.isEmpty()) {
                validate(List.of(published), hidden);
            }
            set.applied = set.latest;
        } catch (InvalidConfigException e) {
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
            validate(versions, keys);
            installOrUndo(versions, changed.keySet().stream().map(set -> set.applied).toList(), keys);
        } catch (RuntimeException e) {
            LOG.error("keeping the last values of " + changed.keySet().stream().map(set -> set.location).toList() + ": " + e.getMessage());
            return false;
        }
        changed.forEach(this::confirm);
        return true;
    }

    private void validate(List<Version> versions, Set<String> keys) {
        versions.forEach(Version::checkNames);
        new Validation(context, environmentWith(List.of()), environmentWith(versions)).run(keys);
    }

    /** Returns a copy of the environment that has these versions. */
    private ConfigurableEnvironment environmentWith(List<Version> versions) {
        ConfigurableEnvironment copy = new AbstractEnvironment() {};
        context.getEnvironment().getPropertySources().stream()
                .filter(source -> !ConfigurationPropertySources.isAttachedConfigurationPropertySource(source))
                .forEach(copy.getPropertySources()::addLast);
        replace(copy, versions);
        ConfigurationPropertySources.attach(copy);
        return copy;
    }

    private static void replace(ConfigurableEnvironment environment, List<Version> versions) {
        versions.forEach(version -> environment.getPropertySources().replace(version.properties().getName(), version.properties()));
    }

    /** The code of a refreshed bean can refuse values that the validation has accepted. */
    private void installOrUndo(List<Version> versions, List<Version> previous, Set<String> keys) {
        try {
            install(versions, keys);
        } catch (RuntimeException e) {
            install(previous, keys);
            throw e;
        }
    }

    private void install(List<Version> versions, Set<String> keys) {
        Map<String, LogLevel> levels = LogLevels.in(context.getEnvironment());
        replace(context.getEnvironment(), versions);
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
