// Tests of multiplexed calls on real servers. The package multiplex tests the times and limits of streams.

package tenure_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/stats"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// streamSpy counts what a client sends on streams of Calls.Multiplex.
type streamSpy struct {
	streamCount, callCount, waitCount atomic.Int32
	// With dropsWaits, the server runs each call at once.
	dropsWaits bool
	// cutWith replaces the next response, and so breaks its stream.
	cutWith atomic.Pointer[error]
}

func wrapStreams(method string, wrap func(grpc.ClientStream) grpc.ClientStream) grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, path string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, path, options...)
		if err == nil && strings.HasSuffix(path, "/"+method) {
			stream = wrap(stream)
		}
		return stream, err
	})
}

type spiedStream struct {
	grpc.ClientStream
	*streamSpy
}

func (s spiedStream) SendMsg(message any) error {
	for _, call := range message.(*tenurepb.MultiplexRequest).Calls {
		if s.callCount.Add(1); call.WaitFor != nil {
			s.waitCount.Add(1)
		}
		if s.dropsWaits {
			call.WaitFor = nil
		}
	}
	return s.ClientStream.SendMsg(message)
}

func (s spiedStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if cut := s.cutWith.Swap(nil); cut != nil {
		return *cut
	}
	return err
}

type spiedClient struct {
	*tenure.Client
	*streamSpy
}

func (c *cluster) spied(config clientv3.Config, options ...tenure.Option) spiedClient {
	spy := new(streamSpy)
	config.DialOptions = append(config.DialOptions, wrapStreams("Multiplex", func(stream grpc.ClientStream) grpc.ClientStream {
		spy.streamCount.Add(1)
		return spiedStream{stream, spy}
	}))
	return spiedClient{c.connect(config, options...), spy}
}

// untilMultiplexed repeats an action until it uses a stream.
func (c *cluster) untilMultiplexed(client spiedClient, act func()) {
	c.Helper()
	before := client.callCount.Load()
	c.until("a call is multiplexed", func() bool { act(); return client.callCount.Load() > before })
}

func (c *cluster) makeBusy(client spiedClient) {
	c.Helper()
	c.untilMultiplexed(client, func() { must(client.Get(c.ctx, "a/none"))(c) })
}

// failsOnStream expects the same error from ordinary and multiplexed calls.
func (c *cluster) failsOnStream(client spiedClient, want error, act func() error) {
	c.Helper()
	c.until("a call is multiplexed", func() bool {
		c.makeBusy(client)
		before := client.callCount.Load()
		fails(c, act(), want)
		return client.callCount.Load() > before
	})
}

func (c *cluster) put(client spiedClient, key, value string) error {
	return errOf(client.Txn(c.ctx).Then(clientv3.OpPut(key, value)).Commit())
}

// briefWaiter returns when a new session waits for the lock "a" on a stream.
func (c *cluster) briefWaiter(client spiedClient) func() (*tenure.Lock, error) {
	session, before := c.session(client.Client), client.waitCount.Load()
	c.makeBusy(client)
	waiter := background(c, func() (*tenure.Lock, error) { return session.Lock(c.ctx, "a") })
	c.until("the waiter uses wait_for", func() bool { return client.waitCount.Load() > before })
	return waiter
}

func TestMultiplexingWithTLSAndALimitedUser(t *testing.T) {
	dir := t.TempDir()
	must(exec.Command(os.Getenv("TENURE_BIN"), "cert", "init", "n=127.0.0.1", "--dir", dir).Output())(t)
	c := launch(t, 1, "https", "--cert-file", dir+"/n.pem", "--key-file", dir+"/n.key")
	secure := []grpc.DialOption{must(tenure.TLSFiles{CA: dir + "/ca.pem"}.DialOption())(t)}
	anonymous := c.spied(clientv3.Config{DialOptions: secure})
	c.makeBusy(anonymous)
	config := c.limitedUser(anonymous.Client, "a/")
	fails(t, c.put(anonymous, "a/k", ""), tenure.ErrPermission)

	config.DialOptions = secure
	waiting := c.spied(config)
	var loginCount atomic.Int32
	config.DialOptions = append(aroundCall(func(a attempt) error {
		if a.is("Authenticate") {
			loginCount.Add(1)
		}
		return a.send()
	}).DialOptions, secure...)
	client := c.spied(config)
	loginCount.Store(0)
	c.failsOnStream(client, rpctypes.ErrPermissionDenied, func() error { return c.put(client, "b", "") })
	equal(t, loginCount.Load(), 0)
	lock, waiter := must(c.session(client.Client).Lock(c.ctx, "a"))(t), c.briefWaiter(waiting)

	// Setting the password ends all logins of the user.
	config.Username = "root"
	must(c.connect(config).Etcd().UserChangePassword(c.ctx, "shop", "secret"))(t)
	ok(t, c.put(client, "a/b/c", ""))
	ok(t, lock.Unlock(c.ctx))
	must(waiter())(t)
	c.makeBusy(client)
}

