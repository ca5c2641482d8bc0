// What an idle client sends, and how it moves to its home.

package tenure_test

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

// metric returns the sum of a member's samples that start with this text.
func (c *cluster) metric(member int, name string) (sum float64) {
	response := must(http.Get(c.endpoints[member] + "/metrics"))(c)
	defer response.Body.Close()
	for line := range strings.Lines(string(must(io.ReadAll(response.Body))(c))) {
		if fields := strings.Fields(line); strings.HasPrefix(line, name) {
			sum += must(strconv.ParseFloat(fields[len(fields)-1], 64))(c)
		}
	}
	return sum
}

func TestWaitersAndCachesSendNothingWhileHeartbeatsArrive(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := func() *tenure.Session { return must(client.NewSession(ctx, tenure.WithTTL(time.Hour)))(t) }
	lock, waiter := must(session().Lock(ctx, "a"))(t), session()
	acquired := background(t, func() (*tenure.Lock, error) { return waiter.Lock(ctx, "a") })
	c.untilKeys(client, "a/", 2)
	must(client.NewCache(ctx, "k", time.Minute))(t)

	c.until("the client is silent for longer than any poll pauses", func() bool {
		before := c.metric(0, "grpc_server_msg_received_total")
		time.Sleep(6 * time.Second)
		return c.metric(0, "grpc_server_msg_received_total") == before
	})
	ok(t, lock.Unlock(ctx))
	must(acquired())(t)
}

func TestRegistrationsAndSetsMakeNoCallsWhileHeartbeatsArrive(t *testing.T) {
	c, client, ctx := start(t, 1)
	c.run("config", "set", "shop", "port", "1")
	c.register(client, tenure.Service{Name: "web", Address: "a", Port: 80})
	reader := must(client.FollowConfig(ctx, "shop", ""))(t)

	c.until("the client makes no call for longer than any poll pauses", func() bool {
		before := c.metric(0, "grpc_server_started_total")
		time.Sleep(6 * time.Second)
		return c.metric(0, "grpc_server_started_total") == before
	})
	c.until("heartbeats confirm the set", func() bool { return reader.Age() < 5*time.Second })
	c.run("config", "set", "shop", "port", "2")
	c.untilItem(reader, "port", "2")
}

func TestAClientTakesItsWatchesHomeButNotToAnotherCluster(t *testing.T) {
	c, _, ctx := start(t, 3)
	other, _, _ := start(struct{ testing.TB }{t}, 1)
	client := c.connect(clientv3.Config{Endpoints: []string{c.endpoints[0], c.endpoints[1]}})
	lock, waiter := must(c.session(client).Lock(ctx, "a"))(t), c.session(client)
	acquired := background(t, func() (*tenure.Lock, error) { return waiter.Lock(ctx, "a") })
	c.untilKeys(client, "a/", 2)

	const watchers = "etcd_debugging_mvcc_watcher_total "
	for _, home := range []int{1, 0} {
		c.until("the watches have moved", func() bool {
			tenure.MoveTo(client, c.endpoints[home])
			return c.metric(home, watchers) > 0 && c.metric(1-home, watchers) == 0
		})
	}
	client.Etcd().SetEndpoints(c.endpoints[0], other.endpoints[0])
	tenure.MoveTo(client, other.endpoints[0])
	equal(t, c.keyCount(client, "a/"), 2)
	ok(t, lock.Unlock(ctx))
	must(acquired())(t)
}
