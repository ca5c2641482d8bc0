// Tests of connections: silent ones, logins, renewed certificates, bursts and quiet watches.

package tenure_test

import (
	"context"
	"iter"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

func TestASilentConnectionIsReplaced(t *testing.T) {
	c, admin, ctx := start(t, 1)
	proxy := c.proxy(0)
	client := c.connect(clientv3.Config{Endpoints: []string{proxy.address}})
	session, lock := must(client.NewSession(ctx))(t), must(c.session(admin).Lock(ctx, "a"))(t)
	waiter := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
	c.untilKeys(admin, "a/", 2)
	ok(t, session.SetTTL(ctx, 11*time.Second))
	proxy.open()
	ok(t, lock.Unlock(ctx))
	must(waiter())(t)
	ok(t, session.SetTTL(ctx, 12*time.Second))
}

func TestALockCallOutlastsTheRequestTimeout(t *testing.T) {
	c, _, ctx := start(t, 1)
	proxy, log := c.proxy(0), make(chan bool, 1)
	// It reports the second request to enter the queue.
	var count atomic.Int32
	config := clientv3.Config{Endpoints: []string{proxy.address}, DialOptions: onCall(func(request any) {
		if _, isTxn := request.(*pb.TxnRequest); isTxn && count.Add(1) == 2 {
			log <- true
		}
	})}
	client := c.connect(config, tenure.WithRequestTimeout(time.Second))
	var session *tenure.Session
	c.until("the session is open", func() bool { session, _ = client.NewSession(ctx, tenure.WithTTL(time.Minute)); return session != nil })
	proxy.block()
	waiter := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
	receive(t, log)
	proxy.open()
	must(waiter())(t)
}

func onCall(see func(request any)) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
			see(request)
			return call(ctx, method, request, reply, conn, o...)
		})}
}

func TestLoginsAreReusedAndAvoidAMemberThatHangs(t *testing.T) {
	c, admin, ctx := start(t, 1)
	must(admin.Etcd().UserAdd(ctx, "root", "secret"))(t)
	must(admin.Etcd().RoleAdd(ctx, "root"))(t)
	must(admin.Etcd().UserGrantRole(ctx, "root", "root"))(t)
	must(admin.Etcd().AuthEnable(ctx))(t)
	var logins atomic.Int32
	proxy := c.proxy(0)
	config := clientv3.Config{Endpoints: []string{"http://" + proxy.address, c.endpoints[0]}, Username: "root", Password: "secret"}
	config.DialOptions = onCall(func(request any) {
		if _, isLogin := request.(*pb.AuthenticateRequest); isLogin {
			logins.Add(1)
		}
	})
	client := c.connect(config)
	session := must(client.NewSession(ctx, tenure.WithTTL(time.Minute), tenure.WithReserved()))(t)
	lock := must(session.Lock(ctx, "a"))(t)
	proxy.block()
	for range 20 {
		waiter := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
		c.untilKeys(client, "a/", 2)
		for _, lease := range must(client.List(ctx, &tenurepb.ListRequest{Resource: []byte("a")}))(t) {
			equal(t, lease.ReservedFor, "root")
		}
		ok(t, lock.Unlock(ctx))
		lock = must(waiter())(t)
	}
	equal(t, logins.Load() < 15, true)
}

func TestCertificateFilesAreReadAgain(t *testing.T) {
	old, current := t.TempDir(), t.TempDir()
	for _, dir := range []string{old, current} {
		must(exec.Command(os.Getenv("TENURE_BIN"), "cert", "init", "n=127.0.0.1", "--dir", dir).Output())(t)
	}
	c := launch(t, 1, "https", "--cert-file", current+"/n.pem", "--key-file", current+"/n.key",
		"--client-cert-auth", "--trusted-ca-file", current+"/ca.pem")
	option := must(tenure.TLSFiles{CA: old + "/ca.pem", Cert: old + "/n.pem", Key: old + "/n.key"}.DialOption())(t)
	client := c.connect(clientv3.Config{DialOptions: []grpc.DialOption{option}}, tenure.WithRequestTimeout(time.Second))
	fails(t, errOf(client.Get(c.ctx, "k")), tenure.ErrUnavailable)
	for _, file := range []string{"/ca.pem", "/n.pem", "/n.key"} {
		ok(t, os.Rename(old+file, old+file+".old"))
		ok(t, os.Link(current+file, old+file))
	}
	c.until("the client connects", func() bool { return errOf(client.Get(c.ctx, "k")) == nil })
}

func TestRenewalsDoNotWaitForOtherCalls(t *testing.T) {
	c, client, ctx := start(t, 1, "--max-concurrent-streams", "8")
	session := c.session(client)
	// The watches take all streams of their connection.
	var watches sync.WaitGroup
	defer watches.Wait()
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	began := make(chan bool, 8)
	for range 8 {
		watches.Go(func() {
			for range client.WatchLeases(watching, nil) {
				began <- true
			}
		})
		receive(t, began)
	}
	ok(t, session.SetTTL(ctx, time.Hour))
}

