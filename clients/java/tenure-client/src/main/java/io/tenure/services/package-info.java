/** Service discovery with health checks. Start with {@link io.tenure.services.Services}. */
@NullMarked
package io.tenure.services;

import org.jspecify.annotations.NullMarked;
