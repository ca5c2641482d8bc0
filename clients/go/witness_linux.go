// Checks who listens on the socket of a witness.

package tenure

import (
	"net"
	"os"

	"golang.org/x/sys/unix"
)

const hasWitnesses = true

func isOwnOrRoot(conn *net.UnixConn) (is bool) {
	raw, err := conn.SyscallConn()
	return err == nil && raw.Control(func(fd uintptr) {
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		is = err == nil && (peer.Uid == 0 || int(peer.Uid) == os.Geteuid())
	}) == nil && is
}
