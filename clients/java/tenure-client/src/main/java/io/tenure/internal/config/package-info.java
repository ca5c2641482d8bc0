/** Reads, follows and publishes configuration sets. */
@NullMarked
package io.tenure.internal.config;

import org.jspecify.annotations.NullMarked;
