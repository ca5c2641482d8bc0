// Tells the agent on this machine about leases that it may end as soon as this process has exited. The agent is then their witness.
// clients/spec/README.md has the protocol.

package tenure

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	// witnessedMax limits the leases of a process, because each takes a file descriptor.
	witnessedMax = 256
	// The agent may start later than this process, or restart.
	witnessReconnectPause = 2 * time.Second
)

var (
	witnessedSlots                             = make(chan struct{}, witnessedMax)
	loggedOldCluster, loggedLimit, loggedOwner sync.Once
)

// WithReleaseOnExit declares that the work under this client's locks and leaderships ends with the process, or is fenced. If the process
// exits or is killed, the agent on its machine ends its sessions at once, so others need not wait for the TTL.
//
// Do not use it if work can outlive the process, such as a child process, or a write that a database may still commit. Without an agent,
// the TTL applies. So it does for other leases without a resource, and for locks that [Client.Close] has left to expire.
func WithReleaseOnExit() Option { return func(c *Client) { c.releasesOnExit = true } }

// witnessRequest asks the witness to end one lease.
type witnessRequest struct {
	token string
	// If address is set, this HOST:PORT must refuse connections too.
	address string
}

// newWitnessRequest returns nil if there can be no witness.
func newWitnessRequest(address string) *witnessRequest {
	if len(witnessSockets()) == 0 {
		return nil
	}
	return &witnessRequest{token: rand.Text(), address: address}
}

func (r *witnessRequest) hash() []byte {
	if r == nil {
		return nil
	}
	return new(sha256.Sum256([]byte(r.token)))[:]
}

func witnessSockets() []string {
	const socket = "tenure-agent/witness.sock"
	switch chosen, ofUser := os.Getenv("TENURE_AGENT_SOCKET"), os.Getenv("XDG_RUNTIME_DIR"); {
	case !hasWitnesses || chosen == "off":
		return nil
	case chosen != "":
		return []string{chosen}
	case ofUser != "":
		return []string{filepath.Join(ofUser, socket), filepath.Join("/run", socket)}
	}
	return []string{filepath.Join("/run", socket)}
}

// witnessed is the connection for one lease. It carries one line, and at most one more byte that cancels the request. So a cancellation
// always fits into the socket's buffer, even if the agent hangs.
type witnessed struct {
	client *Client
	line   string
	ctx    context.Context
	stop   context.CancelFunc

	mu   sync.Mutex
	conn net.Conn
}

// tellWitness has sent the request when it returns, if an agent runs. The result can be nil.
func (c *Client) tellWitness(r *witnessRequest, granted *tenurepb.Lease) *witnessed {
	if r == nil {
		return nil
	} else if !granted.GetHasReleaseToken() {
		c.warnOfTTL(&loggedOldCluster, "the cluster is too old for release tokens")
		return nil
	}
	select {
	case witnessedSlots <- struct{}{}:
	default:
		c.warnOfTTL(&loggedLimit, fmt.Sprintf("the agent watches %d leases of this process already", witnessedMax))
		return nil
	}
	w := &witnessed{client: c, line: fmt.Sprintf("%016x %s %s\n", granted.GetId(), r.token, r.address)}
	w.ctx, w.stop = context.WithCancel(context.Background())
	go w.keepConnected(w.connect())
	return w
}

// warnOfTTL is silent on a machine without an agent.
func (c *Client) warnOfTTL(once *sync.Once, why string) {
	exists := func(path string) bool {
		_, err := os.Stat(path)
		return !errors.Is(err, fs.ErrNotExist)
	}
	if slices.ContainsFunc(witnessSockets(), exists) {
		once.Do(func() { c.log.Warn("leases outlast a crash by their TTL", "why", why) })
	}
}

// Once cancel has returned, the agent does not end the lease.
func (w *witnessed) cancel() {
	if w == nil {
		return
	}
	w.stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.conn != nil {
		// This fails only if the agent has closed the connection, and has forgotten the lease.
		_, _ = w.conn.Write([]byte{'\n'})
		_ = w.conn.Close()
	}
}

func (w *witnessed) keepConnected(conn net.Conn) {
	defer func() { <-witnessedSlots }()
	for ; ; conn = w.connect() {
		if conn != nil {
			// The agent sends nothing, so this returns when the connection is closed.
			_, _ = conn.Read(make([]byte, 1))
			_ = conn.Close()
		}
		if !sleep(w.ctx, witnessReconnectPause) {
			return
		}
	}
}

// connect uses the first socket that works.
func (w *witnessed) connect() net.Conn {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, path := range witnessSockets() {
		conn, err := new(net.Dialer).DialContext(w.ctx, "unix", path)
		if err != nil {
			continue
		}
		if !isOwnOrRoot(conn.(*net.UnixConn)) && canAnybodyReplace(path) {
			w.client.warnOfTTL(&loggedOwner, path+" belongs to another user, and all users can write to a directory above it")
		} else if _, err := conn.Write([]byte(w.line)); err == nil {
			w.conn = conn
			return conn
		}
		_ = conn.Close()
	}
	return nil
}

// canAnybodyReplace matters because a false agent could end the lease at any time.
func canAnybodyReplace(socket string) bool {
	path, err := filepath.Abs(socket)
	for err == nil && path != "/" {
		path = filepath.Dir(path)
		var info fs.FileInfo
		if info, err = os.Stat(path); err == nil && info.Mode()&0o002 != 0 {
			return true
		}
	}
	return err != nil
}
