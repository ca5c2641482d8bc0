package io.tenure.spring.config;

import java.util.Collections;
import java.util.Set;
import java.util.TreeSet;
import org.springframework.context.ApplicationEvent;

/** An imported configuration set has changed. The environment has the new values, and Spring Cloud has refreshed its beans. */
public final class TenureConfigChangedEvent extends ApplicationEvent {
    private static final long serialVersionUID = 1L;

    private final String set;
    private final TreeSet<String> keys;

    /** The source is the context of the application. */
    public TenureConfigChangedEvent(Object source, String set, Set<String> keys) {
        super(source);
        this.set = set;
        this.keys = new TreeSet<>(keys);
    }

    /** Returns the name of the set. */
    public String getSet() {
        return set;
    }

    /** Returns the properties that were added, changed or removed, as the set spells them. */
    public Set<String> getKeys() {
        return Collections.unmodifiableSet(keys);
    }
}
