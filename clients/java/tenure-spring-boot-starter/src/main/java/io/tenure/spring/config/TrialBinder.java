package io.tenure.spring.config;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import org.springframework.beans.factory.annotation.BeanFactoryAnnotationUtils;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.ConfigurationPropertiesBean;
import org.springframework.boot.context.properties.ConfigurationPropertiesBinding;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.PropertySourcesPlaceholdersResolver;
import org.springframework.boot.context.properties.bind.handler.IgnoreErrorsBindHandler;
import org.springframework.boot.context.properties.bind.handler.IgnoreTopLevelConverterNotFoundBindHandler;
import org.springframework.boot.context.properties.bind.handler.NoUnboundElementsBindHandler;
import org.springframework.boot.context.properties.bind.validation.ValidationBindHandler;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.context.properties.source.UnboundElementsSourceFilter;
import org.springframework.boot.convert.ApplicationConversionService;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.convert.converter.Converter;
import org.springframework.core.convert.converter.GenericConverter;
import org.springframework.core.env.Environment;
import org.springframework.format.Formatter;
import org.springframework.util.ClassUtils;
import org.springframework.validation.SmartValidator;
import org.springframework.validation.Validator;
import org.springframework.validation.annotation.Validated;

/** Binds and validates new instances of {@code @ConfigurationProperties} classes. Boot's own binder would change the beans in use. */
final class TrialBinder {
    private final ConfigurableApplicationContext context;
    private final ApplicationConversionService conversions = new ApplicationConversionService();

    TrialBinder(ConfigurableApplicationContext context) {
        this.context = context;
        addConverters(Converter.class, conversions::addConverter);
        addConverters(GenericConverter.class, conversions::addConverter);
        addConverters(Formatter.class, conversions::addFormatter);
    }

    private <T> void addConverters(Class<T> type, Consumer<T> registry) {
        // Lambdas do not show which types they convert, so the service would refuse them.
        BeanFactoryAnnotationUtils.qualifiedBeansOfType(context.getBeanFactory(), type, ConfigurationPropertiesBinding.VALUE).values()
                .stream().filter(converter -> !converter.getClass().isSynthetic()).forEach(registry);
    }

    static ConfigurationPropertyName prefixOf(ConfigurationPropertiesBean bean) {
        return ConfigurationPropertyName.of(bean.getAnnotation().prefix());
    }

    Object bind(ConfigurationPropertiesBean bean, Environment environment) {
        Bindable<?> original = bean.asBindTarget();
        Class<?> type = ClassUtils.getUserClass(original.getType().toClass());
        Bindable<?> target = Bindable.of(type).withBindMethod(original.getBindMethod());
        Binder binder = new Binder(ConfigurationPropertySources.get(environment), new PropertySourcesPlaceholdersResolver(environment),
                conversions, context.getBeanFactory()::copyRegisteredEditorsTo);
        List<Validator> validators = new ArrayList<>();
        if (bean.getInstance() instanceof Validator self) {
            validators.add(self);
        }
        if (context.containsBean(EnableConfigurationProperties.VALIDATOR_BEAN_NAME)) {
            validators.add(context.getBean(EnableConfigurationProperties.VALIDATOR_BEAN_NAME, Validator.class));
        }
        if (original.getAnnotation(Validated.class) != null) {
            context.getBeanProvider(SmartValidator.class).ifUnique(validators::add);
        }
        return binder.bindOrCreate(prefixOf(bean), target, handler(bean.getAnnotation(), type, validators));
    }

    private static BindHandler handler(ConfigurationProperties annotation, Class<?> type, List<Validator> validators) {
        BindHandler handler = new IgnoreTopLevelConverterNotFoundBindHandler();
        if (annotation.ignoreInvalidFields()) {
            handler = new IgnoreErrorsBindHandler(handler);
        }
        if (!annotation.ignoreUnknownFields()) {
            handler = new NoUnboundElementsBindHandler(handler, new UnboundElementsSourceFilter());
        }
        // Nested objects are validated only if their field has @Valid.
        return new ValidationBindHandler(handler, validators.stream().filter(validator -> validator.supports(type))
                .map(validator -> Validator.forInstanceOf(type, validator::validate)).toArray(Validator[]::new));
    }
}