func TestABurstOfCallsIsSentInParts(t *testing.T) {
	c, _, ctx := start(t, 1)
	var sent atomic.Int32
	client := c.connect(clientv3.Config{DialOptions: onCall(func(request any) {
		if _, isRead := request.(*pb.RangeRequest); isRead {
			sent.Add(1)
		}
	})})
	c.hang(0)
	var reads []func() (*clientv3.GetResponse, error)
	for range 300 {
		reads = append(reads, background(t, func() (*clientv3.GetResponse, error) { return client.Get(ctx, "k") }))
	}
	c.until("the first part is sent", func() bool { return sent.Load() >= 64 })
	limited, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	fails(t, errOf(client.Get(limited, "k")), context.DeadlineExceeded)
	equal(t, sent.Load(), 64)
	c.resume(0)
	for _, read := range reads {
		must(read())(t)
	}
}

// progressSpy reports the revisions of the responses to requests for progress.
type progressSpy struct {
	grpc.ClientStream
	revision *atomic.Int64
}

func (s progressSpy) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if response, isWatch := message.(*pb.WatchResponse); isWatch && err == nil && response.WatchId == -1 {
		s.revision.Store(response.Header.Revision)
	}
	return err
}

func TestAQuietWatchSurvivesACompaction(t *testing.T) {
	c, admin, ctx := start(t, 1)
	var progress atomic.Int64
	spy := grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		return progressSpy{stream, &progress}, err
	})
	proxy := c.proxy(0)
	client := c.connect(clientv3.Config{Endpoints: []string{proxy.address}, DialOptions: []grpc.DialOption{spy}})
	first := must(admin.Etcd().Put(ctx, "other", ""))(t).Header.Revision
	next, stop := iter.Pull2(client.WatchPrefix(ctx, "flags/", first))
	defer stop()
	change := background(t, func() (*clientv3.Event, error) { event, err, _ := next(); return event, err })
	var last int64
	for range 3 {
		last = must(admin.Etcd().Put(ctx, "other", ""))(t).Header.Revision
	}
	c.until("the watch has reported progress", func() bool { return progress.Load() == last })
	must(admin.Etcd().Compact(ctx, last))(t)
	proxy.open()
	must(admin.Etcd().Put(ctx, "flags/dark", "on"))(t)
	equal(t, string(must(change())(t).Kv.Value), "on")
	for _, err := range client.WatchPrefix(ctx, "flags/", first) {
		fails(t, err, rpctypes.ErrCompacted)
	}
}

func TestEndpointsComeFromTheEnvironment(t *testing.T) {
	first, second := freeAddress(), freeAddress()
	t.Setenv("TENURE_ENDPOINTS", first+", "+second)
	for want, given := range map[int][]string{2: nil, 1: {first}} {
		client := must(tenure.Connect(clientv3.Config{Endpoints: given}))(t)
		equal(t, slices.Equal(client.Etcd().Endpoints(), []string{first, second}[:want]), true)
		ok(t, client.Close())
	}
}

func TestTheContextOfTheConfigurationClosesTheConnection(t *testing.T) {
	c, _, ctx := start(t, 1)
	life, cancel := context.WithCancel(ctx)
	conn := c.connect(clientv3.Config{Context: life}).Etcd().ActiveConnection()
	cancel()
	c.until("the connection is closed", func() bool { return conn.GetState() == connectivity.Shutdown })
}

func TestConcurrentStreamsShareOneLogin(t *testing.T) {
	c, admin, ctx := start(t, 1)
	must(admin.Etcd().UserAdd(ctx, "root", "secret"))(t)
	must(admin.Etcd().RoleAdd(ctx, "root"))(t)
	must(admin.Etcd().UserGrantRole(ctx, "root", "root"))(t)
	must(admin.Etcd().AuthEnable(ctx))(t)
	var logins atomic.Int32
	client := c.connect(clientv3.Config{Username: "root", Password: "secret", DialOptions: onCall(func(request any) {
		if _, isLogin := request.(*pb.AuthenticateRequest); isLogin {
			logins.Add(1)
		}
	})})
	logins.Store(0)
	var watches sync.WaitGroup
	for range 20 {
		watches.Go(func() {
			for range client.WatchLeases(ctx, nil) {
				break
			}
		})
	}
	watches.Wait()
	equal(t, logins.Load(), 1)
}

