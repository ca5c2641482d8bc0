package io.tenure.internal.spring;

import io.tenure.Tenure;
import io.tenure.internal.runtime.StopsWork;
import java.util.stream.Stream;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.event.ContextClosedEvent;

/** When the application closes, stops leader loops, and waits for them and for annotated methods before Spring destroys any bean. */
public final class WorkStopper implements SmartLifecycle, ApplicationListener<ContextClosedEvent> {
    /** After web servers and executors, which wait for their own work, and before connection factories, which have phase 0 or less. */
    private static final int PHASE = 1;

    private final ConfigurableApplicationContext context;
    private volatile boolean isClosing;

    public WorkStopper(ConfigurableApplicationContext context) {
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
        Stream.of(context.getBeanNamesForType(Tenure.class, false, false)).map(context.getBeanFactory()::getSingleton)
                .filter(StopsWork.class::isInstance).map(StopsWork.class::cast).forEach(StopsWork::stopWork);
    }
}
