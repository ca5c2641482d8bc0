package io.tenure.spring.config;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.context.config.ConfigDataEnvironmentPostProcessor;
import org.springframework.core.Ordered;
import org.springframework.core.env.ConfigurableEnvironment;

/**
 * Has the {@link ImportListener} add the sets right after Boot has loaded all files, so that later post-processors see their items. Spring
 * Cloud also runs it at each refresh. Boot 4 has moved the interface, so each version has its own subclass.
 */
abstract class ImportProcessor implements Ordered {
    @Override
    public int getOrder() {
        return ConfigDataEnvironmentPostProcessor.ORDER + 1;
    }

    static void process(ConfigurableEnvironment environment, SpringApplication application) {
        for (Object listener : application.getListeners()) {
            if (listener instanceof ImportListener imports) {
                imports.replaceMarkers(environment, application);
            }
        }
    }

    static final class Boot3 extends ImportProcessor implements org.springframework.boot.env.EnvironmentPostProcessor {
        @Override
        public void postProcessEnvironment(ConfigurableEnvironment environment, SpringApplication application) {
            process(environment, application);
        }
    }

    static final class Boot4 extends ImportProcessor implements org.springframework.boot.EnvironmentPostProcessor {
        @Override
        public void postProcessEnvironment(ConfigurableEnvironment environment, SpringApplication application) {
            process(environment, application);
        }
    }
}