func TestCachesAndObserversNoticeAnotherCluster(t *testing.T) {
	c, old, ctx := start(t, 1)
	next, replacement, _ := start(struct{ testing.TB }{t}, 1)
	must(old.Etcd().Put(ctx, "c/k", "old"))(t)
	must(c.session(old).Campaign(ctx, "e", "old"))(t)
	must(replacement.Etcd().Put(ctx, "c/k", "new"))(t)
	must(next.session(replacement).Campaign(ctx, "e", "new"))(t)
	for range 10 {
		must(replacement.Etcd().Put(ctx, "other", ""))(t)
	}
	proxy := c.proxy(0)
	client := c.connect(clientv3.Config{Endpoints: []string{proxy.address}})
	cache := must(client.NewCache(ctx, "c/", time.Hour))(t)
	leaders := make(chan string, 3)
	go func() {
		for leader := range client.Observe(ctx, "e") {
			leaders <- leader.Value
		}
	}()
	equal(t, receive(t, leaders), "old")
	proxy.leadTo(next.endpoints[0])
	ok(t, c.members[0].Kill())
	c.until("the cache has the new value", func() bool { return string(must(cache.Get(ctx, "c/k"))(t).GetValue()) == "new" })
	equal(t, receive(t, leaders), "new")
}

func TestACacheNoticesOtherDataInAClusterWithTheSameID(t *testing.T) {
	identity := []string{"--initial-advertise-peer-urls", "http://127.0.0.1:1", "--initial-cluster", "n0=http://127.0.0.1:1"}
	c, old, ctx := start(t, 1, identity...)
	next, replacement, _ := start(struct{ testing.TB }{t}, 1, identity...)
	cluster := must(old.Etcd().Put(ctx, "c/k", "old"))(t).Header.ClusterId
	equal(t, must(replacement.Etcd().Put(ctx, "c/k", "new"))(t).Header.ClusterId, cluster)
	proxy := c.proxy(0)
	cache := must(c.connect(clientv3.Config{Endpoints: []string{proxy.address}}).NewCache(ctx, "c/", time.Hour))(t)
	changed := cache.Changed()
	must(old.Etcd().Put(ctx, "c/later", ""))(t)
	receive(t, changed)
	for range 10 {
		must(replacement.Etcd().Put(ctx, "other", ""))(t)
	}
	proxy.leadTo(next.endpoints[0])
	ok(t, c.members[0].Kill())
	c.until("the cache has the new value", func() bool { return string(must(cache.Get(ctx, "c/k"))(t).GetValue()) == "new" })
}

// The race detector is the check.
func TestAReconnectDoesNotRaceWithTheFirstConnection(t *testing.T) {
	c := &cluster{TB: t, endpoints: []string{freeAddress(), freeAddress(), freeAddress()}}
	for range 20 {
		client := c.connect(clientv3.Config{}, tenure.WithRequestTimeout(20*time.Millisecond))
		fails(t, errOf(client.Get(t.Context(), "k")), tenure.ErrUnavailable)
		fails(t, errOf(client.NewSession(t.Context())), tenure.ErrUnavailable)
		ok(t, client.Close())
	}
}

func TestAStrictCacheWithoutALeaseIgnoresItsCopy(t *testing.T) {
	identity := []string{"--initial-advertise-peer-urls", "http://127.0.0.1:1", "--initial-cluster", "n0=http://127.0.0.1:1"}
	c, old, ctx := start(t, 1, identity...)
	next, replacement, _ := start(struct{ testing.TB }{t}, 1, identity...)
	ok(t, old.AllowCaches(ctx, "c/"))
	must(old.Etcd().Put(ctx, "c/k", "old"))(t)
	must(replacement.Etcd().Put(ctx, "c/k", "new"))(t)
	proxy := c.proxy(0)
	cache := must(c.connect(clientv3.Config{Endpoints: []string{proxy.address}}).NewStrictCache(ctx, "c/", tenure.StrictOptions{}))(t)
	proxy.leadTo(next.endpoints[0])
	ok(t, c.members[0].Kill())
	c.until("the lease is lost", func() bool { return !isFromMemory(cache, "c/k") })
	equal(t, c.cached(cache, "c/k"), "new")
	equal(t, string(must(cache.List(ctx, "c/"))(t)[0].Value), "new")
	equal(t, string(must(cache.GetOrFill(ctx, "c/k", time.Hour, nil))(t)), "new")
}

func TestTheFilesForTLSComeFromTheEnvironmentWithTheEndpoints(t *testing.T) {
	for _, name := range []string{"TENURE_CACERT", "TENURE_CERT", "TENURE_CERT_KEY"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "missing.pem")
			t.Setenv("TENURE_ENDPOINTS", "127.0.0.1:1")
			fails(t, errOf(tenure.Connect(clientv3.Config{})), tenure.ErrInvalid)
			t.Setenv("TENURE_ENDPOINTS", "http://127.0.0.1:1")
			must(tenure.Connect(clientv3.Config{}))(t).Close()
		})
	}
}
