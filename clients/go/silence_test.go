// Tests of single calls and streams that go silent while their connection works, as behind a gRPC proxy.

package tenure_test

import (
	"context"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// silencer numbers the streams of the methods with a suffix. Those up to silentUpTo carry nothing, not even their end.
type silencer struct {
	suffix                                  string
	opened, answered, pingCount, silentUpTo atomic.Int32
}

func (s *silencer) silence() { s.silentUpTo.Store(s.opened.Load()) }

func (s *silencer) config(endpoints ...string) clientv3.Config {
	return clientv3.Config{Endpoints: endpoints, DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		if err != nil || !strings.HasSuffix(method, s.suffix) {
			return stream, err
		}
		return &silencedStream{ClientStream: stream, silencer: s, ctx: ctx, number: s.opened.Add(1)}, nil
	})}}
}

type silencedStream struct {
	grpc.ClientStream
	*silencer
	ctx    context.Context
	number int32
	first  sync.Once
}

func (s *silencedStream) SendMsg(message any) error {
	if s.number <= s.silentUpTo.Load() {
		return nil
	} else if request, _ := message.(*pb.WatchRequest); string(request.GetCreateRequest().GetKey()) == "ping" {
		s.pingCount.Add(1)
	}
	return s.ClientStream.SendMsg(message)
}

func (s *silencedStream) RecvMsg(message any) error {
	if err := s.ClientStream.RecvMsg(message); s.number > s.silentUpTo.Load() {
		s.first.Do(func() { s.answered.Add(1) })
		return err
	}
	<-s.ctx.Done()
	return s.ctx.Err()
}

func (c *cluster) untilAnswered(s *silencer, count int32) {
	c.Helper()
	c.until("the streams are open", func() bool { return s.answered.Load() >= count })
}

// follow reads in the background. The channel has room for more values than any test causes.
func follow[T any](values iter.Seq2[T, error]) <-chan T {
	channel := make(chan T, 100)
	go func() {
		for value := range values {
			channel <- value
		}
	}()
	return channel
}

func TestSilentWatchesAreOpenedAgain(t *testing.T) {
	c, admin, ctx := start(t, 1)
	streams := &silencer{suffix: "/Watch"}
	client := c.connect(streams.config())
	lock, ended := must(c.session(client).Lock(ctx, "a"))(t), c.session(admin)
	// A watch of leases has a position only after the first end.
	ok(t, c.session(admin).Close())
	events := follow(client.WatchPrefix(ctx, "c/", lock.Token()))
	leaders, leases := follow(client.Observe(ctx, "e")), follow(client.WatchLeases(ctx, nil))
	cache := must(client.NewCache(ctx, "c/", 0))(t)
	receive(t, leaders)
	receive(t, leases)
	c.untilAnswered(streams, 5)
	streams.silence()

	must(admin.Etcd().Put(ctx, "c/k", "new"))(t)
	must(admin.Etcd().Delete(ctx, "a/", clientv3.WithPrefix()))(t)
	must(c.session(admin).Campaign(ctx, "e", "new"))(t)
	ok(t, ended.Close())
	equal(t, c.cached(cache, "c/k"), "new")
	equal(t, string(receive(t, events).Kv.Value), "new")
	equal(t, receive(t, leaders).Value, "new")
	c.lost(lock.Context(), tenure.ClaimDeleted)
	changes := receive(t, leases)
	equal(t, changes.Reconnected && changes.Leases[0].Id == int64(ended.ID()), true)
}

func TestWaitersDoNotRelyOnWatches(t *testing.T) {
	c, admin, ctx := start(t, 1)
	keys := &silencer{suffix: "Watch/Watch"}
	keys.silentUpTo.Store(1000)
	lock, session := must(c.session(admin).Lock(ctx, "a"))(t), c.session(c.connect(keys.config()))
	waiter := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
	c.until("the waiter watches", func() bool { return keys.opened.Load() > 0 })
	ok(t, lock.Unlock(ctx))
	must(waiter())(t)
}

