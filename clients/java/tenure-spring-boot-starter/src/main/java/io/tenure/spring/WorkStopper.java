package io.tenure.spring;

import io.tenure.Tenure;
import io.tenure.internal.runtime.StopsWork;
import java.util.List;
import java.util.Objects;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.scheduling.concurrent.ExecutorConfigurationSupport;

/** Stops annotated methods and leader loops when the application closes, and waits for them before Spring destroys any bean. */
final class WorkStopper implements SmartLifecycle, ApplicationListener<ContextClosedEvent> {
    /** After web servers and executors, which wait for their own work, and before connection factories, which have phase 0 or less. */
    private static final int PHASE = 1;

    private final ConfigurableApplicationContext context;
    private volatile boolean isClosing;

    WorkStopper(ConfigurableApplicationContext context) {
        this.context = context;
    }

    @Override
    public void onApplicationEvent(ContextClosedEvent event) {
        if (event.getApplicationContext().equals(context)) {
            isClosing = true;
        }
    }

    @Override
    public int getPhase() {
        return PHASE;
    }

    /** Spring stops only running beans. It also stops beans for a pause, after which the work must continue. */
    @Override
    public boolean isRunning() {
        return isClosing;
    }

    @Override
    public void start() {}

    @Override
    public void stop() {
        List<String> prefixes = existingBeans(ExecutorConfigurationSupport.class).filter(WorkStopper::letsTasksFinish)
                .map(ExecutorConfigurationSupport::getThreadNamePrefix).collect(Collectors.toList());
        Predicate<Thread> mayFinish = thread -> prefixes.stream().anyMatch(thread.getName()::startsWith);
        existingBeans(Tenure.class).filter(StopsWork.class::isInstance).forEach(tenure -> ((StopsWork) tenure).stopWork(mayFinish));
    }

    private <T> Stream<T> existingBeans(Class<T> type) {
        return Stream.of(context.getBeanNamesForType(type, false, false)).map(context.getBeanFactory()::getSingleton)
                .filter(type::isInstance).map(type::cast);
    }

    /** The setting has no getter. */
    private static boolean letsTasksFinish(ExecutorConfigurationSupport executor) {
        return Objects.equals(new DirectFieldAccessor(executor).getPropertyValue("waitForTasksToCompleteOnShutdown"), true);
    }
}
