// Tests of the kinds of leases, their TTLs, their ends, and the lease table.

package tenure_test

import (
	"context"
	"iter"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// row returns a live lease as the cluster sees it, or nil.
func (c *cluster) row(client *tenure.Client, id tenure.LeaseID) *tenurepb.Lease {
	return append(must(client.List(c.ctx, &tenurepb.ListRequest{Ids: []int64{int64(id)}}))(c), nil)[0]
}

func TestChildrenWithoutATTLLearnOfTheirEnd(t *testing.T) {
	c, client, ctx := start(t, 1)
	other, parent := c.connect(clientv3.Config{}), c.session(client)
	child := func(parent tenure.LeaseID, resource string) *tenure.Lease {
		return must(client.Grant(ctx, tenure.Spec{Parent: parent, Resource: resource}))(t)
	}
	revoked, kept, broken := child(parent.ID(), ""), child(parent.ID(), ""), child(parent.ID(), "r")
	grandchild := child(revoked.ID(), "")
	losses := make(chan *tenure.LostError, 2)
	revoked.OnLost(func(lost *tenure.LostError) { losses <- lost })
	ok(t, other.Revoke(ctx, "", revoked.ID()))
	equal(t, receive(t, losses).Loss, tenure.LeaseEnded)
	c.lost(grandchild.Context(), tenure.ParentLost)
	ok(t, kept.Err())

	ok(t, c.program("lock", "break", "r").Run())
	c.lost(broken.Context(), tenure.ClaimDeleted)
	c.until("the lost child is revoked", func() bool { return c.row(client, broken.ID()) == nil })
}

func TestARevokeContinuesAfterItsContextHasEnded(t *testing.T) {
	c, client, ctx := start(t, 1)
	parent := c.session(client)
	child := must(client.Grant(ctx, tenure.Spec{Parent: parent.ID(), Resource: "r"}))(t)
	ended, cancel := context.WithCancel(ctx)
	cancel()
	fails(t, child.Revoke(ended, "cancelled"), context.Canceled)
	must(parent.Lock(ctx, "r"))(t)
	end := must(child.End(ctx))(t)
	equal(t, end.Released && end.Reason == "cancelled", true)
	ok(t, parent.Revoke(parent.Context(), ""))
}

func TestAChildWhoseGrantIsAnsweredLateIsRevoked(t *testing.T) {
	c, client, ctx := start(t, 1)
	parent := c.session(client)
	c.hang(0)
	limited, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	fails(t, errOf(client.Grant(limited, tenure.Spec{Parent: parent.ID(), Resource: "r"})), context.DeadlineExceeded)
	c.resume(0)
	c.until("the child has ended", func() bool { return len(must(client.List(ctx, &tenurepb.ListRequest{Ended: true}))(t)) == 1 })
}

func TestOnlyTheSecretRenewsAHolderOnlyLease(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := must(client.NewSession(ctx, tenure.WithHolderOnly(), tenure.WithTTL(time.Minute)))(t)
	renew := func(secret string) error {
		command := c.program("lease", "keep-alive", "--once", strconv.FormatInt(int64(session.ID()), 16))
		command.Env = append(os.Environ(), "TENURE_LEASE_SECRET="+secret)
		return command.Run()
	}
	ok(t, renew(session.Secret()))
	equal(t, renew(strings.Repeat("x", 16)) != nil, true)
	ok(t, session.SetTTL(ctx, 2*time.Minute))
	ok(t, session.Close())
	equal(t, must(session.End(ctx))(t).Released, true)
	// There is no authentication.
	equal(t, errOf(client.NewSession(ctx, tenure.WithReserved())) != nil, true)
}

func TestATTLCanChange(t *testing.T) {
	c, client, ctx := start(t, 1)
	lease := must(client.Grant(ctx, tenure.Spec{TTL: time.Minute}))(t)
	for _, ttl := range []time.Duration{time.Hour, 30 * time.Second} {
		ok(t, lease.SetTTL(ctx, ttl))
		equal(t, lease.TTL(), ttl)
		equal(t, c.row(client, lease.ID()).TtlMs, uint64(ttl.Milliseconds()))
		equal(t, lease.Remaining() > 50*time.Minute && lease.State() == tenure.Held, true)
	}
}

func TestATTLAdaptsToSlowRenewals(t *testing.T) {
	c, client, ctx := start(t, 1)
	proxy := c.proxy(0)
	slow := c.connect(clientv3.Config{Endpoints: []string{proxy.address}})
	session := must(slow.NewSession(ctx, tenure.WithTTL(4*time.Second), tenure.WithAdaptiveTTL(4*time.Second, time.Minute)))(t)
	// After the first renewal, the connection is open.
	before := time.Now().Add(session.Remaining())
	c.until("it is renewed", func() bool { return time.Now().Add(session.Remaining()).After(before.Add(100 * time.Millisecond)) })
	proxy.delay.Store(int64(550 * time.Millisecond))
	c.until("the TTL has grown", func() bool { return session.TTL() > 5*time.Second })
	equal(t, c.row(client, session.ID()).TtlMs > 5000, true)
	ok(t, session.Err())
}

// lines passes on what a logger writes, and drops what nobody reads.
type lines chan string

func (l lines) Write(line []byte) (int, error) {
	select {
	case l <- string(line):
	default:
	}
	return len(line), nil
}

func TestASessionRecoversItsKeysButNotItsLocks(t *testing.T) {
	c, admin, ctx := start(t, 1)
	proxy, log := c.proxy(0), make(lines, 1000)
	client := c.connect(clientv3.Config{Endpoints: []string{proxy.address}}, tenure.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	session := must(client.NewSession(ctx, tenure.WithTTL(4*time.Second), tenure.WithGrace(time.Minute), tenure.WithHolderOnly()))(t)
	must(client.Txn(ctx).Then(clientv3.OpPut("k", "", clientv3.WithLease(session.ID()))).Commit())(t)
	lock := must(session.LockShared(ctx, "a"))(t)
	must(session.LockShared(ctx, "a"))(t)
	risks, losses := make(chan bool, 100), make(chan *tenure.LostError, 1)
	session.OnRisk(func() { risks <- true })
	lock.OnLost(func(lost *tenure.LostError) { losses <- lost })
	proxy.block()
	receive(t, risks)
	equal(t, receive(t, losses).Loss, tenure.DeadlinePassed)
	c.until("the lease is late", func() bool { return c.row(admin, session.ID()).State == tenurepb.State_LATE })
	proxy.open()

	recovered := must(session.Recover(ctx))(t)
	equal(t, recovered.ID(), session.ID())
	equal(t, must(admin.Get(ctx, "a/", clientv3.WithPrefix()))(t).Count, 0)
	equal(t, must(admin.Get(ctx, "k"))(t).Count, 1)
	fails(t, errOf(session.Recover(ctx)), tenure.ErrInvalid)
	again := must(recovered.Lock(ctx, "a"))(t)
	fails(t, lock.Unlock(ctx), tenure.ErrLost)
	must(again.Txn(ctx).Commit())(t)
	for line := ""; !strings.Contains(line, "a lease is back"); line = receive(t, log) {
		equal(t, strings.Contains(line, session.Secret()), false)
	}
	ok(t, admin.Revoke(ctx, "", session.ID()))
	fails(t, errOf(recovered.Recover(ctx)), tenure.ErrLost)
}

func TestKeysOutliveTheProgramAndExpire(t *testing.T) {
	c, client, ctx := start(t, 1)
	writer := c.connect(clientv3.Config{})
	long := must(writer.PutWithTTL(ctx, "codes/long", "4711", time.Hour))(t)
	must(writer.PutWithTTL(ctx, "codes/short", "", 100*time.Millisecond))(t)
	ok(t, writer.Close())
	c.untilKeys(client, "codes/", 1)
	equal(t, strings.Contains(string(must(c.program("get", "codes/long").Output())(t)), "4711"), true)

	holds := func(left time.Duration) bool {
		return must(client.Txn(ctx).If(tenure.Active(long, left)).Commit())(t).Succeeded
	}
	equal(t, holds(time.Minute), true)
	equal(t, holds(2*time.Hour), false)
	ok(t, client.Revoke(ctx, "", long))
	equal(t, holds(0), false)
}

func TestAWatchOfLeasesMissesNoEnd(t *testing.T) {
	c, admin, ctx := start(t, 1)
	proxy := c.proxy(0)
	next, stop := iter.Pull2(c.connect(clientv3.Config{Endpoints: []string{proxy.address}}).WatchLeases(ctx, nil))
	defer stop()
	read := func() tenure.LeaseChanges {
		changes, err, _ := next()
		return must(changes, err)(t)
	}
	equal(t, len(read().Leases), 0)
	session := c.session(admin)
	equal(t, read().Leases[0].Id, int64(session.ID()))
	proxy.open()
	ok(t, session.Close())
	changes := read()
	equal(t, changes.Reconnected && changes.Leases[0].State == tenurepb.State_REVOKED, true)
}

func TestWrongTerms(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := c.session(client)
	child := must(client.Grant(ctx, tenure.Spec{Parent: session.ID()}))(t)
	adaptive := must(client.NewSession(ctx, tenure.WithAdaptiveTTL(time.Minute, time.Hour)))(t)
	for _, err := range []error{
		errOf(tenure.New(client.Etcd(), tenure.WithLogger(nil))),
		errOf(tenure.TLSFiles{CA: "missing.pem"}.DialOption()),
		errOf(tenure.TLSFiles{CA: "go.mod"}.DialOption()),
		errOf(tenure.TLSFiles{Cert: "go.mod"}.DialOption()),
		errOf(tenure.TLSFiles{Cert: "go.mod", Key: "go.mod"}.DialOption()),
		errOf(client.NewSession(ctx, tenure.WithAdaptiveTTL(time.Hour, time.Minute))),
		errOf(client.Grant(ctx, tenure.Spec{TTL: time.Minute, HolderOnly: true, Secret: "short"})),
		errOf(client.Grant(ctx, tenure.Spec{TTL: time.Minute, Secret: strings.Repeat("x", 16)})),
		errOf(client.GrantDetached(ctx, tenure.Spec{TTL: time.Minute, HolderOnly: true})),
		errOf(client.PutWithTTL(ctx, "k", "", 0)),
		errOf(client.PutWithTTL(ctx, "", "", time.Minute)),
		errOf(session.Acquire(ctx, "s", 0)),
		errOf(child.Recover(ctx)),
		client.Resize(ctx, "s", -1),
		client.Lead(ctx, "e", "", nil),
		session.SetTTL(ctx, time.Millisecond),
		child.SetTTL(ctx, time.Minute),
		adaptive.SetTTL(ctx, time.Minute),
	} {
		fails(t, err, tenure.ErrInvalid)
	}
	for _, err := range client.WatchPrefix(ctx, "a", -1) {
		fails(t, err, tenure.ErrInvalid)
	}
}
