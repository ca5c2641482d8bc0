/** Spring's caches on Tenure's strict caches. An application gets them by setting {@code tenure.cache.namespace}. */
@NullMarked
package io.tenure.spring.cache;

import org.jspecify.annotations.NullMarked;
