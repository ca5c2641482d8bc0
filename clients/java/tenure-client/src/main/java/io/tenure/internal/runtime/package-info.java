/** Threads, time and futures. Nothing here knows the cluster. */
@NullMarked
package io.tenure.internal.runtime;

import org.jspecify.annotations.NullMarked;
