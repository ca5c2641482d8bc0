// Tests of api.Lock and api.Semaphore. The contenders use different agents.

package consul

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

// A guard is a lock or a semaphore. The channel is closed when the holder loses it.
type guard struct {
	acquire func(stop <-chan struct{}) (<-chan struct{}, error)
	release func() error
	destroy func() error
}

func newLock(t *testing.T, client *api.Client, options api.LockOptions) guard {
	options.Key = t.Name()
	lock, err := client.LockOpts(&options)
	check(t, err)
	return guard{lock.Lock, lock.Unlock, lock.Destroy}
}

func newSemaphore(t *testing.T, client *api.Client, options api.SemaphoreOptions) guard {
	options.Prefix = t.Name()
	semaphore, err := client.SemaphoreOpts(&options)
	check(t, err)
	return guard{semaphore.Acquire, semaphore.Release, semaphore.Destroy}
}

// hold waits for the guard.
func (g guard) hold(t *testing.T) (lost <-chan struct{}) {
	t.Helper()
	lost = receive(t, g.request(t), "the acquisition")
	equal(t, lost != nil, true)
	return lost
}

// request waits for the guard in the background.
func (g guard) request(t *testing.T) <-chan (<-chan struct{}) {
	held := make(chan (<-chan struct{}), 1)
	go func() {
		lost, err := g.acquire(t.Context().Done())
		if err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
		held <- lost
	}()
	return held
}

// refused expects that a guard with the option TryOnce is not available.
func (g guard) refused(t *testing.T) {
	t.Helper()
	equal(t, receive(t, g.request(t), "the attempt") == nil, true)
}

func receive[T any](t *testing.T, channel <-chan T, what string) T {
	t.Helper()
	select {
	case value := <-channel:
		return value
	case <-time.After(deadline):
		t.Fatal("timed out waiting for ", what)
		panic("unreachable")
	}
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}

func twoAgents(t *testing.T) (*api.Client, *api.Client) {
	t.Parallel()
	return connect(t), connectTo(t, *otherAddress)
}

// newSession has no TTL, so it lasts as long as its agent.
func newSession(t *testing.T, client *api.Client, entry api.SessionEntry) string {
	t.Helper()
	id, _, err := client.Session().Create(&entry, nil)
	check(t, err)
	return id
}

func destroy(t *testing.T, client *api.Client, session string) {
	t.Helper()
	_, err := client.Session().Destroy(session, nil)
	check(t, err)
}

func get(t *testing.T, client *api.Client, key string) *api.KVPair {
	t.Helper()
	pair, _, err := client.KV().Get(key, nil)
	check(t, err)
	return pair
}

const contenderCount, turnCount = 6, 3

