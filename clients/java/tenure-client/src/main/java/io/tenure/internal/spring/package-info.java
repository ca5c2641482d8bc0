/** Code that the starter and the module for lock4j share. It is compiled with Spring 5.3, and only these modules load it. */
@NullMarked
package io.tenure.internal.spring;

import org.jspecify.annotations.NullMarked;
