package io.tenure.spring;

import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/**
 * Adds {@link SliceConfiguration} to slice tests, such as {@code @WebMvcTest}, which disable Boot's auto-configuration. Only spring-test
 * loads this class, through spring.factories.
 */
final class SliceTests implements ContextCustomizerFactory {
    /** All slices of Boot 3 and 4 have this annotation. */
    private static final String OVERRIDE = "org.springframework.boot.test.autoconfigure.OverrideAutoConfiguration";

    @Override
    public @Nullable ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        MergedAnnotation<?> override = MergedAnnotations.search(MergedAnnotations.SearchStrategy.TYPE_HIERARCHY)
                .withEnclosingClasses(TestContextAnnotationUtils::searchEnclosingClass).from(test).get(OVERRIDE);
        return override.isPresent() && !override.getBoolean("enabled") ? new Customizer() : null;
    }

    /** Is a record, because tests share a context only if their customizers are equal. */
    private record Customizer() implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
            if (context.getBeanFactory() instanceof BeanDefinitionRegistry registry) {
                registry.registerBeanDefinition(Importer.class.getName(), new RootBeanDefinition(Importer.class));
            }
        }
    }

    /** As an auto-configuration, it comes after the beans of the test. */
    @ImportAutoConfiguration(SliceConfiguration.class)
    static final class Importer {}
}
