// Tests of locks with several holders: entering together, upgrades, resized semaphores, and ephemeral ones.

package tenure_test

import (
	"context"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

// together starts concurrent calls, and returns a function that waits until all have succeeded.
func together[T any](t testing.TB, count int, run func() (T, error)) func() []T {
	var calls []func() (T, error)
	for range count {
		calls = append(calls, background(t, run))
	}
	return func() (results []T) {
		t.Helper()
		for _, call := range calls {
			results = append(results, must(call())(t))
		}
		return results
	}
}

// stalledSession returns a session whose requests to enter a queue wait until proceed is called. keys gets the key of each request.
func (c *cluster) stalledSession() (_ *tenure.Session, keys <-chan string, proceed func()) {
	stalled, proceed := context.WithCancel(c.ctx)
	entering := make(chan string)
	return c.session(c.connect(clientv3.Config{DialOptions: onCall(func(request any) {
		if txn, _ := request.(*pb.TxnRequest); len(txn.GetFailure()) > 0 && len(txn.Success) > 1 {
			select {
			case entering <- string(txn.Success[1].GetRequestPut().Key):
			case <-stalled.Done():
			}
			<-stalled.Done()
		}
	})})), entering, proceed
}

func TestCallersThatCanShareALockEnterTogether(t *testing.T) {
	c, client, ctx := start(t, 1)
	const count = 20
	for _, lock := range []func(*tenure.Session) (*tenure.Lock, error){
		func(s *tenure.Session) (*tenure.Lock, error) { return s.LockShared(ctx, "a") },
		func(s *tenure.Session) (*tenure.Lock, error) { return s.TryLockShared(ctx, "a") },
		func(s *tenure.Session) (*tenure.Lock, error) { return s.Acquire(ctx, "a", count) },
		func(s *tenure.Session) (*tenure.Lock, error) { return s.TryAcquireEphemeral(ctx, "a", count) },
	} {
		session, keys, proceed := c.stalledSession()
		locks := together(t, count, func() (*tenure.Lock, error) { return lock(session) })
		for seen := map[string]bool{}; len(seen) < count; {
			seen[receive(t, keys)] = true
		}
		proceed()
		ok(t, locks()[0].Unlock(ctx))
		equal(t, c.keyCount(client, "a/"), count-1)
		ok(t, session.Close())
	}
}

func TestAReaderDoesNotOvertakeAWriterThatHasNotEnteredYet(t *testing.T) {
	c, client, ctx := start(t, 1)
	session, _, proceed := c.stalledSession()
	impatient, giveUp := context.WithCancel(ctx)
	var callers []func() (*tenure.Lock, error)
	for i, lock := range []func() (*tenure.Lock, error){
		func() (*tenure.Lock, error) { return session.LockShared(ctx, "a") },
		func() (*tenure.Lock, error) { return session.Lock(ctx, "a") },
		func() (*tenure.Lock, error) { return session.Lock(impatient, "a") },
		func() (*tenure.Lock, error) { return session.LockShared(ctx, "a") },
	} {
		callers = append(callers, background(t, lock))
		c.until("the caller waits", func() bool { return tenure.EntryGroupCount(session, "a") == i+1 })
	}
	giveUp()
	fails(t, errOf(callers[2]()), context.Canceled)
	proceed()
	c.untilKeys(client, "a/", 3)
	// Only the nearest claim is shared.
	fails(t, errOf(c.session(client).TryLockShared(ctx, "a")), tenure.ErrLocked)
	for _, i := range []int{0, 1, 3} {
		ok(t, must(callers[i]())(t).Unlock(ctx))
	}
}

func TestOnlyASoleReaderCanUpgrade(t *testing.T) {
	c, client, ctx := start(t, 1)
	session, other := c.session(client), c.session(client)
	must(other.Lock(ctx, "a/longer"))(t)
	first, second := must(session.LockShared(ctx, "a"))(t), must(session.LockShared(ctx, "a"))(t)
	fails(t, errOf(first.Upgrade(ctx)), tenure.ErrLocked)
	fails(t, errOf(second.Upgrade(ctx)), tenure.ErrLocked)
	ok(t, second.Unlock(ctx))
	fails(t, errOf(second.Upgrade(ctx)), tenure.ErrLost)

	writer := must(first.Upgrade(ctx))(t)
	equal(t, writer.Token(), first.Token())
	fails(t, errOf(writer.Upgrade(ctx)), tenure.ErrInvalid)
	fails(t, errOf(first.Upgrade(ctx)), tenure.ErrLocked)
	fails(t, errOf(other.TryLockShared(ctx, "a")), tenure.ErrLocked)
	ok(t, writer.Unlock(ctx))
	fails(t, errOf(other.TryLock(ctx, "a")), tenure.ErrLocked)

	broken := must(other.TryLockShared(ctx, "a"))(t)
	must(client.Etcd().Delete(ctx, "a/", clientv3.WithPrefix()))(t)
	fails(t, errOf(broken.Upgrade(ctx)), tenure.ErrLost)
	c.untilKeys(client, "a/", 0)
}

func TestAnUpgradeStaysAheadOfAWaitingWriter(t *testing.T) {
	c, client, ctx := start(t, 1)
	reader := must(c.session(client).LockShared(ctx, "a"))(t)
	waiter, locked := c.session(client), make(chan error, 1)
	go func() { locked <- errOf(waiter.Lock(ctx, "a")) }()
	c.untilKeys(client, "a/", 2)
	writer := must(reader.Upgrade(ctx))(t)
	ok(t, reader.Unlock(ctx))
	must(writer.Txn(ctx).Then(clientv3.OpPut("k", "")).Commit())(t)
	equal(t, len(locked), 0)
	ok(t, writer.Unlock(ctx))
	ok(t, <-locked)
}

func TestAResizedSemaphoreAcceptsItsEarlierNumbers(t *testing.T) {
	c, admin, ctx := start(t, 1)
	var historyReads atomic.Int32
	session := c.session(c.connect(clientv3.Config{DialOptions: onCall(func(request any) {
		if read, _ := request.(*pb.RangeRequest); read.GetRevision() > 0 {
			historyReads.Add(1)
		}
	})}))
	resize := func(name string, numbers ...int) {
		for _, permits := range numbers {
			ok(t, admin.Resize(ctx, name, permits))
		}
	}
	resize("s", 1, 5, 2)
	must(session.TryAcquire(ctx, "s", 1))(t)
	before := historyReads.Load()
	must(session.TryAcquire(ctx, "s", 1))(t)
	equal(t, historyReads.Load(), before)
	fails(t, errOf(session.TryAcquire(ctx, "s", 5)), tenure.ErrLocked)
	fails(t, errOf(session.TryAcquire(ctx, "s", 9)), tenure.ErrInvalid)

	must(admin.Etcd().Delete(ctx, "s"))(t)
	resize("s", 3, 4)
	fails(t, errOf(session.TryAcquire(ctx, "s", 1)), tenure.ErrInvalid)
	must(admin.Etcd().Compact(ctx, must(admin.Get(ctx, "s"))(t).Header.Revision))(t)
	must(session.TryAcquire(ctx, "s", 1))(t)

	for range 17 {
		resize("long", 1)
	}
	fails(t, errOf(session.TryAcquire(ctx, "long", 9)), tenure.ErrInvalid)
	resize("long", 1)
	must(session.TryAcquire(ctx, "long", 9))(t)
}

func TestAnEphemeralSemaphoreNeedsOnlyItsClaims(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(c.limitedUser(admin, "s/"))
	session := c.session(client)
	acquire := func() (*tenure.Lock, error) { return session.AcquireEphemeral(ctx, "s", 2) }
	fails(t, errOf(session.AcquireEphemeral(ctx, "s", 0)), tenure.ErrInvalid)
	first := must(acquire())(t)
	equal(t, string(must(client.Get(ctx, "s/", clientv3.WithPrefix()))(t).Kvs[0].Value), "\x00permitted 2")
	fails(t, errOf(session.TryAcquireEphemeral(ctx, "s", 3)), tenure.ErrLocked)
	second := must(acquire())(t)
	fails(t, errOf(session.TryAcquireEphemeral(ctx, "s", 2)), tenure.ErrLocked)
	c.untilKeys(client, "s/", 2)
	third := background(t, acquire)
	c.untilKeys(client, "s/", 3)
	ok(t, first.Unlock(ctx))
	ok(t, must(third())(t).Unlock(ctx))
	ok(t, second.Unlock(ctx))
	equal(t, c.keyCount(client, "s/"), 0)
}
