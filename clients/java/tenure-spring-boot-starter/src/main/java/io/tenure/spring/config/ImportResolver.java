package io.tenure.spring.config;

import io.tenure.internal.runtime.Arguments;
import java.util.List;
import java.util.Map;
import org.springframework.boot.context.config.ConfigData;
import org.springframework.boot.context.config.ConfigDataLoader;
import org.springframework.boot.context.config.ConfigDataLoaderContext;
import org.springframework.boot.context.config.ConfigDataLocation;
import org.springframework.boot.context.config.ConfigDataLocationResolver;
import org.springframework.boot.context.config.ConfigDataLocationResolverContext;
import org.springframework.core.env.MapPropertySource;

/**
 * Lets Spring Boot accept {@code spring.config.import=tenure:SET}. It only marks the place of the set among the property sources.
 * {@link ImportListener} reads the set later, because Boot has not yet loaded the files of profiles, which can name another cluster.
 */
final class ImportResolver implements ConfigDataLocationResolver<SetLocation>, ConfigDataLoader<SetLocation> {
    @Override
    public boolean isResolvable(ConfigDataLocationResolverContext context, ConfigDataLocation location) {
        return location.hasPrefix(SetLocation.PREFIX);
    }

    @Override
    public List<SetLocation> resolve(ConfigDataLocationResolverContext context, ConfigDataLocation location) {
        String set = location.getNonPrefixedValue(SetLocation.PREFIX);
        Arguments.require(!set.isEmpty() && !set.contains("/") && !set.contains(";"), "spring.config.import has the entry "
                + Arguments.quote(location.toString()) + "; name one set in each entry, as in tenure:common,tenure:shop");
        return List.of(new SetLocation(set, location.isOptional()));
    }

    @Override
    public ConfigData load(ConfigDataLoaderContext context, SetLocation location) {
        return new ConfigData(List.of(new Marker(location)));
    }

    /** It is empty, and is not the source with the items. So it does no harm that a refresh by Spring Cloud replaces it. */
    static final class Marker extends MapPropertySource {
        final SetLocation location;

        Marker(SetLocation location) {
            super("import of " + location, Map.of());
            this.location = location;
        }
    }
}
