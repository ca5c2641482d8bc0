// Tests of watches behind etcd's gRPC proxy, which chooses its own watch IDs and confirms watches in any order.

package tenure_test

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

func startBehindEtcdProxy(t *testing.T) (c *cluster, client *tenure.Client, revision int64) {
	if os.Getenv("ETCD_BIN") == "" {
		t.Skip("set ETCD_BIN, or run test.sh")
	}
	c, _, ctx := start(t, 1)
	address := freeAddress()
	proxy := exec.Command(os.Getenv("ETCD_BIN"), "grpc-proxy", "start",
		"--endpoints", c.endpoints[0], "--listen-addr", address, "--advertise-client-url", address)
	ok(t, proxy.Start())
	t.Cleanup(func() { proxy.Process.Kill(); proxy.Wait() })
	client = c.connect(clientv3.Config{Endpoints: []string{address}})
	return c, client, must(client.Get(ctx, "ready"))(t).Header.Revision
}

func TestAWatchWorksBehindEtcdProxy(t *testing.T) {
	c, client, revision := startBehindEtcdProxy(t)
	must(client.Etcd().Put(c.ctx, "a/1", ""))(t)
	for event, err := range client.WatchPrefix(c.ctx, "a/", revision) {
		equal(t, string(must(event, err)(t).Kv.Key), "a/1")
		break
	}
}

func TestEachWaitGetsItsOwnEventBehindEtcdProxy(t *testing.T) {
	c, client, revision := startBehindEtcdProxy(t)
	const count = 30
	woken := make(chan string, count)
	for i := range count {
		go func() {
			if key := fmt.Sprint(i); tenure.Changed(client, c.ctx, revision, []byte(key)) == nil {
				woken <- key
			}
		}()
	}
	for i := range count {
		must(client.Etcd().Put(c.ctx, fmt.Sprint(i), ""))(t)
		equal(t, receive(t, woken), fmt.Sprint(i))
	}
}
