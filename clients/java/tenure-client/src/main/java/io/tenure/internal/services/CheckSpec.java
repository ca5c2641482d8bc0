package io.tenure.internal.services;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.internal.runtime.Arguments;
import io.tenure.services.Check;
import java.time.Duration;

/** A probe with its schedule. */
public final class CheckSpec implements Check {
    final Probe probe;
    final long pause;
    final long timeout;
    final int failCount;
    final int passCount;

    public CheckSpec(Probe probe) {
        this(probe, 10 * SECOND, 5 * SECOND, 3, 1);
    }

    private CheckSpec(Probe probe, long pause, long timeout, int failCount, int passCount) {
        Arguments.require(failCount > 0 && passCount > 0, "the number of results in a row must be at least 1");
        this.probe = probe;
        this.pause = pause;
        this.timeout = timeout;
        this.failCount = failCount;
        this.passCount = passCount;
    }

    @Override
    public Check every(Duration time) {
        return new CheckSpec(probe, Arguments.positiveNanos("pause between checks", time), timeout, failCount, passCount);
    }

    @Override
    public Check timeout(Duration time) {
        return new CheckSpec(probe, pause, Arguments.positiveNanos("timeout of a check", time), failCount, passCount);
    }

    @Override
    public Check failAfter(int count) {
        return new CheckSpec(probe, pause, timeout, count, passCount);
    }

    @Override
    public Check passAfter(int count) {
        return new CheckSpec(probe, pause, timeout, failCount, count);
    }
}
