// Tests of members that hang, and of requests that must fail.

package tenure_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"
	"google.golang.org/grpc/resolver"

	tenure "github.com/tenure/tenure/clients/go"
)

func TestAMemberThatHangsStallsNothing(t *testing.T) {
	c, admin, ctx := start(t, 3)
	status := must(admin.Etcd().Status(ctx, c.endpoints[0]))(t)
	follower := 0
	if status.Leader == status.Header.MemberId {
		follower = 1
	}
	// Each client starts with the follower, and must notice in its own way that it hangs.
	connect := func() *tenure.Client {
		client := c.connect(clientv3.Config{Endpoints: c.endpoints[follower : follower+1]})
		must(client.Get(ctx, "ready"))(t)
		return client
	}
	clients := []*tenure.Client{connect(), connect(), connect()}
	renewed := must(clients[0].NewSession(ctx, tenure.WithTTL(8*time.Second)))(t)
	lock, session := must(c.session(clients[1]).Lock(ctx, "a"))(t), c.session(clients[2])
	waiter := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
	c.untilKeys(admin, "a/", 2)
	c.hang(follower)
	before := time.Now().Add(renewed.Remaining())
	for _, client := range clients {
		client.Etcd().SetEndpoints(c.endpoints...)
	}
	ok(t, lock.Unlock(ctx))
	must(waiter())(t)
	c.until("the session is renewed", func() bool { return time.Now().Add(renewed.Remaining()).After(before.Add(time.Second)) })
	ok(t, renewed.Err())
}

func TestAClaimThatArrivesLateIsDeleted(t *testing.T) {
	c, client, ctx := start(t, 1)
	proxy := c.proxy(0)
	session := c.session(c.connect(clientv3.Config{Endpoints: []string{proxy.address}}))
	proxy.block()
	limited, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	fails(t, errOf(session.Lock(limited, "a")), context.DeadlineExceeded)
	proxy.open()
	ok(t, must(session.Lock(ctx, "a"))(t).Unlock(ctx))
	// The same as the request without an answer.
	must(client.Etcd().Put(ctx, fmt.Sprintf("a/%x", session.ID()), "", clientv3.WithLease(session.ID())))(t)
	must(c.session(client).Lock(ctx, "a"))(t)
	ok(t, session.Err())
}

func TestAHolderWithoutAnswersIsAtRiskAndThenLost(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := must(client.NewSession(ctx, tenure.WithTTL(9*time.Second)))(t)
	lock := must(session.Lock(ctx, "a"))(t)
	c.hang(0)
	limited, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	fails(t, errOf(lock.Txn(limited).Then(clientv3.OpPut("k", "")).Commit()), context.DeadlineExceeded)
	receive(t, session.Risk())
	equal(t, session.State() != tenure.Held, true)
	c.lost(lock.Context(), tenure.DeadlinePassed)
	c.resume(0)
	must(c.session(client).Lock(ctx, "a"))(t)
	equal(t, session.State(), tenure.Lost)
	fails(t, errOf(session.Lock(ctx, "b")), tenure.ErrLost)
}

// lateTimer is a context whose deadline has passed some time before it ends.
type lateTimer struct{ context.Context }

func (lateTimer) Deadline() (time.Time, bool) { return time.Unix(0, 0), true }

func TestAPassedDeadlineIsNoOutage(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := c.session(client)
	limited, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	err := errOf(session.Lock(lateTimer{limited}, "a"))
	fails(t, err, context.DeadlineExceeded)
	equal(t, errors.Is(err, tenure.ErrUnavailable), false)
}

func TestAnUnreachableCluster(t *testing.T) {
	config := clientv3.Config{Endpoints: []string{freeAddress()}, DialTimeout: 100 * time.Millisecond, Logger: zap.NewNop()}
	client := must(tenure.Connect(config, tenure.WithRequestTimeout(200*time.Millisecond)))(t)
	err := errOf(client.NewSession(t.Context()))
	fails(t, err, tenure.ErrUnavailable)
	equal(t, strings.Contains(err.Error(), config.Endpoints[0]), true)
	ok(t, client.Close())
	fails(t, errOf(client.NewSession(t.Context())), tenure.ErrClosed)
	config.Username, config.Password = "user", "secret"
	client = must(tenure.Connect(config, tenure.WithRequestTimeout(200*time.Millisecond)))(t)
	fails(t, errOf(client.NewSession(t.Context())), tenure.ErrUnavailable)
	ok(t, client.Close())
}

