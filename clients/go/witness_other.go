//go:build !linux

// Only Linux tells an agent reliably that a process has exited.

package tenure

import "net"

const hasWitnesses = false

func isOwnOrRoot(*net.UnixConn) bool { return false }
