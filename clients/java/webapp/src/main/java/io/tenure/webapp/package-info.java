/** The Spring application of the shared scenarios. */
@NullMarked
package io.tenure.webapp;

import org.jspecify.annotations.NullMarked;
