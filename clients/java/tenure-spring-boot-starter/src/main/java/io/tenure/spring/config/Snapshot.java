package io.tenure.spring.config;

import static java.util.Objects.requireNonNull;
import static org.springframework.cloud.bootstrap.encrypt.AbstractEnvironmentDecrypt.DECRYPTED_PROPERTY_SOURCE_NAME;

import com.ulisesbocchio.jasyptspringboot.EncryptablePropertySourceConverter;
import io.tenure.config.InvalidConfigException;
import io.tenure.internal.runtime.Arguments;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.cloud.bootstrap.encrypt.DecryptEnvironmentPostProcessor;
import org.springframework.cloud.bootstrap.encrypt.EnvironmentDecryptApplicationInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.core.env.AbstractEnvironment;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.core.env.PropertySource;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.util.ClassUtils;

/**
 * A copy of the application's environment, in which the {@link Updater} tries new versions. Jasypt and Spring Cloud decrypt them as they do
 * at the start: Jasypt wraps each source, and Spring Cloud puts the plain texts of all sources into another one with higher precedence.
 */
final class Snapshot extends AbstractEnvironment {
    static final boolean HAS_CLOUD = isPresent("org.springframework.cloud.context.scope.refresh.RefreshScope");
    private static final boolean HAS_JASYPT = isPresent("com.ulisesbocchio.jasyptspringboot.EncryptablePropertySourceConverter");

    private static boolean isPresent(String type) {
        return ClassUtils.isPresent(type, Snapshot.class.getClassLoader());
    }

    Snapshot(ConfigurableEnvironment original) {
        original.getPropertySources().stream().filter(source -> !ConfigurationPropertySources.isAttachedConfigurationPropertySource(source))
                .forEach(getPropertySources()::addLast);
        ConfigurationPropertySources.attach(this);
    }

    /** The import needs its own settings, such as the password, before Spring Cloud has decrypted them. */
    static Snapshot decryptedEarly(ConfigurableEnvironment original, SpringApplication application) {
        Snapshot copy = new Snapshot(original);
        if (HAS_CLOUD) {
            DecryptEnvironmentPostProcessor decryption = new DecryptEnvironmentPostProcessor();
            // A later post-processor can still add the key.
            decryption.setFailOnError(false);
            decryption.postProcessEnvironment(copy, application);
        }
        return copy;
    }

    /** Fails if an item cannot be decrypted. */
    static Snapshot with(List<Version> versions, ConfigurableApplicationContext context, SpringApplication application) {
        Snapshot copy = new Snapshot(context.getEnvironment());
        for (Version version : versions) {
            PropertySource<?> source = HAS_JASYPT ? wrapForJasypt(version.properties(), context) : version.properties();
            copy.getPropertySources().replace(source.getName(), source);
        }
        if (HAS_CLOUD) {
            copy.getPropertySources().remove(DECRYPTED_PROPERTY_SOURCE_NAME);
            new DecryptEnvironmentPostProcessor().postProcessEnvironment(copy, application);
            // With spring-cloud-starter-bootstrap, this bean decrypts instead.
            context.getBeanProvider(EnvironmentDecryptApplicationInitializer.class).ifUnique(decryption -> {
                GenericApplicationContext holder = new GenericApplicationContext();
                holder.setEnvironment(copy);
                decryption.initialize(holder);
            });
        }
        return copy;
    }

    private static PropertySource<?> wrapForJasypt(MapPropertySource items, ConfigurableApplicationContext context) {
        EncryptablePropertySourceConverter converter = context.getBeanProvider(EncryptablePropertySourceConverter.class).getIfUnique();
        PropertySource<?> wrapped = converter == null ? items : converter.makeEncryptable(items);
        for (String name : items.getPropertyNames()) {
            try {
                wrapped.getProperty(name);
            } catch (RuntimeException e) {
                // Jasypt's message shows the value.
                throw new InvalidConfigException("cannot decrypt the item " + Arguments.quote(name));
            }
        }
        return wrapped;
    }

    private PropertySource<?> source(Version version) {
        return requireNonNull(getPropertySources().get(version.properties().getName()));
    }

    /** Gives the application this snapshot's sources for these sets. Until that is done, it has the old and the new plain texts. */
    void copyTo(MutablePropertySources target, List<Version> versions) {
        Map<String, Object> both = plainTexts(target);
        both.putAll(plainTexts(getPropertySources()));
        setPlainTexts(target, both);
        versions.stream().map(this::source).forEach(source -> target.replace(source.getName(), source));
        setPlainTexts(target, plainTexts(getPropertySources()));
    }

    private static Map<String, Object> plainTexts(MutablePropertySources sources) {
        return new HashMap<>(sources.get(DECRYPTED_PROPERTY_SOURCE_NAME) instanceof MapPropertySource map ? map.getSource() : Map.of());
    }

    private static void setPlainTexts(MutablePropertySources target, Map<String, Object> texts) {
        PropertySource<?> source = new SystemEnvironmentPropertySource(DECRYPTED_PROPERTY_SOURCE_NAME, texts);
        if (target.contains(source.getName())) {
            target.replace(source.getName(), source);
        } else if (!texts.isEmpty()) {
            target.addFirst(source);
        }
    }
}
