/** Grants, deadlines, renewals and revocations. */
@NullMarked
package io.tenure.internal.leases;

import org.jspecify.annotations.NullMarked;
