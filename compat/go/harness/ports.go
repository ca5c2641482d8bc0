// Chooses free ports for the servers of tests.

package harness

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
)

var portCount atomic.Int64

// FreeAddress returns an address that nobody listens on, and that no other test gets. Port 0 would not do: until a server has
// started, the system may give that port to another test or to an outgoing connection. It uses only ports from 32768 on for that.
func FreeAddress() string {
	for {
		// Concurrent runs start at different numbers.
		address := fmt.Sprintf("127.0.0.1:%d", 10000+(int64(os.Getpid())*1000+portCount.Add(1))%22000)
		if listener, err := net.Listen("tcp", address); err == nil {
			listener.Close()
			return address
		}
	}
}
