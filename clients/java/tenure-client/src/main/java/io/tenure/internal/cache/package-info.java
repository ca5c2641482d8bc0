/** Mirrors of prefixes, computed values, maps and codecs. */
@NullMarked
package io.tenure.internal.cache;

import org.jspecify.annotations.NullMarked;
