/** The rules for the data and tokens of web sessions. The public classes and the store both use them, so this package imports neither. */
@NullMarked
package io.tenure.internal.webdata;

import org.jspecify.annotations.NullMarked;
