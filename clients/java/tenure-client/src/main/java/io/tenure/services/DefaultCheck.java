package io.tenure.services;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.services.CheckSpec;
import io.tenure.internal.services.Probe;
import java.time.Duration;

/** Implements the methods of {@link Check}. The settings are in the base class, where the code that runs checks can read them. */
final class DefaultCheck extends CheckSpec implements Check {
    DefaultCheck(Probe probe) {
        this(probe, 10 * SECOND, 5 * SECOND, 3, 1);
    }

    private DefaultCheck(Probe probe, long pause, long timeout, int failCount, int passCount) {
        super(probe, pause, timeout, failCount, passCount);
    }

    @Override
    public Check every(Duration time) {
        return new DefaultCheck(probe, Arguments.positiveNanos("pause between checks", time), timeout, failCount, passCount);
    }

    @Override
    public Check timeout(Duration time) {
        return new DefaultCheck(probe, pause, Arguments.positiveNanos("timeout of a check", time), failCount, passCount);
    }

    @Override
    public Check failAfter(int count) {
        return new DefaultCheck(probe, pause, timeout, count, passCount);
    }

    @Override
    public Check passAfter(int count) {
        return new DefaultCheck(probe, pause, timeout, failCount, count);
    }
}
