/** Code that service discovery and configuration sets share. Both are recipes: features that the client builds from keys and leases. */
@NullMarked
package io.tenure.internal.recipes;

import org.jspecify.annotations.NullMarked;
