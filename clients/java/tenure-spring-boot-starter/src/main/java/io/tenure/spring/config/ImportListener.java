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
import org.springframework.boot.context.event.ApplicationEnvironmentPreparedEvent;
import org.springframework.boot.context.event.ApplicationStartedEvent;
import org.springframework.boot.context.event.SpringApplicationEvent;
import org.springframework.boot.context.logging.LoggingApplicationListener;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.logging.DeferredLog;
import org.springframework.boot.ssl.DefaultSslBundleRegistry;
import org.springframework.boot.ssl.NoSuchSslBundleException;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.ApplicationListener;
import org.springframework.core.Ordered;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.MutablePropertySources;

/**
 * Reads the imported sets into the environment, and starts to follow them once the application has started. No client is open in between,
 * so a failed start leaves nothing behind. Boot creates one listener for each application.
 */
final class ImportListener implements ApplicationListener<SpringApplicationEvent>, Ordered {
    /** Boot sets up its logging after the read, so that a set can configure it. */
    private final DeferredLog log = new DeferredLog();
    private @Nullable Imports imports;

    private record Imports(SpringApplication application, TenureBuilder builder, List<ImportedSet> sets) {}

    /** Runs after Boot has loaded all files. */
    @Override
    public int getOrder() {
        return LoggingApplicationListener.DEFAULT_ORDER - 1;
    }

    @Override
    public void onApplicationEvent(SpringApplicationEvent event) {
        if (event instanceof ApplicationEnvironmentPreparedEvent prepared) {
            imports = read(event.getSpringApplication(), prepared.getEnvironment());
        } else if (event instanceof ApplicationContextInitializedEvent) {
            log.switchTo(ImportListener.class);
        } else if (event instanceof ApplicationStartedEvent started && imports != null
                && imports.application().equals(event.getSpringApplication())) {
            Follower.start(started.getApplicationContext(), imports.builder().build(), imports.sets());
            imports = null;
        }
    }

    private @Nullable Imports read(SpringApplication application, ConfigurableEnvironment environment) {
        MutablePropertySources sources = environment.getPropertySources();
        List<ImportResolver.Marker> markers =
                sources.stream().filter(ImportResolver.Marker.class::isInstance).map(ImportResolver.Marker.class::cast).toList();
        if (markers.isEmpty()) {
            return null;
        }
        String names = markers.stream().map(marker -> marker.location.toString()).collect(Collectors.joining(", "));
        Binder binder = Binder.get(environment);
        TenureProperties properties = binder.bindOrCreate("tenure", TenureProperties.class);
        boolean areOptional = markers.stream().allMatch(marker -> marker.location.mayBeMissing);
        if (!properties.enabled() || (areOptional && properties.endpoints().isEmpty())) {
            log.warn("starting without " + names + ": " + (properties.enabled() ? "tenure.endpoints is empty" : "tenure.enabled is false"));
            return null;
        }
        String directory = binder.bindOrCreate(TenureConfigProperties.PREFIX, TenureConfigProperties.class).directory();
        List<ImportedSet> sets = markers.stream().map(marker -> new ImportedSet(marker.location, directory, log)).toList();
        try {
            TenureBuilder builder = properties.toBuilder(
                    binder.bind("spring.application.name", String.class).orElse(null), () -> loadBundle(binder, properties.ssl().bundle()));
            readAtOnce(builder, sets);
            for (int i = 0; i < sets.size(); i++) {
                sources.addBefore(markers.get(i).getName(), sets.get(i).applied.properties());
            }
            return new Imports(application, builder, sets);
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
