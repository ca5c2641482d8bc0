package io.tenure.spring.config;

import io.tenure.InvalidArgumentException;
import io.tenure.Tenure;
import io.tenure.TenureBuilder;
import io.tenure.config.Config;
import io.tenure.spring.TenureProperties;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.ssl.PropertiesSslBundle;
import org.springframework.boot.autoconfigure.ssl.SslProperties;
import org.springframework.boot.context.event.ApplicationContextInitializedEvent;
import org.springframework.boot.context.event.ApplicationStartedEvent;
import org.springframework.boot.context.event.ApplicationStartingEvent;
import org.springframework.boot.context.event.SpringApplicationEvent;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.logging.DeferredLog;
import org.springframework.boot.ssl.DefaultSslBundleRegistry;
import org.springframework.boot.ssl.NoSuchSslBundleException;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.ApplicationListener;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.Environment;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.core.env.PropertySource;

/**
 * Reads the imported sets into the environment, and starts to follow them once the application has started. No client is open in between,
 * so a failed start leaves nothing behind. Boot creates one listener for each application.
 */
final class ImportListener implements ApplicationListener<SpringApplicationEvent> {
    /** Boot sets up its logging after the read, so that a set can configure it. */
    private final DeferredLog log = new DeferredLog();
    /** Null until this run of the application has read them. */
    private volatile @Nullable List<ImportedSet> sets;
    private @Nullable Unfollowed unfollowed;

    private record Unfollowed(SpringApplication application, TenureBuilder builder, List<ImportedSet> sets) {}

    @Override
    public void onApplicationEvent(SpringApplicationEvent event) {
        if (event instanceof ApplicationStartingEvent) {
            sets = null;
            unfollowed = null;
        } else if (event instanceof ApplicationContextInitializedEvent) {
            log.switchTo(ImportListener.class);
        } else if (event instanceof ApplicationStartedEvent started && unfollowed != null
                && unfollowed.application().equals(event.getSpringApplication())) {
            Follower.start(started, unfollowed.builder().build(), unfollowed.sets());
            unfollowed = null;
        }
    }

    /** A refresh by Spring Cloud gets the versions in use. Another read would bypass their validation. */
    void replaceMarkers(ConfigurableEnvironment environment, SpringApplication application) {
        MutablePropertySources sources = environment.getPropertySources();
        List<SetLocation> locations =
                sources.stream().map(PropertySource::getSource).filter(SetLocation.class::isInstance).map(SetLocation.class::cast).toList();
        List<ImportedSet> known = sets;
        if (known == null) {
            known = locations.isEmpty() ? List.of() : read(locations, Snapshot.decryptedEarly(environment, application), application);
            sets = known;
        }
        for (SetLocation location : locations) {
            String marker = ImportResolver.Marker.nameOf(location);
            known.stream().filter(set -> set.location.equals(location)).forEach(set -> sources.addBefore(marker, set.applied.properties()));
            sources.remove(marker);
        }
    }

    private List<ImportedSet> read(List<SetLocation> locations, Environment environment, SpringApplication application) {
        String names = locations.stream().map(SetLocation::toString).collect(Collectors.joining(", "));
        Binder binder = Binder.get(environment);
        TenureProperties properties = binder.bindOrCreate("tenure", TenureProperties.class);
        if (!properties.enabled() || (properties.endpoints().isEmpty() && locations.stream().allMatch(location -> location.mayBeMissing))) {
            log.warn("starting without " + names + ": " + (properties.enabled() ? "tenure.endpoints is empty" : "tenure.enabled is false"));
            return List.of();
        }
        String directory = binder.bindOrCreate(TenureConfigProperties.PREFIX, TenureConfigProperties.class).directory();
        List<ImportedSet> imported = locations.stream().map(location -> new ImportedSet(location, directory, log)).toList();
        try {
            TenureBuilder builder = properties.toBuilder(
                    binder.bind("spring.application.name", String.class).orElse(null), () -> loadBundle(binder, properties.ssl().bundle()));
            readAtOnce(builder, imported);
            unfollowed = new Unfollowed(application, builder, imported);
            return imported;
        } catch (InvalidArgumentException | NoSuchSslBundleException e) {
            throw new ImportException(names, e);
        }
    }

    /** An outage delays the start by one request timeout, for any number of sets. */
    private static void readAtOnce(TenureBuilder builder, List<ImportedSet> sets) {
        try (Tenure client = builder.build()) {
            Map<ImportedSet, CompletableFuture<Config>> reads = new LinkedHashMap<>();
            sets.forEach(set -> reads.put(set, client.config(set.location.set).readAsync()));
            reads.forEach(ImportedSet::start);
        }
    }

    /** Boot's own registry is a bean, and does not exist yet. */
    private static SslBundles loadBundle(Binder binder, String name) {
        SslProperties.Bundles all = binder.bindOrCreate("spring.ssl", SslProperties.class).getBundle();
        DefaultSslBundleRegistry registry = new DefaultSslBundleRegistry();
        if (all.getPem().containsKey(name)) {
            registry.registerBundle(name, PropertiesSslBundle.get(all.getPem().get(name)));
        } else if (all.getJks().containsKey(name)) {
            registry.registerBundle(name, PropertiesSslBundle.get(all.getJks().get(name)));
        }
        return registry;
    }
}
