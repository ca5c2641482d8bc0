/** The starter for Spring Boot: the client as a bean, its properties, and {@link io.tenure.spring.TenureLock}. */
@NullMarked
package io.tenure.spring;

import org.jspecify.annotations.NullMarked;
