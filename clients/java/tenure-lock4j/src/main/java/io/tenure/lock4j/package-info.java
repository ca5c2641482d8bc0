/** Runs the locks of lock4j on Tenure. */
@NullMarked
package io.tenure.lock4j;

import org.jspecify.annotations.NullMarked;
