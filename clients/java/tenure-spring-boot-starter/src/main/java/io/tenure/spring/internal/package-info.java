/** Code that the parts of the starter share. It is not part of the API. */
@NullMarked
package io.tenure.spring.internal;

import org.jspecify.annotations.NullMarked;
