/** Spring Session on Tenure's web sessions. A servlet application gets it by adding {@code spring-session-core}. */
@NullMarked
package io.tenure.spring.session;

import org.jspecify.annotations.NullMarked;
