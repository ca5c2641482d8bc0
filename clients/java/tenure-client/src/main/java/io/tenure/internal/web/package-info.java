/** Web sessions in the format of docs/reference/formats.md. */
@NullMarked
package io.tenure.internal.web;

import org.jspecify.annotations.NullMarked;