func TestMultiplexedCallsKeepTheirErrors(t *testing.T) {
	c, admin, ctx := start(t, 1, "--quota-backend-bytes", "1000000")
	client := c.spied(clientv3.Config{DialOptions: []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(1000))}})
	lock := must(c.session(client.Client).Lock(ctx, "a"))(t)
	c.failsOnStream(client, rpctypes.ErrFutureRev, func() error { return errOf(client.Get(ctx, "k", clientv3.WithRev(1<<40))) })
	fails(t, c.put(client, "k", strings.Repeat("x", 1000)), tenure.ErrInvalid)
	c.fillStore(admin)
	c.failsOnStream(client, tenure.ErrStoreFull, func() error { return c.put(client, "k", "v") })
	ok(t, lock.Unlock(ctx))
}

func TestMultiplexedCallsLeaveAMemberThatHangs(t *testing.T) {
	c, admin, ctx := start(t, 3)
	lock, client := must(c.session(admin).Lock(ctx, "a"))(t), c.spied(clientv3.Config{Endpoints: c.endpoints[:1]})
	waiter := c.briefWaiter(client)
	c.hang(0)
	client.Etcd().SetEndpoints(c.endpoints...)
	must(client.PutWithTTL(ctx, "k", "", time.Minute))(t)
	ok(t, lock.Unlock(ctx))
	must(waiter())(t)
	c.makeBusy(client)
}

func TestCallsAndWaitersLeaveASilentStream(t *testing.T) {
	c, admin, ctx := start(t, 1)
	streams := &silencer{suffix: "/Multiplex"}
	lock, client := must(c.session(admin).Lock(ctx, "a"))(t), c.spied(streams.config())
	waiter := c.briefWaiter(client)
	streams.silence()
	ok(t, lock.Unlock(ctx))
	must(client.PutWithTTL(ctx, "k", "", time.Minute))(t)
	must(waiter())(t)
	c.makeBusy(client)
}

func TestAWriteOnACutStreamIsAppliedOnce(t *testing.T) {
	c, admin, ctx := start(t, 1)
	for i, cut := range []error{rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCInvalidAuthToken, context.Canceled} {
		own, recipe := c.spied(clientv3.Config{}), c.spied(clientv3.Config{})
		c.makeBusy(own)
		own.cutWith.Store(&cut)
		ok(t, c.put(own, "k", ""))
		c.makeBusy(recipe)
		recipe.cutWith.Store(&cut)
		must(recipe.PutWithTTL(ctx, "k", "", time.Minute))(t)
		equal(t, recipe.cutWith.Load(), nil)
		equal(t, must(admin.Get(ctx, "k"))(t).Kvs[0].Version, int64(2*i+2))
	}
}

func TestAGracefulRestartNeitherLosesNorRepeatsAWrite(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.spied(clientv3.Config{})
	var isDone atomic.Bool
	var keyCount, unknownCount atomic.Int64
	writers := together(t, 8, func() (acknowledged []string, _ error) {
		for !isDone.Load() {
			key := fmt.Sprint("k/", keyCount.Add(1))
			if err := c.put(client, key, ""); err == nil {
				acknowledged = append(acknowledged, key)
			} else if unknownCount.Add(1); !errors.Is(err, tenure.ErrUnknownOutcome) {
				return nil, err
			}
		}
		return acknowledged, nil
	})
	c.until("the writes are multiplexed", func() bool { return client.callCount.Load() > 100 })
	ok(t, c.members[0].Signal(syscall.SIGTERM))
	must(c.members[0].Wait())(t)
	spawn(t, c.commands[0]...)
	before := keyCount.Load()
	c.until("the writes continue", func() bool { return keyCount.Load() > before+100 })
	isDone.Store(true)
	acknowledged, stored := slices.Concat(writers()...), map[string]bool{}
	for _, kv := range must(admin.Get(ctx, "k/", clientv3.WithPrefix()))(t).Kvs {
		equal(t, kv.Version, 1)
		stored[string(kv.Key)] = true
	}
	for _, key := range acknowledged {
		equal(t, stored[key], true)
	}
	// On a busy machine, a write can outlast the time that a stopping server gives it.
	t.Logf("%d writes had an unknown outcome", unknownCount.Load())
}

