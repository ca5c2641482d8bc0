/** Code that the starter and the module for lock4j share. It does not depend on Spring. */
@NullMarked
package io.tenure.internal.spring;

import org.jspecify.annotations.NullMarked;
