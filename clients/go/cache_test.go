// Tests of strict caches and computed values, and of caches under faults.

package tenure_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

func (c *cluster) cached(cache *tenure.Cache, key string) string {
	c.Helper()
	return string(must(cache.Get(c.ctx, key))(c).GetValue())
}

func (c *cluster) untilReleased(client *tenure.Client, id int64) {
	c.until("the lease is released", func() bool {
		ended := must(client.List(c.ctx, &tenurepb.ListRequest{Ids: []int64{id}, Ended: true}))(c)
		return len(ended) == 1 && ended[0].End.Released
	})
}

func (c *cluster) leasesOf(client *tenure.Client, holder string) []*tenurepb.Lease {
	return must(client.List(c.ctx, &tenurepb.ListRequest{Holder: holder}))(c)
}

// isFromMemory reads with a context that lets no request through.
func isFromMemory(cache *tenure.Cache, key string) bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return errOf(cache.Get(ctx, key)) == nil
}

func TestAStrictCacheIsNeverBehind(t *testing.T) {
	c, writer, ctx := start(t, 1)
	// An ordinary cache would be behind by this delay.
	p := c.proxy(0)
	p.delay.Store(int64(5 * time.Millisecond))
	client := c.connect(clientv3.Config{Endpoints: []string{p.address}})
	options := tenure.StrictOptions{Holder: "reader", TTL: 4 * time.Second}
	equal(t, strings.Contains(errOf(client.NewStrictCache(ctx, "f/", options)).Error(), "does not allow strict caches"), true)
	fails(t, errOf(client.NewStrictCache(ctx, "", options)), tenure.ErrInvalid)
	fails(t, errOf(client.NewStrictCache(ctx, "f/", tenure.StrictOptions{TTL: time.Minute})), tenure.ErrInvalid)
	ok(t, client.AllowCaches(ctx, "f/"))
	cache := must(client.NewStrictCache(ctx, "f/", options))(t)
	// Without confirmations, these writes would take longer than the test may.
	check := func() {
		c.until("reads come from memory", func() bool { return isFromMemory(cache, "f/k") })
		for i := range 20 {
			must(writer.Etcd().Put(ctx, "f/k", strconv.Itoa(i)))(t)
			equal(t, c.cached(cache, "f/k"), strconv.Itoa(i))
		}
	}
	check()
	c.run("put", "f/k", "rust")
	equal(t, c.cached(cache, "f/k"), "rust")

	ok(t, client.DisallowCaches(ctx, "f/"))
	c.until("the lease is lost", func() bool { return !isFromMemory(cache, "f/k") })
	must(writer.Put(ctx, "f/other", ""))(t)
	equal(t, len(must(cache.List(ctx, "f/"))(t)), 2)
	c.run("cache", "allow", "f/")
	check()

	id := c.leasesOf(writer, "reader")[0].Id
	cache.Close()
	fails(t, errOf(cache.Get(ctx, "f/k")), tenure.ErrClosed)
	c.untilReleased(writer, id)
}

func TestAStrictCacheThatClosesDuringAGrantReleasesThatLease(t *testing.T) {
	c, writer, ctx := start(t, 1)
	ok(t, writer.AllowCaches(ctx, "f/"))
	var opened atomic.Pointer[tenure.Cache]
	late := make(chan int64, 1)
	closeBeforeAnswer := grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
			err := call(ctx, method, request, reply, conn, o...)
			if grant, isGrant := request.(*tenurepb.GrantRequest); isGrant && err == nil {
				if cache := opened.Swap(nil); cache != nil {
					cache.Close()
					late <- grant.Leases[0].Id
					return ctx.Err()
				}
			}
			return err
		})
	client := c.connect(clientv3.Config{DialOptions: []grpc.DialOption{closeBeforeAnswer}})
	opened.Store(must(client.NewStrictCache(ctx, "f/", tenure.StrictOptions{Holder: "reader", TTL: 4 * time.Second}))(t))
	must(writer.Etcd().Revoke(ctx, clientv3.LeaseID(c.leasesOf(writer, "reader")[0].Id)))(t)
	c.untilReleased(writer, receive(t, late))
}

func TestCachesSurviveASilentConnectionAndACompaction(t *testing.T) {
	c, writer, ctx := start(t, 1)
	p := c.proxy(0)
	client := c.connect(clientv3.Config{Endpoints: []string{p.address}})
	ok(t, writer.AllowCaches(ctx, "f/"))
	strict := must(client.NewStrictCache(ctx, "f/", tenure.StrictOptions{TTL: time.Second}))(t)
	lazy := must(client.NewCache(ctx, "f/", time.Hour))(t)
	p.block()
	must(writer.Etcd().Put(ctx, "f/k", "new"))(t)
	equal(t, isFromMemory(strict, "f/k"), false)
	must(writer.Etcd().Put(ctx, "elsewhere", ""))(t)
	must(writer.Etcd().Compact(ctx, must(writer.Etcd().Put(ctx, "elsewhere", ""))(t).Header.Revision))(t)
	p.open()
	equal(t, c.cached(strict, "f/k"), "new")
	c.until("both have a new copy", func() bool { return c.cached(lazy, "f/k") == "new" && isFromMemory(strict, "f/k") })
	equal(t, c.cached(strict, "f/k"), "new")
}

