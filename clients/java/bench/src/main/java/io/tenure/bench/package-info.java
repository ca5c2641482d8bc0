/** Compares the locks of Tenure, Curator and Redisson. clients/java/bench.sh runs it, and describes the method. */
@NullMarked
package io.tenure.bench;

import org.jspecify.annotations.NullMarked;
