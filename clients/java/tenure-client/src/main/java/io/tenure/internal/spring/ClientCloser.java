package io.tenure.internal.spring;

import io.tenure.Tenure;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;

/**
 * Closes the client after the beans of the application. Schedulers and annotated methods use locks without depending on the client's bean,
 * so Spring could destroy that bean too early. It creates post-processors first, and destroys them last.
 */
public final class ClientCloser implements BeanFactoryPostProcessor, DisposableBean {
    private volatile @Nullable Tenure client;

    public Tenure closeLast(Tenure tenure) {
        client = tenure;
        return tenure;
    }

    @Override
    public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {}

    @Override
    public void destroy() {
        if (client != null) {
            client.close();
        }
    }
}