// checkCallsStayOrdinary writes until the client has tried a stream, and then some more.
func (c *cluster) checkCallsStayOrdinary(config clientv3.Config) {
	client := c.spied(config)
	for count := 0; count < 20; count += int(client.streamCount.Load()) {
		ok(c, c.put(client, "k", ""))
		_, err := client.Get(c.ctx, "k")
		ok(c, err)
	}
	equal(c, client.callCount.Load(), 0)
}

func TestServersWithoutMultiplexingGetOrdinaryCalls(t *testing.T) {
	check := func(c *cluster, endpoints ...string) { c.checkCallsStayOrdinary(clientv3.Config{Endpoints: endpoints}) }
	t.Run("etcd", func(t *testing.T) { check(startProgram(t, "ETCD_BIN", "--unsafe-no-fsync")) })
	t.Run("etcd's proxy", func(t *testing.T) {
		c, client, _ := startBehindEtcdProxy(t)
		check(c, client.Etcd().Endpoints()...)
	})
}

// checkExclusion lets several clients take turns with a lock, and returns how often they have used wait_for.
func (c *cluster) checkExclusion() (waitCount int32) {
	var holder, lastToken atomic.Int64
	for _, count := range together(c, 4, func() (int32, error) {
		client := c.spied(clientv3.Config{})
		session := c.session(client.Client)
		for range 30 {
			lock, err := session.Lock(c.ctx, "a")
			if err != nil {
				return 0, err
			} else if holder.Swap(lock.Token()) != 0 || lastToken.Swap(lock.Token()) >= lock.Token() {
				return 0, errors.New("the lock has two holders, or the wrong order")
			}
			_, err = lock.Txn(c.ctx).Then(clientv3.OpPut("k", "")).Commit()
			holder.Store(0)
			if err := errors.Join(err, lock.Unlock(c.ctx)); err != nil {
				return 0, err
			}
		}
		return client.waitCount.Load(), nil
	})() {
		waitCount += count
	}
	return waitCount
}

func TestBriefWaitersTakeTurns(t *testing.T) {
	c, _, _ := start(t, 1)
	c.until("waiters have used wait_for", func() bool { return c.checkExclusion() > 0 })
}

func TestAWaitWithoutAChangeIsFollowedByAWatch(t *testing.T) {
	c, admin, ctx := start(t, 1)
	for _, endsEarly := range []bool{false, true} {
		watches := &silencer{suffix: "/Watch"}
		lock, client := must(c.session(admin).Lock(ctx, "a"))(t), c.spied(watches.config())
		client.dropsWaits = endsEarly
		waiter := c.briefWaiter(client)
		c.untilAnswered(watches, 1)
		equal(t, client.waitCount.Load(), 1)
		ok(t, lock.Unlock(ctx))
		ok(t, must(waiter())(t).Unlock(ctx))
	}
}

func TestABriefWaiterWithoutItsClaimQueuesAgain(t *testing.T) {
	c, admin, ctx := start(t, 1)
	must(c.session(admin).Lock(ctx, "a"))(t)
	waiter := c.briefWaiter(c.spied(clientv3.Config{}))
	deleted := must(admin.Etcd().Delete(ctx, "a/", clientv3.WithPrefix()))(t)
	equal(t, must(waiter())(t).Token() > deleted.Header.Revision, true)
}

func TestABriefWaiterYieldsToTheChosenSuccessor(t *testing.T) {
	c, admin, ctx := start(t, 1)
	leader, session := must(c.session(admin).Campaign(ctx, "a", "leader"))(t), c.session(admin)
	waiter := c.briefWaiter(c.spied(clientv3.Config{}))
	successor := background(t, func() (*tenure.Leadership, error) { return session.Campaign(ctx, "a", "successor") })
	c.untilKeys(admin, "a/", 3)
	ok(t, leader.ChooseNext(ctx, "successor"))
	ok(t, leader.Resign(ctx))
	ok(t, must(successor())(t).Resign(ctx))
	must(waiter())(t)
}

