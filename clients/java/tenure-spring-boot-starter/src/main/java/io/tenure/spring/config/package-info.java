/** Configuration sets as Spring's properties, with {@code spring.config.import=tenure:SET}. */
@NullMarked
package io.tenure.spring.config;

import org.jspecify.annotations.NullMarked;
