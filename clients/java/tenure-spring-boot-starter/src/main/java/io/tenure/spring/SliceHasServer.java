package io.tenure.spring;

import static java.util.Objects.requireNonNull;

import io.tenure.Tenure;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.ConfigurationCondition;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.type.AnnotatedTypeMetadata;

/**
 * Decides whether a slice test gets {@link SliceConfiguration}. Slices read the application's properties, which can name a production
 * cluster or a server that is not running. A test must neither use the first, nor fail because of the second.
 */
final class SliceHasServer implements ConfigurationCondition {
    private static final Log LOG = LogFactory.getLog(SliceHasServer.class);
    private static final Set<String> TEST_SOURCES = Set.of("Inlined Test Properties", "Dynamic Test Properties", "test");
    private static final Pattern LOOPBACK = Pattern.compile("localhost|127(\\.\\d+){3}|\\[::1]");
    private static final int CONNECT_TIMEOUT_MS = 2000;

    @Override
    public ConfigurationPhase getConfigurationPhase() {
        return ConfigurationPhase.REGISTER_BEAN;
    }

    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
        ConfigurableListableBeanFactory beans = requireNonNull(context.getBeanFactory());
        if (beans.getBeanNamesForType(LockAdvice.class, true, false).length > 0) {
            // The test imports the starter itself.
            return false;
        }
        boolean hasServer = beans.getBeanNamesForType(Tenure.class, true, false).length > 0
                || namesServer((ConfigurableEnvironment) context.getEnvironment());
        if (!hasServer) {
            LOG.warn("@TenureLock has no effect in this test, because it has no server; "
                    + "start a TenureServer, and set tenure.endpoints with @DynamicPropertySource");
        }
        return hasServer;
    }

    private static boolean namesServer(ConfigurableEnvironment environment) {
        Binder binder = Binder.get(environment);
        // Slices have no SSL bundles.
        if (!binder.bind("tenure.enabled", Boolean.class).orElse(true) || environment.containsProperty("tenure.ssl.bundle")) {
            return false;
        }
        boolean isSetByTest = environment.getPropertySources().stream()
                .anyMatch(source -> TEST_SOURCES.contains(source.getName()) && source.containsProperty("tenure.endpoints"));
        try {
            List<URI> members = binder.bind("tenure.endpoints", Bindable.listOf(String.class)).orElse(List.of()).stream()
                    .map(endpoint -> URI.create(endpoint.contains("://") ? endpoint : "http://" + endpoint)).toList();
            boolean isLocal = members.stream().allMatch(member -> LOOPBACK.matcher(String.valueOf(member.getHost())).matches());
            return (isSetByTest || isLocal) && members.stream().anyMatch(SliceHasServer::isListening);
        } catch (IllegalArgumentException e) {
            // For example, the property has a placeholder that only production resolves.
            return false;
        }
    }

    private static boolean isListening(URI member) {
        try (Socket socket = new Socket()) {
            socket.connect(new InetSocketAddress(member.getHost(), member.getPort()), CONNECT_TIMEOUT_MS);
            return true;
        } catch (IOException e) {
            return false;
        }
    }
}
