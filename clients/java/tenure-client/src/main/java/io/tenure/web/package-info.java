/** Web sessions, which programs in other languages and Tenure's agent can read too. Start with {@link io.tenure.web.WebSessions}. */
@NullMarked
package io.tenure.web;

import org.jspecify.annotations.NullMarked;
