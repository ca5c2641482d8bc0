package io.tenure.spring.config;

import io.tenure.config.Config;
import io.tenure.internal.runtime.Arguments;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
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

    Updater(ConfigurableApplicationContext context, List<ImportedSet> sets) {
        this.context = context;
        this.sets = sets;
    }

    synchronized void offer(ImportedSet set, Config config) {
        set.latest = Version.of(set.location, config);
        if (set.pendingChanges().isEmpty() || !context.isActive()) {
            return;
        }
        // A refused version of another set can be valid together with this one. If it is not, it must not hold this one back.
        List<ImportedSet> pending = sets.stream().filter(each -> !each.pendingChanges().isEmpty()).toList();
        if (!tryApply(pending) && pending.size() > 1) {
            tryApply(List.of(set));
        }
    }

    private boolean tryApply(List<ImportedSet> changed) {
        Set<String> keys = new TreeSet<>();
        changed.forEach(set -> keys.addAll(set.pendingChanges()));
        List<Version> versions = changed.stream().map(set -> set.latest).toList();
        try {
            versions.forEach(Version::checkNames);
            new Validation(context, environmentWith(List.of()), environmentWith(versions)).run(keys);
            installOrUndo(versions, changed.stream().map(set -> set.applied).toList(), keys);
        } catch (RuntimeException e) {
            LOG.error("keeping the last values of " + changed.stream().map(set -> set.location).toList() + ": " + e.getMessage());
            return false;
        }
        changed.forEach(this::confirm);
        return true;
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
        LogLevels.update(context, levels);
        if (HAS_CLOUD) {
            CloudRefresh.run(context, keys);
        }
    }

    private void confirm(ImportedSet set) {
        Set<String> keys = set.pendingChanges();
        set.applied = set.latest;
        set.saveCopy();
        LOG.info(set.location + " has changed: " + Arguments.quote(String.join(", ", keys)));
        try {
            context.publishEvent(new TenureConfigChangedEvent(context, set.location.set, keys));
        } catch (RuntimeException e) {
            LOG.error("a listener for changes of " + set.location + " has failed", e);
        }
    }
}
