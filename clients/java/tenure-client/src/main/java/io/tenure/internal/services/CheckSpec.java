package io.tenure.internal.services;

import io.tenure.internal.runtime.Arguments;

/** The settings of a health check: what it runs, how often, and how many results in a row change the health. */
public abstract class CheckSpec {
    protected final Probe probe;
    protected final long pause;
    protected final long timeout;
    protected final int failCount;
    protected final int passCount;

    protected CheckSpec(Probe probe, long pause, long timeout, int failCount, int passCount) {
        Arguments.require(failCount > 0 && passCount > 0, "the number of results in a row must be at least 1");
        this.probe = probe;
        this.pause = pause;
        this.timeout = timeout;
        this.failCount = failCount;
        this.passCount = passCount;
    }
}