func TestAWaiterIsNoSlowCallForInterceptors(t *testing.T) {
	c, admin, ctx := start(t, 1)
	var oneAtATime sync.Mutex
	limit := func(
		ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption,
	) error {
		oneAtATime.Lock()
		defer oneAtATime.Unlock()
		return invoke(ctx, method, request, response, conn, o...)
	}
	for _, option := range []grpc.DialOption{grpc.WithUnaryInterceptor(limit), grpc.WithChainUnaryInterceptor(limit)} {
		watches := &silencer{suffix: "/Watch"}
		config := watches.config()
		config.DialOptions = append(config.DialOptions, option)
		lock, client := must(c.session(admin).Lock(ctx, "a"))(t), c.spied(config)
		session := c.session(client.Client)
		c.makeBusy(client)
		waiter := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
		c.untilAnswered(watches, 1)
		equal(t, client.waitCount.Load(), 0)
		ok(t, lock.Unlock(ctx))
		ok(t, must(waiter())(t).Unlock(ctx))
	}
}

func TestAStreamWithTheDeadlineOfAnInterceptorGetsNoCalls(t *testing.T) {
	c, _, _ := start(t, 1)
	limit := grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, path string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Hour)
		t.Cleanup(cancel)
		return open(ctx, desc, conn, path, options...)
	})
	c.checkCallsStayOrdinary(clientv3.Config{DialOptions: []grpc.DialOption{limit}})
}

func TestAClientWithManyWatchesLeavesItsLastStreamToOrdinaryCalls(t *testing.T) {
	c, _, ctx := start(t, 1, "--max-concurrent-streams", "100")
	watches := &silencer{suffix: "/Watch"}
	client := c.spied(watches.config())
	for i := range 99 {
		follow(client.WatchPrefix(ctx, fmt.Sprint("w/", i, "/"), 0))
	}
	c.untilAnswered(watches, 99)
	before := client.callCount.Load()
	for range 20 {
		must(client.Get(ctx, "k"))(t)
		ok(t, c.put(client, "k", strings.Repeat("x", 20_000)))
	}
	equal(t, client.callCount.Load(), before)
}

// hooks stands for the credentials or the stats handler of a program.
type hooks struct{}

func (hooks) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return nil, nil
}
func (hooks) RequireTransportSecurity() bool                                    { return false }
func (hooks) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (hooks) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (hooks) HandleRPC(context.Context, stats.RPCStats)                         {}
func (hooks) HandleConn(context.Context, stats.ConnStats)                       {}

func TestSomeClientsNeverMultiplex(t *testing.T) {
	// Setenv needs a test that does not run in parallel.
	c, _, ctx := start(struct{ testing.TB }{t}, 1)
	usual := c.spied(clientv3.Config{})
	clients := []spiedClient{c.spied(clientv3.Config{}, tenure.WithoutMultiplexing())}
	for _, option := range []grpc.DialOption{grpc.WithStatsHandler(hooks{}), grpc.WithPerRPCCredentials(hooks{})} {
		clients = append(clients, c.spied(clientv3.Config{DialOptions: []grpc.DialOption{option}}))
	}
	for _, value := range []string{"0", "false", "Off", "no", `"0"`, " 0\r"} {
		t.Setenv("TENURE_MULTIPLEX", value)
		clients = append(clients, c.spied(clientv3.Config{}))
	}
	for _, client := range clients {
		for range 20 {
			must(client.Get(ctx, "k"))(t)
			must(usual.Etcd().Get(ctx, "k"))(t)
		}
		equal(t, client.streamCount.Load()+usual.streamCount.Load(), 0)
	}
}

func TestIdleAndClosedClientsHaveNoStream(t *testing.T) {
	// Without *testing.T, the test does not run in parallel with others, whose goroutines would count.
	c, admin, ctx := start(struct{ testing.TB }{t}, 1)
	client := c.spied(clientv3.Config{})
	isGone := func() bool { return !strings.Contains(stacks(), "internal/multiplex.(") }
	c.makeBusy(client)
	equal(t, isGone(), false)
	c.until("the idle stream is gone", isGone)
	must(c.session(admin).Lock(ctx, "a"))(t)
	waiter := c.briefWaiter(client)
	ok(t, client.Close())
	fails(t, errOf(waiter()), tenure.ErrClosed)
	c.until("the closed stream is gone", isGone)
}

func TestAResponseInPartsCrossesASlowLinkOnce(t *testing.T) {
	c, admin, ctx := start(t, 1)
	value := strings.Repeat("0123456789", 70_000)
	must(admin.Etcd().Put(ctx, "big", value))(t)
	var carried atomic.Int64
	client := c.spied(clientv3.Config{Endpoints: []string{c.slowLink(&carried)}}, tenure.WithRequestTimeout(5*time.Second))
	c.makeBusy(client)
	c.untilMultiplexed(client, func() { equal(t, string(must(client.Get(ctx, "big"))(t).Kvs[0].Value) == value, true) })
	equal(t, carried.Load() < 1_000_000, true)
}
