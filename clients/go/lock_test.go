// Tests of locks and elections.

package tenure_test

import (
	"context"
	"errors"
	"iter"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	tenure "github.com/tenure/tenure/clients/go"
)

func TestWaitersGetTheLockInOrder(t *testing.T) {
	c, client, ctx := start(t, 1)
	holder := must(c.session(client).Lock(ctx, "a"))(t)
	var waiters []func() (*tenure.Lock, error)
	for i := range int64(3) {
		session := c.session(client)
		waiters = append(waiters, background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") }))
		c.untilKeys(client, "a/", i+2)
	}
	for _, waiter := range waiters {
		derived, cancel := context.WithTimeout(holder.Context(), testTimeout)
		ok(t, holder.Unlock(derived))
		cancel()
		c.lost(holder.Context(), tenure.Released)
		next := must(waiter())(t)
		equal(t, next.Token() > holder.Token(), true)
		holder = next
	}
}

func TestGoroutinesAndSessionsExcludeEachOther(t *testing.T) {
	c, client, ctx := start(t, 1)
	sessions := []*tenure.Session{c.session(client), c.session(client)}
	var inside sync.Mutex
	var workers sync.WaitGroup
	for i := range 6 {
		workers.Go(func() {
			for range 10 {
				lock, err := sessions[i%2].Lock(ctx, "a")
				if err != nil || !inside.TryLock() {
					t.Errorf("two holders, or %v", err)
					return
				}
				_, err = lock.Txn(ctx).Then(clientv3.OpPut("count", "")).Commit()
				inside.Unlock()
				if unlockErr := lock.Unlock(ctx); err != nil || unlockErr != nil {
					t.Error(err, unlockErr)
				}
			}
		})
	}
	workers.Wait()
	equal(t, must(client.Get(ctx, "count"))(t).Kvs[0].Version, 60)
}

func TestWaitersThatGiveUpLeaveNoClaim(t *testing.T) {
	c, client, ctx := start(t, 1)
	first, second := c.session(client), c.session(client)
	must(first.Lock(ctx, "a"))(t)
	for _, session := range []*tenure.Session{first, second} {
		fails(t, errOf(session.TryLock(ctx, "a")), tenure.ErrLocked)
		// Some of these end while the request is on its way.
		for timeout := 50 * time.Microsecond; timeout < 200*time.Millisecond; timeout *= 2 {
			limited, cancel := context.WithTimeout(ctx, timeout)
			fails(t, errOf(session.Lock(limited, "a")), context.DeadlineExceeded)
			cancel()
		}
	}
	c.untilKeys(client, "a/", 1)
}

func TestReentryAndLongerNames(t *testing.T) {
	c, client, ctx := start(t, 1)
	other := c.session(client)
	must(other.Lock(ctx, "a/b"))(t)
	must(client.Etcd().Put(ctx, "a/semaphore", "3"))(t)
	outer := must(c.session(client).TryLock(ctx, "a"))(t)
	inner := must(outer.Reenter())(t)
	ok(t, outer.Unlock(ctx))
	ok(t, outer.Unlock(ctx))
	fails(t, errOf(outer.Reenter()), tenure.ErrLost)
	ok(t, inner.Err())
	fails(t, errOf(other.TryLock(ctx, "a")), tenure.ErrLocked)
	ok(t, inner.Unlock(ctx))
	must(other.TryLock(ctx, "a"))(t)
}

func TestDeletedClaimsAreLost(t *testing.T) {
	c, client, ctx := start(t, 1)
	session, other := c.session(client), c.session(client)
	lock := must(session.Lock(ctx, "a"))(t)
	response := must(lock.Txn(ctx).If(clientv3.Compare(clientv3.Version("k"), ">", 0)).Else(clientv3.OpPut("k", "1")).Commit())(t)
	equal(t, response.Succeeded, false)
	waiter := background(t, func() (*tenure.Lock, error) { return other.Lock(ctx, "a") })
	c.untilKeys(client, "a/", 2)

	must(client.Etcd().Delete(ctx, "a/", clientv3.WithPrefix()))(t)
	fails(t, errOf(lock.Txn(ctx).Then(clientv3.OpPut("k", "2")).Commit()), tenure.ErrLost)
	equal(t, must(client.Etcd().Txn(ctx).If(lock.Guard()).Commit())(t).Succeeded, false)
	equal(t, string(must(client.Get(ctx, "k"))(t).Kvs[0].Value), "1")
	ok(t, must(waiter())(t).Unlock(ctx))
	fails(t, lock.Unlock(ctx), tenure.ErrLost)

	lock = must(session.Lock(ctx, "a"))(t)
	must(client.Etcd().Delete(ctx, "a/", clientv3.WithPrefix()))(t)
	c.lost(lock.Context(), tenure.ClaimDeleted)
	ok(t, session.Err())
}

func TestEtcdsMutexSharesTheLock(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := c.session(client)
	mutex := concurrency.NewMutex(must(concurrency.NewSession(client.Etcd()))(t), "a")
	ok(t, mutex.Lock(ctx))
	fails(t, errOf(session.TryLock(ctx, "a")), tenure.ErrLocked)
	waiter := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
	c.untilKeys(client, "a/", 2)
	ok(t, mutex.Unlock(ctx))
	lock := must(waiter())(t)
	fails(t, mutex.TryLock(ctx), concurrency.ErrLocked)
	ok(t, lock.Unlock(ctx))
	ok(t, mutex.TryLock(ctx))
}

func TestACallThatWouldWaitForItsOwnCallerFails(t *testing.T) {
	c, client, _ := start(t, 1)
	session := c.session(client)
	nested := func(ctx context.Context, leadership *tenure.Leadership) error {
		derived, cancel := context.WithCancel(ctx)
		defer cancel()
		fails(t, errOf(session.Lock(derived, "e")), tenure.ErrInvalid)
		fails(t, errOf(session.LockShared(leadership.Context(), "e")), tenure.ErrInvalid)
		fails(t, errOf(session.TryLock(ctx, "e")), tenure.ErrLocked)
		ok(t, must(session.Lock(ctx, "other"))(t).Unlock(ctx))
		return client.Lead(ctx, "e", "", func(context.Context, *tenure.Leadership) error { return nil })
	}
	lead := background(t, func() (any, error) { return nil, client.Lead(t.Context(), "e", "", nested) })
	fails(t, errOf(lead()), tenure.ErrInvalid)

	reader := must(session.LockShared(t.Context(), "a"))(t)
	second := must(session.LockShared(reader.Context(), "a"))(t)
	writer := background(t, func() (any, error) { return session.Lock(context.WithoutCancel(reader.Context()), "a") })
	c.untilKeys(client, "a/", 3)
	ok(t, errors.Join(second.Unlock(t.Context()), reader.Unlock(t.Context())))
	must(writer())(t)
}

func TestObserversSeeEachLeader(t *testing.T) {
	c, client, ctx := start(t, 1)
	fails(t, errOf(client.Leader(ctx, "e")), tenure.ErrNoLeader)
	next, stop := iter.Pull2(client.Observe(ctx, "e"))
	defer stop()
	sees := func(want string) {
		leader, err, _ := next()
		equal(t, must(leader, err)(t).Value, want)
	}
	sees("")
	first, session := must(c.session(client).Campaign(ctx, "e", "one"))(t), c.session(client)
	second := background(t, func() (*tenure.Leadership, error) { return session.Campaign(ctx, "e", "two") })
	ok(t, first.Proclaim(ctx, "uno"))
	c.untilKeys(client, "e/", 2)
	ok(t, first.Resign(ctx))
	equal(t, must(second())(t).Token(), must(client.Leader(ctx, "e"))(t).Token)
	fails(t, first.Proclaim(ctx, "again"), tenure.ErrLost)
	ok(t, session.Close())
	for _, value := range []string{"one", "uno", "two", ""} {
		sees(value)
	}
}

func TestAnObserverMayCancelAndBreak(t *testing.T) {
	c, client, ctx := start(t, 1)
	observing, cancel := context.WithCancel(ctx)
	defer cancel()
	for leader, err := range client.Observe(observing, "e") {
		if must(leader, err)(t).Value == "one" {
			cancel()
			break
		}
		must(c.session(client).Campaign(ctx, "e", "one"))(t)
	}
}

func TestAHolderLearnsWhyItsLockWasBroken(t *testing.T) {
	c, client, ctx := start(t, 1)
	lock := must(c.session(client).Lock(ctx, "a"))(t)
	equal(t, must(lock.BreakReason(ctx))(t), "")
	ok(t, exec.Command(os.Getenv("TENURE_BIN"), "--endpoints", c.endpoints[0], "--dial-timeout=60s", "--command-timeout=60s",
		"lock", "break", "a", "--reason", "it hangs").Run())
	c.lost(lock.Context(), tenure.ClaimDeleted)
	equal(t, must(lock.BreakReason(ctx))(t), "it hangs")
}
