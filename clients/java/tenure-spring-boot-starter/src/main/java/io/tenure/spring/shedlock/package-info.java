/** Locks for the scheduled tasks of ShedLock. */
@NullMarked
package io.tenure.spring.shedlock;

import org.jspecify.annotations.NullMarked;
