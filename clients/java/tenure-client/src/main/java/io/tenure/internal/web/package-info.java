/** Web sessions in the format of clients/spec/formats.md. */
@NullMarked
package io.tenure.internal.web;

import org.jspecify.annotations.NullMarked;