// contend lets each contender do some work several times, and fails if too many do it at once.
func contend(t *testing.T, limit int64, newGuard func(*api.Client) guard, work func(*api.Client) error) {
	first, second := twoAgents(t)
	var holders atomic.Int64
	var contenders sync.WaitGroup
	for number := range contenderCount {
		client := []*api.Client{first, second}[number%2]
		g := newGuard(client)
		turn := func() error {
			lost, err := g.acquire(nil)
			if err != nil {
				return err
			}
			count := holders.Add(1)
			err = work(client)
			holders.Add(-1)
			if count > limit || isClosed(lost) {
				t.Errorf("there are %d holders, and this one has lost its turn: %t", count, isClosed(lost))
			}
			return errors.Join(err, g.release())
		}
		contenders.Go(func() {
			for range turnCount {
				if err := turn(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	contenders.Wait()
}

// appendByte has no protection of its own, so two calls at once can lose a byte.
func appendByte(client *api.Client, key string) error {
	pair, _, err := client.KV().Get(key, nil)
	if err != nil {
		return err
	}
	if pair == nil {
		pair = &api.KVPair{Key: key}
	}
	pair.Value = append(pair.Value, 'x')
	_, err = client.KV().Put(pair, nil)
	return err
}

func TestALockHasOneHolderUnderContention(t *testing.T) {
	contend(t, 1,
		func(client *api.Client) guard { return newLock(t, client, api.LockOptions{}) },
		func(client *api.Client) error { return appendByte(client, "turns/lock") })
	client := connect(t)
	equal(t, len(get(t, client, "turns/lock").Value), contenderCount*turnCount)
	equal(t, get(t, client, t.Name()).LockIndex, contenderCount*turnCount)
}

func TestASemaphoreKeepsItsLimitUnderContention(t *testing.T) {
	contend(t, 2,
		func(client *api.Client) guard { return newSemaphore(t, client, api.SemaphoreOptions{Limit: 2}) },
		func(client *api.Client) error { return appendByte(client, "turns/semaphore") })
}

func TestALockPassesToAWaiterOfAnotherAgent(t *testing.T) {
	first, second := twoAgents(t)
	holder, waiter := newLock(t, first, api.LockOptions{Value: []byte("first")}), newLock(t, second, api.LockOptions{Value: []byte("second")})
	lost := holder.hold(t)
	held := waiter.request(t)
	attempt := newLock(t, second, api.LockOptions{LockTryOnce: true, LockWaitTime: time.Second})
	attempt.refused(t)
	equal(t, attempt.destroy(), api.ErrLockInUse)
	equal(t, []any{len(held), isClosed(lost), string(get(t, second, t.Name()).Value)}, []any{0, false, "first"})

	check(t, holder.release())
	receive(t, held, "the handover")
	pair := get(t, first, t.Name())
	equal(t, []any{string(pair.Value), pair.LockIndex, pair.Flags}, []any{"second", uint64(2), uint64(api.LockFlagValue)})

	check(t, waiter.release())
	check(t, waiter.destroy())
	equal(t, get(t, first, t.Name()), nil)
}

func TestASemaphoreAdmitsAsManyAsItsLimit(t *testing.T) {
	first, second := twoAgents(t)
	options := api.SemaphoreOptions{Limit: 2}
	one, two, three := newSemaphore(t, first, options), newSemaphore(t, second, options), newSemaphore(t, second, options)
	one.hold(t)
	lost := two.hold(t)
	held := three.request(t)
	attempt := newSemaphore(t, first, api.SemaphoreOptions{Limit: 2, SemaphoreTryOnce: true, SemaphoreWaitTime: time.Second})
	attempt.refused(t)
	equal(t, attempt.destroy(), api.ErrSemaphoreInUse)
	equal(t, len(held), 0)

	check(t, one.release())
	receive(t, held, "the handover")
	equal(t, isClosed(lost), false)
	check(t, errors.Join(two.release(), three.release(), three.destroy()))
	equal(t, get(t, first, t.Name()+"/"+api.DefaultSemaphoreKey), nil)
}

func TestALockIsLostWithItsSessionAndThenDelayed(t *testing.T) {
	const delay = 7 * time.Second
	first, second := twoAgents(t)
	session := newSession(t, first, api.SessionEntry{LockDelay: delay})
	lost := newLock(t, first, api.LockOptions{Session: session, Value: []byte("first")}).hold(t)

	destroyed := time.Now()
	destroy(t, second, session)
	receive(t, lost, "the loss")
	pair := get(t, second, t.Name())
	equal(t, []string{pair.Session, string(pair.Value)}, []string{"", "first"})

	newLock(t, second, api.LockOptions{}).hold(t)
	equal(t, time.Since(destroyed) >= delay, true)
}

func TestADelayOutlivesTheKey(t *testing.T) {
	const delay = 7 * time.Second
	first, second := twoAgents(t)
	session := newSession(t, first, api.SessionEntry{LockDelay: delay, Behavior: api.SessionBehaviorDelete})
	lost := newLock(t, first, api.LockOptions{Session: session}).hold(t)

	destroyed := time.Now()
	destroy(t, first, session)
	receive(t, lost, "the loss")
	equal(t, get(t, second, t.Name()), nil)

	newLock(t, second, api.LockOptions{}).hold(t)
	equal(t, time.Since(destroyed) >= delay, true)
}

func TestAReleaseHasNoDelay(t *testing.T) {
	first, second := twoAgents(t)
	session := newSession(t, first, api.SessionEntry{LockDelay: time.Minute})
	holder := newLock(t, first, api.LockOptions{Session: session})
	holder.hold(t)
	check(t, holder.release())
	destroy(t, first, session)
	acquired, _, err := second.KV().Acquire(&api.KVPair{Key: t.Name(), Session: newSession(t, second, api.SessionEntry{})}, nil)
	check(t, err)
	equal(t, acquired, true)
}

func TestALockIsLostIfItsKeyIsDeleted(t *testing.T) {
	first, second := twoAgents(t)
	lost := newLock(t, first, api.LockOptions{}).hold(t)
	_, err := second.KV().Delete(t.Name(), nil)
	check(t, err)
	receive(t, lost, "the loss")
}

func TestASlotIsLostWithItsSession(t *testing.T) {
	first, second := twoAgents(t)
	session := newSession(t, first, api.SessionEntry{Behavior: api.SessionBehaviorDelete})
	lost := newSemaphore(t, first, api.SemaphoreOptions{Limit: 1, Session: session}).hold(t)
	held := newSemaphore(t, second, api.SemaphoreOptions{Limit: 1}).request(t)
	destroy(t, second, session)
	receive(t, lost, "the loss")
	receive(t, held, "the handover")
	equal(t, get(t, second, t.Name()+"/"+session), nil)
}

func TestOnlyARenewedSessionOutlivesTwiceItsTTL(t *testing.T) {
	const ttl = 10 * time.Second
	first, second := twoAgents(t)
	kept := newSemaphore(t, first, api.SemaphoreOptions{Limit: 1, SessionTTL: ttl.String()}).hold(t)
	// This session is a second younger, so it would end later.
	newSemaphore(t, second, api.SemaphoreOptions{Limit: 1, SemaphoreTryOnce: true, SemaphoreWaitTime: time.Second}).refused(t)
	created := time.Now()
	lost := newLock(t, second, api.LockOptions{Session: newSession(t, second, api.SessionEntry{TTL: ttl.String()})}).hold(t)
	receive(t, lost, "the end of the session")
	equal(t, []bool{time.Since(created) >= 2*ttl, isClosed(kept)}, []bool{true, false})
}

func TestTheHoldersOfAKilledAgentAreReplaced(t *testing.T) {
	const delay = 7 * time.Second
	_, survivor := twoAgents(t)
	victim := connectTo(t, *victimAddress)
	lockSession := newSession(t, victim, api.SessionEntry{LockDelay: delay})
	slotSession := newSession(t, victim, api.SessionEntry{Behavior: api.SessionBehaviorDelete})
	lostLock := newLock(t, victim, api.LockOptions{Session: lockSession}).hold(t)
	lostSlot := newSemaphore(t, victim, api.SemaphoreOptions{Limit: 1, Session: slotSession}).hold(t)
	heldLock := newLock(t, survivor, api.LockOptions{}).request(t)
	heldSlot := newSemaphore(t, survivor, api.SemaphoreOptions{Limit: 1}).request(t)

	equal(t, *victimPID > 0, true)
	process, err := os.FindProcess(*victimPID)
	check(t, err)
	killed := time.Now()
	check(t, process.Kill())

	receive(t, heldLock, "the handover of the lock")
	equal(t, []bool{isClosed(lostLock), time.Since(killed) >= delay}, []bool{true, true})
	receive(t, heldSlot, "the handover of the slot")
	equal(t, isClosed(lostSlot), true)
	for _, session := range []string{lockSession, slotSession} {
		entry, _, err := survivor.Session().Info(session, nil)
		check(t, err)
		equal(t, entry, nil)
	}
}