func TestAServiceListLeavesASilentWatchOfLeases(t *testing.T) {
	c, admin, ctx := start(t, 1)
	leases := &silencer{suffix: "Leases/Watch"}
	list := must(c.connect(leases.config()).FollowService(ctx, "s"))(t)
	c.untilAnswered(leases, 1)
	leases.silence()
	must(admin.GrantDetached(ctx, tenure.Spec{TTL: time.Second, Grace: time.Hour, Keys: map[string]string{"/services/s/1": "{}"}}))(t)
	c.until("the instance is late", func() bool { all := list.All(); return len(all) == 1 && all[0].State == tenure.InstanceLate })
}

// laggingStream has heartbeats, but no changes.
type laggingStream struct{ grpc.ClientStream }

func (s laggingStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if response, isOfLeases := message.(*tenurepb.WatchResponse); isOfLeases {
		response.Leases = nil
	}
	return err
}

func TestHeartbeatsDoNotConfirmAServiceList(t *testing.T) {
	c, admin, ctx := start(t, 1)
	list := must(c.connect(clientv3.Config{DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		return laggingStream{stream}, err
	})}}).FollowService(ctx, "s"))(t)
	must(admin.GrantDetached(ctx, tenure.Spec{TTL: time.Second, Grace: time.Hour, Keys: map[string]string{"/services/s/1": "{}"}}))(t)
	c.until("the lease is late", func() bool {
		return len(must(admin.List(ctx, &tenurepb.ListRequest{State: tenurepb.State_LATE}))(t)) == 1
	})
	lateAt := time.Now()
	c.until("the list is confirmed", func() bool { return time.Since(lateAt) > list.Age() })
	equal(t, list.All()[0].State, tenure.InstanceLate)
}

func TestAQuietServiceListDoesNotPoll(t *testing.T) {
	c, _, ctx := start(t, 1)
	var readAt atomic.Pointer[time.Time]
	client := c.connect(aroundCall(func(a attempt) error {
		if a.is("List") {
			readAt.Store(new(time.Now()))
		}
		return a.send()
	}))
	list := must(client.FollowService(ctx, "s"))(t)
	c.until("the list is confirmed without a read", func() bool { return time.Since(*readAt.Load())-list.Age() > 3*time.Second })
}

func TestAQuietWatchOfLeasesYieldsNothing(t *testing.T) {
	c, current, ctx := start(t, 1)
	withoutHeartbeats := c.connect(clientv3.Config{DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		return open(metadata.NewOutgoingContext(ctx, nil), desc, conn, method, options...)
	})}})
	var watches []<-chan tenure.LeaseChanges
	var lists []*tenure.InstanceList
	for i, client := range []*tenure.Client{current, withoutHeartbeats} {
		watches, lists = append(watches, follow(client.WatchLeases(ctx, nil))), append(lists, must(client.FollowService(ctx, "s"))(t))
		receive(t, watches[i])
	}
	began := time.Now()
	c.until("a silent stream would be replaced", func() bool { return time.Since(began) > 7500*time.Millisecond })
	c.until("the lists are confirmed", func() bool { return time.Since(began)-max(lists[0].Age(), lists[1].Age()) > 2*time.Second })
	c.session(current)
	for _, watch := range watches {
		changes := receive(t, watch)
		equal(t, len(changes.Leases) == 1 && !changes.Reconnected, true)
	}
}

func TestPingsDoNotDisturbWatchesBehindEtcdProxy(t *testing.T) {
	c, admin, revision := startBehindEtcdProxy(t)
	streams := &silencer{suffix: "/Watch"}
	client := c.connect(streams.config(admin.Etcd().Endpoints()...))
	wait := func() (any, error) { return nil, tenure.Changed(client, c.ctx, revision, []byte("k")) }
	events, before := follow(client.WatchPrefix(c.ctx, "k", revision)), background(t, wait)
	c.until("both streams are pinged", func() bool { return streams.pingCount.Load() >= 2 })
	after := background(t, wait)
	must(admin.Etcd().Put(c.ctx, "k", "new"))(t)
	equal(t, string(receive(t, events).Kv.Value), "new")
	must(before())(t)
	must(after())(t)
}

