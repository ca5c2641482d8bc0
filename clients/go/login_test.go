// Tests of deferred and failed logins. A failed login must not be mistaken for a missing permission, which some calls ignore.

package tenure_test

import (
	"context"
	"iter"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

// refusing returns a client whose matching requests fail with the refusal.
func (c *cluster) refusing(refusal error, matches func(request any) bool) *tenure.Client {
	return c.connect(afterCall(func(request any, err error) error {
		if matches(request) {
			return refusal
		}
		return err
	}))
}

func TestALogoutFailsIfItsLoginFailsBeforeItWaitsForCaches(t *testing.T) {
	c, _, ctx := start(t, 1)
	logOut := func(refusal error) error {
		store := must(c.refusing(refusal, func(request any) bool {
			_, isDeletion := request.(*pb.DeleteRangeRequest)
			return isDeletion
		}).NewWebSessionsIn("shop"))(t)
		return store.End(ctx, c.webSession(store, tenure.WebContent{User: "ann"}, time.Hour).ID())
	}
	ok(t, logOut(rpctypes.ErrGRPCPermissionDenied))
	fails(t, logOut(rpctypes.ErrGRPCAuthFailed), tenure.ErrPermission)
	fails(t, logOut(rpctypes.ErrGRPCUserEmpty), tenure.ErrPermission)
}

func TestAWaiterWhoseLoginFailsDoesNotOvertakeTheSuccessor(t *testing.T) {
	c, client, ctx := start(t, 1)
	overtake := func(name string, refusal error) error {
		var wasRefused atomic.Bool
		session := c.session(c.refusing(refusal, func(request any) bool {
			read, isRead := request.(*pb.RangeRequest)
			matches := isRead && strings.HasSuffix(string(read.Key), "\x00next")
			if matches {
				wasRefused.Store(true)
			}
			return matches
		}))
		leader := must(c.session(client).Campaign(ctx, name, "leader"))(t)
		waiter := background(t, func() (*tenure.Leadership, error) { return session.Campaign(ctx, name, "waiter") })
		c.untilKeys(client, name+"/", 2)
		successor := c.session(client)
		go successor.Campaign(ctx, name, "successor")
		c.untilKeys(client, name+"/", 3)
		go leader.ChooseNext(ctx, "successor")
		c.until("the waiter is refused", wasRefused.Load)
		ok(t, leader.Resign(ctx))
		return errOf(waiter())
	}
	ok(t, overtake("a", rpctypes.ErrGRPCPermissionDenied))
	fails(t, overtake("b", rpctypes.ErrGRPCAuthFailed), tenure.ErrPermission)
}

func TestAnAbandonedClaimIsDeletedAfterFailedLogins(t *testing.T) {
	c, admin, ctx := start(t, 1)
	waiting, giveUp := context.WithCancel(ctx)
	defer giveUp()
	hasReturned := make(chan struct{})
	var readCount atomic.Int32
	session := c.session(c.refusing(rpctypes.ErrGRPCAuthFailed, func(request any) bool {
		txn, isTxn := request.(*pb.TxnRequest)
		if isTxn && len(txn.Failure) > 0 {
			// The claim exists, but the caller does not learn its token.
			giveUp()
			<-hasReturned
		}
		// The caller looks for the claim, and then the sweep does.
		return isTxn && len(txn.Compare) == 0 && readCount.Add(1) <= 3
	}))
	err := errOf(session.Lock(waiting, "a"))
	close(hasReturned)
	fails(t, err, context.Canceled)
	c.untilKeys(admin, "a/", 0)
	ok(t, session.Err())
}

func TestAProgramWithAPasswordStartsFromItsSavedConfiguration(t *testing.T) {
	c, admin, ctx := start(t, 1)
	must(admin.Etcd().Put(ctx, "/config/shop", `{"workers": "new"}`))(t)
	config := c.limitedUser(admin, "/config")
	connect := func(endpoint, password string, timeout time.Duration) (*tenure.Client, error) {
		config.Endpoints, config.Password, config.DialTimeout, config.Context = []string{endpoint}, password, timeout, ctx
		return tenure.Connect(config, tenure.WithRequestTimeout(testTimeout))
	}
	fails(t, errOf(connect(c.endpoints[0], "wrong", testTimeout)), tenure.ErrPermission)

	c.hang(0)
	const brief = 50 * time.Millisecond
	var reader *tenure.ConfigReader
	for _, endpoint := range []string{freeAddress(), c.endpoints[0]} {
		file := t.TempDir() + "/shop.json"
		ok(t, os.WriteFile(file, []byte(`{"workers": "saved"}`), 0o600))
		client := must(connect(endpoint, "secret", brief))(t)
		// The request timeout is longer than the rest of the test.
		reader = must(client.FollowConfig(ctx, "shop", file))(t)
		ok(t, ctx.Err())
		fails(t, reader.Err(), tenure.ErrUnavailable)
		equal[any](t, reader.Latest().Items()["workers"], "saved")
	}
	unused, wrong := must(connect(c.endpoints[0], "secret", brief))(t), must(connect(c.endpoints[0], "wrong", brief))(t)
	c.resume(0)
	c.until("the reader is current", func() bool { return reader.Latest().Items()["workers"] == "new" })
	must(unused.Etcd().Put(ctx, "/config/other", "{}"))(t)
	fails(t, errOf(wrong.ReadConfig(ctx, "shop")), tenure.ErrPermission)
}

func TestADeferredLoginWorksWithoutAuthentication(t *testing.T) {
	c, _, ctx := start(t, 1)
	c.hang(0)
	config := clientv3.Config{Endpoints: c.endpoints, Username: "shop", Password: "secret", DialTimeout: time.Millisecond, Context: ctx}
	client := must(tenure.Connect(config, tenure.WithDeferredLogin(), tenure.WithRequestTimeout(testTimeout)))(t)
	c.resume(0)
	must(client.PutWithTTL(ctx, "k", "", time.Minute))(t)
}

func TestANewPasswordEndsWatchesButNoLock(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(c.limitedUser(admin, "a"))
	root := c.connect(clientv3.Config{Username: "root", Password: "secret"}).Etcd()
	session := must(client.NewSession(ctx, tenure.WithTTL(3*time.Second)))(t)
	lock := must(session.Lock(ctx, "a"))(t)
	awaitRenewal := func() {
		last := session.Remaining()
		c.until("the session is renewed", func() bool {
			ok(t, lock.Context().Err())
			before := last
			last = session.Remaining()
			return last > before
		})
	}
	awaitRenewal()
	next, stop := iter.Pull2(client.WatchPrefix(ctx, "ak", must(root.Put(ctx, "b", ""))(t).Header.Revision))
	defer stop()
	changeAndPut := func(password string) error {
		must(root.UserChangePassword(ctx, "shop", password))(t)
		must(root.Put(ctx, "ak", password))(t)
		_, err, _ := next()
		return err
	}
	// The first change precedes the stream. After the second one, the client logs in again.
	ok(t, changeAndPut("secret"))
	ok(t, changeAndPut("secret"))
	fails(t, changeAndPut("other"), tenure.ErrPermission)
	awaitRenewal()
	c.until("the stream of renewals is suspected", func() bool { return tenure.SuspectMember(client) })
	awaitRenewal()
	awaitRenewal()
}
