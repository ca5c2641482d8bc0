/** Configuration sets, which hold the settings of applications. Start with {@link io.tenure.config.ConfigSet}. */
@NullMarked
package io.tenure.config;

import org.jspecify.annotations.NullMarked;
