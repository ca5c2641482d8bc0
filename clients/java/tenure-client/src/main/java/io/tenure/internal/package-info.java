/**
 * The implementation. Nothing in or below this package is public API.
 *
 * <p>Each package imports only those before it: {@code runtime}, {@code net}, {@code keys}, {@code leases}, {@code locks}, the recipes. All
 * state belongs to the thread of the {@link io.tenure.internal.runtime.Loop}, unless a class says otherwise. Times are nanoseconds.
 */
@NullMarked
package io.tenure.internal;

import org.jspecify.annotations.NullMarked;
