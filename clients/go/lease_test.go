// Tests of leases, caches and the resolver.

package tenure_test

import (
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/serviceconfig"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

func TestTreesOutliveTheirTTLAndEndTogether(t *testing.T) {
	const ttl = 6 * time.Second
	c, client, ctx := start(t, 1)
	other := c.connect(clientv3.Config{})
	root := must(client.Grant(ctx, tenure.Spec{TTL: ttl}))(t)
	children := must(client.GrantBatch(ctx, slices.Repeat([]tenure.Spec{{Parent: root.ID()}, {Parent: root.ID(), TTL: ttl}}, 200)))(t)
	foreign := must(other.Grant(ctx, tenure.Spec{Parent: root.ID(), TTL: ttl}))(t)
	fails(t, errOf(other.Grant(ctx, tenure.Spec{Parent: root.ID()})), tenure.ErrInvalid)
	// This lease ends after the others would have expired.
	timer := must(client.Grant(ctx, tenure.Spec{TTL: ttl, Lifetime: ttl + time.Second}))(t)
	receive(t, timer.Context().Done())
	c.until("the lifetime is over", func() bool { return must(timer.End(ctx))(t).GetCause() == tenurepb.End_LIFETIME_OVER })
	for _, lease := range append(children, root, foreign) {
		ok(t, lease.Err())
	}
	equal(t, len(must(client.List(ctx, &tenurepb.ListRequest{Parent: int64(root.ID()), Limit: 150}))(t)) > 400, true)

	ok(t, other.Revoke(ctx, "moved", root.ID()))
	c.lost(root.Context(), tenure.LeaseEnded)
	c.lost(children[0].Context(), tenure.ParentLost)
	c.lost(foreign.Context(), tenure.LeaseEnded)
	equal(t, must(root.End(ctx))(t).GetReason(), "moved")
	fails(t, errOf(client.Grant(ctx, tenure.Spec{Parent: root.ID(), TTL: ttl})), tenure.ErrLost)
}

func TestResourcesHaveOneHolder(t *testing.T) {
	c, client, ctx := start(t, 1)
	spec := tenure.Spec{TTL: time.Minute, Resource: "r", Holder: "first"}
	first := must(client.Grant(ctx, spec))(t)
	must(first.Txn(ctx).Then(clientv3.OpPut("k", "1")).Commit())(t)
	fails(t, errOf(c.session(client).TryLock(ctx, "r")), tenure.ErrLocked)
	batch, err := client.GrantBatch(ctx, []tenure.Spec{spec, {TTL: time.Minute, Resource: "free"}})
	locked, _ := errors.AsType[*tenure.LockedError](err)
	equal(t, *locked, tenure.LockedError{Name: "r", Holder: "first"})
	equal(t, batch[0] == nil && batch[1].Token() > 0, true)

	waiter := background(t, func() (*tenure.Lease, error) { return client.Grant(ctx, spec) })
	c.untilKeys(client, "r/", 2)
	ok(t, first.Revoke(ctx, ""))
	second := must(waiter())(t)
	equal(t, second.Token() > first.Token(), true)
	must(client.Etcd().Delete(ctx, "r/", clientv3.WithPrefix()))(t)
	c.lost(second.Context(), tenure.ClaimDeleted)
}

func TestOnlyAHeldResourceIsReportedAsLocked(t *testing.T) {
	_, client, ctx := start(t, 1)
	spec := tenure.Spec{TTL: time.Minute, Resource: "r", OnlyIfFree: true}
	must(client.Grant(ctx, spec))(t)
	fails(t, errOf(client.Grant(ctx, spec)), tenure.ErrLocked)

	spec.Resource = "free"
	for range 65 {
		spec.Parent = must(client.Grant(ctx, tenure.Spec{TTL: time.Minute, Parent: spec.Parent}))(t).ID()
	}
	tooDeep := errOf(client.Grant(ctx, spec))
	equal(t, tooDeep != nil && !errors.Is(tooDeep, tenure.ErrLocked), true)
}

func TestCachesAreNeverTooOld(t *testing.T) {
	c, client, ctx := start(t, 1)
	must(client.Etcd().Put(ctx, "c/1", "one"))(t)
	strict, lazy := must(client.NewCache(ctx, "c/", 0))(t), must(client.NewCache(ctx, "c/", time.Hour))(t)
	changed := lazy.Changed()
	must(client.Etcd().Txn(ctx).Then(clientv3.OpPut("c/2", "two"), clientv3.OpDelete("c/1")).Commit())(t)
	// No event shows that the watch has reached this revision.
	must(client.Etcd().Put(ctx, "elsewhere", ""))(t)
	equal(t, must(strict.Get(ctx, "c/1"))(t), nil)
	equal(t, len(must(strict.List(ctx, "c/"))(t)), 1)
	receive(t, changed)

	impatient := c.connect(clientv3.Config{}, tenure.WithRequestTimeout(time.Second))
	var short *tenure.Cache
	c.until("the cache is loaded", func() bool { short, _ = impatient.NewCache(ctx, "c/", 100*time.Millisecond); return short != nil })
	c.hang(0)
	c.until("the copy is too old", func() bool { return short.Age() > 100*time.Millisecond })
	fails(t, errOf(short.Get(ctx, "c/2")), tenure.ErrUnavailable)
	equal(t, string(must(lazy.Get(ctx, "c/2"))(t).Value), "two")
	c.resume(0)
	c.until("the cache answers again", func() bool { return errOf(short.Get(ctx, "c/2")) == nil })
	lazy.Close()
	fails(t, errOf(lazy.Get(ctx, "c/2")), tenure.ErrClosed)
}

func TestCallsGoToAllHealthyInstances(t *testing.T) {
	c, client, ctx := start(t, 1)
	for _, id := range []string{"a", "b"} {
		listener, server := must(net.Listen("tcp", "127.0.0.1:0"))(t), grpc.NewServer()
		healthpb.RegisterHealthServer(server, health.NewServer())
		go server.Serve(listener)
		defer server.Stop()
		must(client.Etcd().Put(ctx, "/services/web/"+id, listener.Addr().String()))(t)
	}
	conn := must(grpc.NewClient("tenure:///web", grpc.WithResolvers(client.Resolver()), grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	defer conn.Close()
	var answered peer.Peer
	call := func() error {
		return errOf(healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.Peer(&answered)))
	}
	seen := map[string]bool{}
	c.until("both have answered", func() bool { ok(t, call()); seen[answered.Addr.String()] = true; return len(seen) == 2 })
	must(client.Etcd().Txn(ctx).Then(clientv3.OpPut("/maintenance/web/a", ""), clientv3.OpPut("/maintenance/web/b", "")).Commit())(t)
	c.until("calls fail", func() bool { return call() != nil })
}

func TestCallsFailIfTheClientOfTheResolverIsClosed(t *testing.T) {
	_, client, ctx := start(t, 1)
	conn := must(grpc.NewClient("tenure:///web", grpc.WithResolvers(client.Resolver()), grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	defer conn.Close()
	ok(t, client.Close())
	err := errOf(healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}))
	ok(t, ctx.Err())
	equal(t, err != nil && strings.Contains(err.Error(), tenure.ErrClosed.Error()), true)
}

// addresses is the side of gRPC to which a resolver reports.
type addresses struct {
	resolver.ClientConn
	last atomic.Value
}

func (a *addresses) ReportError(error)                                    {}
func (a *addresses) ParseServiceConfig(string) *serviceconfig.ParseResult { return nil }
func (a *addresses) UpdateState(state resolver.State) error {
	var list []string
	for _, endpoint := range state.Endpoints {
		list = append(list, endpoint.Addresses[0].Addr)
	}
	a.last.Store(strings.Join(list, " "))
	return nil
}

func TestTheResolverReturnsOnlyHealthyInstances(t *testing.T) {
	c, client, ctx := start(t, 1)
	etcd := client.Etcd()
	for id, value := range map[string]string{
		"a": `{"address":"a","port":1}`, "b": `{"Addr":"b:1"}`, "c": "c:1", "d:1": "up", "ipv6": `{"address":"::1","port":1}`,
		"critical": `{"address":"x","port":1,"health":"critical"}`, "malformed": `{"address`, "binary": "\xff", "empty": "{}",
	} {
		must(etcd.Put(ctx, "/services/web/"+id, value))(t)
	}
	conn := &addresses{}
	defer must(client.Resolver().Build(resolver.Target{URL: url.URL{Path: "/web"}}, conn, resolver.BuildOptions{}))(t).Close()
	sees := func(want string) {
		t.Helper()
		c.until("the list is "+want, func() bool { return conn.last.Load() == want })
	}
	sees("[::1]:1 a:1 b:1 c:1 d:1")
	must(etcd.Put(ctx, "/maintenance/web/b", ""))(t)
	sees("[::1]:1 a:1 c:1 d:1")

	leases := tenurepb.NewLeasesClient(etcd.ActiveConnection())
	keys := []*tenurepb.KeyValue{{Key: []byte("/services/web/a"), Value: []byte("a:1")}}
	must(leases.Grant(ctx, &tenurepb.GrantRequest{Leases: []*tenurepb.NewLease{{Id: 7, TtlMs: 100, GraceMs: 600_000, Keys: keys}}}))(t)
	sees("[::1]:1 c:1 d:1")
	stream := must(leases.KeepAlive(ctx))(t)
	ok(t, stream.Send(&tenurepb.KeepAliveRequest{Ids: []int64{7}, TtlMs: 600_000}))
	sees("[::1]:1 a:1 c:1 d:1")
	must(etcd.Delete(ctx, "/services/web/", clientv3.WithPrefix()))(t)
	sees("")
}
