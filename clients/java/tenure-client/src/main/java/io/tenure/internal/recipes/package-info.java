/** What services and configuration sets share. */
@NullMarked
package io.tenure.internal.recipes;

import org.jspecify.annotations.NullMarked;
