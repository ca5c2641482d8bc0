package io.tenure.support;

import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.InvalidArgumentException;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;

/** Checks that bad input gives a typed error that says what to do. */
public final class Refusals {
    private Refusals() {}

    public static void assertInvalid(ThrowingCallable call, String advice) {
        assertThatThrownBy(call).isInstanceOf(InvalidArgumentException.class).hasMessageContaining(advice);
    }
}
