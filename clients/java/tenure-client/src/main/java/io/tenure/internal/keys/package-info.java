/** Reads, transactions and watches of keys. */
@NullMarked
package io.tenure.internal.keys;

import org.jspecify.annotations.NullMarked;
