/** Locks, elections and leases on resources, and the handles that the program gets for them. */
@NullMarked
package io.tenure.internal.locks;

import org.jspecify.annotations.NullMarked;