func TestSilentRenewalsAndConfirmationsAreRepeated(t *testing.T) {
	c, admin, ctx := start(t, 1)
	renewals, confirmations := &silencer{suffix: "/KeepAlive"}, &silencer{suffix: "/Confirm"}
	renewals.silentUpTo.Store(2)
	_, session, err := must(admin.NewWebSessionsIn("shop"))(t).Create(ctx, tenure.WebContent{}, 0)
	ok(t, err)
	ok(t, must(c.connect(renewals.config()).NewWebSessionsIn("shop"))(t).Touch(ctx, session))

	ok(t, admin.AllowCaches(ctx, "c/"))
	must(c.connect(confirmations.config()).NewStrictCache(ctx, "c/", tenure.StrictOptions{}))(t)
	c.untilAnswered(confirmations, 1)
	confirmations.silence()
	c.untilAnswered(confirmations, 2)
}

func TestSilentCallsAreRepeatedAtTheSameEndpoint(t *testing.T) {
	c, admin, ctx := start(t, 1)
	must(admin.Etcd().UserAdd(ctx, "root", "secret"))(t)
	must(admin.Etcd().RoleAdd(ctx, "root"))(t)
	must(admin.Etcd().UserGrantRole(ctx, "root", "root"))(t)
	must(admin.Etcd().AuthEnable(ctx))(t)
	var methods sync.Map
	config := aroundCall(func(a attempt) error {
		if _, isRepeat := methods.LoadOrStore(a.method, true); isRepeat || a.is("List") {
			return a.send()
		}
		return a.staySilent()
	})
	config.Username, config.Password = "root", "secret"
	client := c.connect(config)
	must(client.GrantDetached(ctx, tenure.Spec{TTL: time.Minute, Reserved: true, Keys: map[string]string{"k": ""}}))(t)
	equal(t, must(client.Get(ctx, "k"))(t).Count, 1)
}

func TestCopiesDoNotFallInStepWithRoundRobin(t *testing.T) {
	c, _, ctx := start(t, 1)
	for _, endpoints := range [][]string{c.endpoints, {c.endpoints[0], "http://" + c.proxy(0).address}} {
		var sentAt sync.Map
		client := c.connect(aroundCall(func(a attempt) error {
			if !a.is("Grant") {
				return a.send()
			}
			// During each pause, other calls take the turns of all members that work.
			if last, has := sentAt.Swap(a.conn, time.Now()); !has || time.Since(last.(time.Time)) > 200*time.Millisecond {
				return a.staySilent()
			}
			return a.send()
		}, endpoints...), tenure.WithRequestTimeout(10*time.Second))
		must(client.PutWithTTL(ctx, "k", "", time.Minute))(t)
	}
}

func TestReplacedDataIsNoProofForCopiesWithSilentWatches(t *testing.T) {
	identity := []string{"--initial-advertise-peer-urls", "http://127.0.0.1:1", "--initial-cluster", "n0=http://127.0.0.1:1"}
	c, old, ctx := start(t, 1, identity...)
	next, replacement, _ := start(struct{ testing.TB }{t}, 1, identity...)
	for value, admin := range map[string]*tenure.Client{"old": old, "new": replacement} {
		must(admin.Etcd().Put(ctx, "c/k", value))(t)
		must(admin.Etcd().Put(ctx, "c/same", ""))(t)
		must(admin.Etcd().Put(ctx, "/config/s", `{"item": "`+value+`"}`))(t)
		must(c.session(admin).Campaign(ctx, "e", value))(t)
	}
	proxy, streams := c.proxy(0), &silencer{suffix: "/Watch"}
	client := c.connect(streams.config(proxy.address))
	reader, leaders := must(client.FollowConfig(ctx, "s", ""))(t), follow(client.Observe(ctx, "e"))
	equal(t, receive(t, leaders).Value, "old")
	cache := must(client.NewCache(ctx, "c/", 0))(t)
	equal(t, c.cached(cache, "c/k"), "old")
	c.untilAnswered(streams, 3)

	streams.silence()
	proxy.leadTo(next.endpoints[0])
	ok(t, c.members[0].Kill())
	must(c.members[0].Wait())(t)
	replaced := time.Now()
	equal(t, c.cached(cache, "c/k"), "new")
	c.until("the reader is current", func() bool { return time.Since(replaced) > reader.Age() })
	equal(t, reader.Latest().Items()["item"], "new")
	equal(t, receive(t, leaders).Value, "new")
}
