/** Locks, elections, leases and keys on a Tenure cluster. Start with {@link io.tenure.Tenure}. */
@NullMarked
package io.tenure;

import org.jspecify.annotations.NullMarked;
