package io.tenure.spring.internal;

import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;

/**
 * A post-processor that also sees the beans on which ordinary post-processors depend. Its bean method must be static, and must declare this
 * type or a subtype, because Spring reads the priority from the declaration.
 */
public interface EarlyPostProcessor extends BeanPostProcessor, PriorityOrdered {
    @Override
    default int getOrder() {
        return HIGHEST_PRECEDENCE;
    }
}