func TestWrongArguments(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := c.session(client)
	for _, err := range []error{
		errOf(tenure.New(nil)),
		errOf(tenure.New(client.Etcd(), tenure.WithRequestTimeout(0))),
		errOf(tenure.Connect(clientv3.Config{})),
		errOf(tenure.Connect(clientv3.Config{Endpoints: []string{"127.0.0.1"}})),
		errOf(tenure.Connect(clientv3.Config{Endpoints: []string{"127.0.0.1:1,127.0.0.1:2"}})),
		errOf(tenure.Connect(clientv3.Config{Endpoints: []string{"http://bob:secret@127.0.0.1:1"}})),
		errOf(tenure.Connect(clientv3.Config{Endpoints: c.endpoints, Username: "alone"})),
		errOf(client.NewSession(ctx, tenure.WithTTL(10))),
		errOf(client.NewSession(ctx, tenure.WithHolder("\xff"))),
		errOf(client.Grant(ctx, tenure.Spec{})),
		errOf(client.Grant(ctx, tenure.Spec{TTL: time.Second, Grace: -1})),
		errOf(client.Grant(ctx, tenure.Spec{TTL: time.Second, Resource: "a//b"})),
		errOf(client.GrantBatch(ctx, slices.Repeat([]tenure.Spec{{TTL: time.Second}}, 10_001))),
		errOf(client.NewCache(ctx, "c/", -1)),
		errOf(must(client.NewCache(ctx, "c/", time.Second))(t).Get(ctx, "other")),
		errOf(client.Leader(ctx, "")),
		errOf(client.Resolver().Build(resolver.Target{}, nil, resolver.BuildOptions{})),
		errOf(session.Lock(ctx, "")),
		errOf(session.Campaign(ctx, "e", "\x00shared")),
		errOf(session.Txn(ctx).Commit()),
		session.Revoke(ctx, strings.Repeat("x", 257)),
	} {
		fails(t, err, tenure.ErrInvalid)
	}
	ok(t, session.Err())
	ok(t, client.Close())
	c.lost(session.Context(), tenure.Released)
}

func TestLocksPassOnInAFullStore(t *testing.T) {
	c, client, ctx := start(t, 1, "--quota-backend-bytes", "1048576")
	lock, session := must(c.session(client).Lock(ctx, "a"))(t), c.session(client)
	waiter := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
	c.untilKeys(client, "a/", 2)
	c.fillStore(client)
	fails(t, errOf(lock.Txn(ctx).Then(clientv3.OpPut("k", strings.Repeat("x", 100_000))).Commit()), tenure.ErrStoreFull)
	fails(t, errOf(session.Campaign(ctx, "e", strings.Repeat("x", 100_000))), tenure.ErrStoreFull)
	ok(t, lock.Unlock(ctx))
	ok(t, must(waiter())(t).Unlock(ctx))
	ok(t, session.Close())
}

func TestALimitedUserWithTLS(t *testing.T) {
	dir := t.TempDir()
	must(exec.Command(os.Getenv("TENURE_BIN"), "cert", "init", "n=127.0.0.1", "--dir", dir).Output())(t)
	c := launch(t, 1, "https", "--cert-file", dir+"/n.pem", "--key-file", dir+"/n.key")
	config := clientv3.Config{TLS: &tls.Config{RootCAs: x509.NewCertPool()}, Endpoints: c.endpoints, Logger: zap.NewNop()}
	config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile(dir + "/ca.pem"))(t))
	anonymous, ctx := c.connect(config), c.ctx
	must(anonymous.Get(ctx, "ready"))(t)
	admin := anonymous.Etcd()
	for _, name := range []string{"root", "shop"} {
		must(admin.UserAdd(ctx, name, "secret"))(t)
		must(admin.RoleAdd(ctx, name))(t)
		must(admin.UserGrantRole(ctx, name, name))(t)
	}
	must(admin.RoleGrantPermission(ctx, "shop", "a/", "a0", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	must(admin.AuthEnable(ctx))(t)

	fails(t, errOf(anonymous.NewSession(ctx)), tenure.ErrPermission)
	config.Username, config.Password = "shop", "wrong"
	fails(t, errOf(tenure.Connect(config)), tenure.ErrPermission)
	config.Password = "secret"
	client := c.connect(config)
	first, second := c.session(client), must(client.NewSession(ctx, tenure.WithTTL(6*time.Second)))(t)
	fails(t, errOf(first.Lock(ctx, "b")), tenure.ErrPermission)
	fails(t, errOf(client.NewCache(ctx, "b/", time.Second)), tenure.ErrPermission)
	for _, err := range client.Observe(ctx, "b") {
		fails(t, err, tenure.ErrPermission)
	}
	lock := must(first.Lock(ctx, "a"))(t)
	fails(t, errOf(lock.Txn(ctx).Then(clientv3.OpPut("b", "")).Commit()), tenure.ErrPermission)
	waiter := background(t, func() (*tenure.Lock, error) { return second.Lock(ctx, "a") })
	c.untilKeys(client, "a/", 2)
	equal(t, len(must(must(client.NewCache(ctx, "a/", 0))(t).List(ctx, "a/"))(t)), 2)

	// Setting the password ends all logins of the user.
	config.Username = "root"
	must(c.connect(config).Etcd().UserChangePassword(ctx, "shop", "secret"))(t)
	later := time.Now().Add(second.Remaining() + time.Second)
	c.until("the session is renewed", func() bool { return time.Now().Add(second.Remaining()).After(later) })
	ok(t, lock.Unlock(ctx))
	ok(t, must(waiter())(t).Unlock(ctx))
	ok(t, second.Close())
}

func TestAClientWithANamespaceIsRefused(t *testing.T) {
	_, client, _ := start(t, 1)
	etcd := client.Etcd()
	etcd.KV = namespace.NewKV(etcd.KV, "app/")
	fails(t, errOf(tenure.New(etcd)), tenure.ErrInvalid)
}
