/** Connections, logins and failover. Only this package uses gRPC. */
@NullMarked
package io.tenure.internal.net;

import org.jspecify.annotations.NullMarked;
