// Tests of large messages on a link that takes seconds to carry them.

package tenure_test

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

// slowLink returns an endpoint whose connections carry 100 kB/s, and adds their bytes to carried.
func (c *cluster) slowLink(carried *atomic.Int64) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(c)
	c.Cleanup(func() { listener.Close() })
	forward := func(from io.Reader, to io.WriteCloser) {
		defer to.Close()
		buffer := make([]byte, 10_000)
		for n, err := from.Read(buffer); err == nil; n, err = from.Read(buffer) {
			carried.Add(int64(n))
			to.Write(buffer[:n])
			time.Sleep(time.Duration(n) * 10 * time.Microsecond)
		}
	}
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			if far, err := net.Dial("tcp", strings.TrimPrefix(c.endpoints[0], "http://")); err == nil {
				go forward(near, far)
				go forward(far, near)
			}
		}
	}()
	return listener.Addr().String()
}

func TestLargeMessagesCrossASlowLinkOnce(t *testing.T) {
	c, admin, ctx := start(t, 1)
	value := strings.Repeat("x", 1_000_000)
	revision := must(admin.Etcd().Put(ctx, "big", value))(t).Header.Revision
	var results []func() (int64, error)
	run := func(timeout time.Duration, use func(*tenure.Client) error) {
		var carried atomic.Int64
		client := c.connect(clientv3.Config{Endpoints: []string{c.slowLink(&carried)}}, tenure.WithRequestTimeout(timeout))
		results = append(results, background(t, func() (int64, error) {
			err := use(client)
			return carried.Load(), err
		}))
	}
	// The response takes twice as long as the timeout.
	run(5*time.Second, func(client *tenure.Client) error { return errOf(client.Get(ctx, "big")) })
	run(testTimeout, func(client *tenure.Client) error { return errOf(client.PutWithTTL(ctx, "a", value, time.Minute)) })
	run(testTimeout, func(client *tenure.Client) error {
		return errOf(client.Txn(ctx).Then(clientv3.OpPut("b", value)).Commit())
	})
	run(testTimeout, func(client *tenure.Client) (err error) {
		for _, err = range client.WatchPrefix(ctx, "big", revision-1) {
			break
		}
		return err
	})
	for i, result := range results {
		if carried := must(result())(t); carried > 1_500_000 {
			t.Errorf("link %d has carried %d bytes", i, carried)
		}
	}
}
