/** Converts the keys and values of Spring's caches. Nothing in this package is public API. */
@NullMarked
package io.tenure.spring.cache.encoding;

import org.jspecify.annotations.NullMarked;
