/** Registers, checks and follows the instances of services. */
@NullMarked
package io.tenure.internal.services;

import org.jspecify.annotations.NullMarked;
