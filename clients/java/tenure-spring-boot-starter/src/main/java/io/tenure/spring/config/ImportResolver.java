package io.tenure.spring.config;

import io.tenure.internal.runtime.Arguments;
import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.config.ConfigData;
import org.springframework.boot.context.config.ConfigDataLoader;
import org.springframework.boot.context.config.ConfigDataLoaderContext;
import org.springframework.boot.context.config.ConfigDataLocation;
import org.springframework.boot.context.config.ConfigDataLocationResolver;
import org.springframework.boot.context.config.ConfigDataLocationResolverContext;
import org.springframework.boot.context.config.ConfigDataNotFoundAction;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.EnumerablePropertySource;

/**
 * Lets Spring Boot accept {@code spring.config.import=tenure:SET}. It only marks the place of the set among the property sources.
 * {@link ImportListener} reads the set later, because Boot has not yet loaded the files of profiles, which can name another cluster.
 */
final class ImportResolver implements ConfigDataLocationResolver<SetLocation> {
    private final boolean ignoresMissing;

    /** The binder has no files yet. Boot reads this setting from the same sources. */
    ImportResolver(Binder binder) {
        ignoresMissing =
                binder.bind("spring.config.on-not-found", ConfigDataNotFoundAction.class).orElse(null) == ConfigDataNotFoundAction.IGNORE;
    }

    @Override
    public boolean isResolvable(ConfigDataLocationResolverContext context, ConfigDataLocation location) {
        return location.hasPrefix(SetLocation.PREFIX);
    }

    @Override
    public List<SetLocation> resolve(ConfigDataLocationResolverContext context, ConfigDataLocation location) {
        String set = location.getNonPrefixedValue(SetLocation.PREFIX);
        Arguments.require(!set.isEmpty() && !set.contains("/") && !set.contains(";"), "spring.config.import has the entry "
                + Arguments.quote(location.toString()) + "; name one set in each entry, as in tenure:common,tenure:shop");
        return List.of(new SetLocation(set, location.isOptional() || ignoresMissing));
    }

    static final class Loader implements ConfigDataLoader<SetLocation> {
        @Override
        public ConfigData load(ConfigDataLoaderContext context, SetLocation location) {
            return new ConfigData(List.of(new Marker(location)));
        }
    }

    /** An empty source. The location is its underlying object, which stays visible if a library wraps the marker. */
    static final class Marker extends EnumerablePropertySource<SetLocation> {
        Marker(SetLocation location) {
            super(nameOf(location), location);
        }

        static String nameOf(SetLocation location) {
            return "import of " + location;
        }

        @Override
        public String[] getPropertyNames() {
            return new String[0];
        }

        @Override
        public @Nullable Object getProperty(String name) {
            return null;
        }
    }
}
