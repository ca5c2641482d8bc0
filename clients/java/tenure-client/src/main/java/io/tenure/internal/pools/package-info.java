/** The workers of pools, and the followers of their holders. clients/spec/formats.md has the keys and the rules. */
@NullMarked
package io.tenure.internal.pools;

import org.jspecify.annotations.NullMarked;
