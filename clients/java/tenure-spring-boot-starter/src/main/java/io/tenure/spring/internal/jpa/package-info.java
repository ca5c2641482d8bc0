/** Reloads the JPA entities that a thread had loaded before it acquired a lock. It needs Hibernate, and is not part of the API. */
@NullMarked
package io.tenure.spring.internal.jpa;

import org.jspecify.annotations.NullMarked;
