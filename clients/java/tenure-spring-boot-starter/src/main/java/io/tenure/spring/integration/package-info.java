/** Locks and leader election for Spring Integration. */
@NullMarked
package io.tenure.spring.integration;

import org.jspecify.annotations.NullMarked;
