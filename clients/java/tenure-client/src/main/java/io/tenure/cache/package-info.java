/** Local caches of keys, and maps whose entries expire. */
@NullMarked
package io.tenure.cache;

import org.jspecify.annotations.NullMarked;
