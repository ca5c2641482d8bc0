/** A real server for the tests of programs. */
@NullMarked
package io.tenure.testing;

import org.jspecify.annotations.NullMarked;
