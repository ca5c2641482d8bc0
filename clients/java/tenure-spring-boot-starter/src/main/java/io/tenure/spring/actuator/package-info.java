/** The health indicator and the metrics of the client. */
@NullMarked
package io.tenure.spring.actuator;

import org.jspecify.annotations.NullMarked;
