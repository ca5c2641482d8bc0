/** A web application whose instances share logins, a lock and a scheduled task. */
@NullMarked
package io.tenure.shop;

import org.jspecify.annotations.NullMarked;
