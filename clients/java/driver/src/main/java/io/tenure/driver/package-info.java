/** The driver for the scenarios that all libraries share. clients/scenarios/README.md has the protocol. */
@NullMarked
package io.tenure.driver;

import org.jspecify.annotations.NullMarked;