func TestCachesLeaveAHungMember(t *testing.T) {
	c, client, ctx := start(t, 3)
	ok(t, client.AllowCaches(ctx, "f/"))
	strict, lazy := must(client.NewStrictCache(ctx, "f/", tenure.StrictOptions{}))(t), must(client.NewCache(ctx, "f/", time.Hour))(t)
	current := must(client.Get(ctx, "f/k"))(t).Header.MemberId
	for i, endpoint := range c.endpoints {
		if must(client.Etcd().Status(ctx, endpoint))(t).Header.MemberId == current {
			c.hang(i)
		}
	}
	c.until("a write succeeds", func() bool {
		must(client.Get(ctx, "f/k"))(t)
		return errOf(client.Txn(ctx).Then(clientv3.OpPut("f/k", "new")).Commit()) == nil
	})
	equal(t, c.cached(strict, "f/k"), "new")
	c.until("both answer from memory", func() bool { return c.cached(lazy, "f/k") == "new" && isFromMemory(strict, "f/k") })
}

func TestAStrictCacheReadsFromAFullStore(t *testing.T) {
	c, client, ctx := start(t, 1, "--quota-backend-bytes", "1048576")
	ok(t, client.AllowCaches(ctx, "f/"))
	must(client.Etcd().Put(ctx, "f/k", "v"))(t)
	c.fillStore(client)
	equal(t, c.cached(must(client.NewStrictCache(ctx, "f/", tenure.StrictOptions{}))(t), "f/k"), "v")
}

func TestOneCallerFillsAKey(t *testing.T) {
	c, client, ctx := start(t, 1)
	caches := []*tenure.Cache{must(client.NewCache(ctx, "p/", 0))(t), must(c.connect(clientv3.Config{}).NewCache(ctx, "p/", time.Hour))(t)}
	var calls atomic.Int32
	proceed := make(chan struct{})
	var results []func() ([]byte, error)
	for i := range 8 {
		results = append(results, background(t, func() ([]byte, error) {
			return caches[i%2].GetOrFill(ctx, "p/k", time.Hour, func(context.Context) ([]byte, error) {
				calls.Add(1)
				<-proceed
				return []byte("page"), nil
			})
		}))
	}
	c.untilKeys(client, "p/", 1)
	equal(t, must(caches[0].Get(ctx, "p/k"))(t), nil)
	equal(t, len(must(caches[0].List(ctx, "p/"))(t)), 0)
	close(proceed)
	for _, result := range results {
		equal(t, string(must(result())(t)), "page")
	}
	equal(t, calls.Load(), 1)
	c.until("only the lease of the value is left", func() bool { return len(c.leasesOf(client, "cache")) == 1 })
	equal(t, c.leasesOf(client, "cache")[0].TtlMs, 3_600_000)
}

func TestAFillThatFailsOrIsOutdatedStoresNothing(t *testing.T) {
	c, client, ctx := start(t, 1)
	cache, broken := must(client.NewCache(ctx, "p/", time.Hour))(t), errors.New("broken")
	get := func(fill func() (string, error)) ([]byte, error) {
		return cache.GetOrFill(ctx, "p/k", time.Hour, func(context.Context) ([]byte, error) {
			value, err := fill()
			return []byte(value), err
		})
	}
	fails(t, errOf(cache.GetOrFill(ctx, "p/k", 0, nil)), tenure.ErrInvalid)
	nested := func(ctx context.Context) ([]byte, error) { return cache.GetOrFill(ctx, "p/k", time.Hour, nil) }
	fails(t, errOf(cache.GetOrFill(ctx, "p/k", time.Hour, nested)), tenure.ErrInvalid)
	fails(t, errOf(get(func() (string, error) { return "", broken })), broken)
	fails(t, errOf(get(func() (string, error) { return "\x00filling", nil })), tenure.ErrInvalid)
	func() {
		defer func() { equal(t, recover(), any(broken)) }()
		get(func() (string, error) { panic(broken) })
	}()
	c.untilKeys(client, "p/", 0)
	// This mark has no lease.
	must(client.Etcd().Put(ctx, "p/k", "\x00filling"))(t)
	equal(t, string(must(get(func() (string, error) { c.run("del", "p/k"); return "own", nil }))(t)), "own")
	c.untilKeys(client, "p/", 0)
	equal(t, string(must(get(func() (string, error) { c.run("put", "p/k", "newer"); return "own", nil }))(t)), "newer")
}

func TestACacheNoticesDataThatIsReplacedBeforeItsFirstWatch(t *testing.T) {
	identity := []string{"--initial-advertise-peer-urls", "http://127.0.0.1:1", "--initial-cluster", "n0=http://127.0.0.1:1"}
	c, old, ctx := start(t, 1, identity...)
	next, replacement, _ := start(struct{ testing.TB }{t}, 1, identity...)
	must(old.Etcd().Put(ctx, "c/k", "old"))(t)
	must(replacement.Etcd().Put(ctx, "c/k", "new"))(t)
	proxy := c.proxy(0)
	config := afterCall(func(request any, err error) error {
		if read, isRead := request.(*pb.RangeRequest); isRead && string(read.Key) == "c/" {
			proxy.leadTo(next.endpoints[0])
			c.members[0].Kill()
		}
		return err
	})
	config.Endpoints = []string{proxy.address}
	cache := must(c.connect(config).NewCache(ctx, "c/", time.Hour))(t)
	c.until("the cache has the new value", func() bool { return c.cached(cache, "c/k") == "new" })
}
