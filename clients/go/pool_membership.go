// A membership is one round of Client.Work, with one session: the worker joins its pool, follows the orders of the cluster's leader, and
// leaves. An assignment is the key with the order for one slot. See "Pools" in clients/spec/formats.md.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// restartPause is the pause before work that has returned by itself is called again.
const restartPause = time.Second

var errStillWorking = errors.New("work on a slot has not returned, so the lease will expire")

type membership struct {
	*worker
	// ctx ends when the worker begins to leave.
	ctx   context.Context
	leave context.CancelCauseFunc
	// session is nil if its grant has failed. Its lockCount counts the goroutines for slots.
	session  *Session
	releases *releaseQueue
	cache    *Cache
	// unread has the assignments that have changed, with nil for a deleted one. It is guarded by cache.mu.
	unread map[int]*mvccpb.KeyValue
	// last has the newest assignment of each slot that the worker has had.
	last map[int]*assignment

	// awaited counts the work that the worker waits for when it leaves. excuses maps the IDs of its goroutines to functions that end that.
	awaited sync.WaitGroup
	excuses sync.Map
	// finished is closed when the worker no longer waits for work. released is closed after the attempt to give up its slots.
	finished, released chan struct{}
}

type assignment struct {
	*Slot
	// ctx is that of the work.
	ctx termContext
	// busy has a value while work runs. All assignments of a slot share it.
	busy chan struct{}
	// isWorking is set until the release is queued.
	isWorking atomic.Bool
}

func newMembership(ctx context.Context, w *worker) *membership {
	m := &membership{worker: w, unread: map[int]*mvccpb.KeyValue{}, last: map[int]*assignment{}}
	m.ctx, m.leave = context.WithCancelCause(ctx)
	m.finished, m.released = make(chan struct{}), make(chan struct{})
	return m
}

func (m *membership) join() (err error) {
	c := m.client
	if m.session, err = c.NewSession(m.ctx, m.sessionOptions...); err != nil {
		return err
	}
	context.AfterFunc(m.session.ctx, func() { m.leave(m.session.Err()) })
	m.session.OnRisk(func() { m.leave(ErrAtRisk) })

	request := &tenurepb.JoinPoolRequest{
		Pool: m.pool, Lease: int64(m.session.id), Rejoin: m.hasJoined, Name: m.name, Address: m.address, One: m.wantsOne,
	}
	if m.slotCount != nil {
		request.Slots = uint32(*m.slotCount)
	}
	_, err = call(m.ctx, c, func(ctx context.Context, to *member) (*tenurepb.JoinPoolResponse, error) {
		return to.pools.Join(ctx, request)
	})
	if isLeaseNotFound(err) {
		m.session.lose(LeaseEnded, nil)
	}
	if err != nil {
		return cmp.Or(m.session.Err(), poolError(m.pool, err))
	}
	m.hasJoined = true

	prefix := fmt.Sprintf("%sworkers/%x/", poolPrefix(m.pool), m.session.id)
	m.cache, err = c.newObservedCache(m.ctx, prefix, func(key string, kv *mvccpb.KeyValue) {
		if number, isSlot := parseSlot(key[len(prefix):]); isSlot {
			m.unread[number] = kv
		}
	})
	return err
}

// serve returns why the worker has left.
func (m *membership) serve() error {
	defer m.cache.Close()
	m.client.log.Info("joined a pool", "pool", m.pool)
	m.releases = newReleaseQueue(m.ctx, m.session, m.pool)
	m.follow(m.ctx.Done(), nil)
	// Until its work ends, a slot can still be lost.
	m.follow(whenDone(&m.awaited), time.After(m.client.closeTimeout))
	return context.Cause(m.ctx)
}

func (m *membership) follow(done <-chan struct{}, timeout <-chan time.Time) {
	for {
		m.cache.mu.Lock()
		unread, changed, isWorker := m.unread, m.cache.changed, m.cache.keys[m.cache.prefix+"address"] != nil
		m.unread = map[int]*mvccpb.KeyValue{}
		m.cache.mu.Unlock()
		if !isWorker {
			m.leave(&LostError{Lease: m.session.id, Loss: ClaimDeleted})
		}
		lostCount := 0
		for number, kv := range unread {
			if m.noteLoss(number, kv) {
				lostCount++
			}
			if kv != nil {
				m.obey(number, kv)
			}
		}
		if lostCount > 0 {
			m.client.log.Warn("slots are lost", "pool", m.pool, "slot_count", lostCount)
		}
		select {
		case <-changed:
		case <-done:
			return
		case <-timeout:
			return
		}
	}
}

// noteLoss says whether the new state of an assignment's key has ended a slot that was held.
func (m *membership) noteLoss(number int, kv *mvccpb.KeyValue) bool {
	a := m.last[number]
	if a == nil || a.Err() != nil || kv.GetCreateRevision() == a.Token() && string(kv.Value) != "lost" {
		return false
	}
	a.end(ClaimDeleted)
	a.ctx.stop(a.Err())
	return true
}

func (m *membership) obey(number int, kv *mvccpb.KeyValue) {
	a, token, mustWork := m.last[number], kv.CreateRevision, string(kv.Value) == "work"
	switch {
	case (a == nil || token > a.Token()) && mustWork && m.ctx.Err() == nil:
		m.start(newSlot(m.session, m.pool, number, token))
	case a == nil || token != a.Token() || !a.isWorking.Load():
		// After a restore, the cluster can also have an assignment again that the worker has given up.
		m.releases.add(number, token)
	case !mustWork:
		a.ctx.stop(ErrSlotMoves)
	}
}

func (m *membership) start(slot *Slot) {
	ctx, cancel := context.WithCancelCause(m.ctx)
	stop := func(cause error) {
		// After a suspension of the machine, the context of the work sees a risk before the session's timer does.
		if cause == ErrAtRisk {
			m.leave(cause)
		}
		cancel(cause)
	}
	// A guarded write can find the loss first.
	context.AfterFunc(slot.lock.ctx, func() { stop(slot.Err()) })
	a := &assignment{Slot: slot, ctx: termContext{ctx, slot.lock, stop}, busy: make(chan struct{}, 1)}
	if earlier := m.last[slot.number]; earlier != nil {
		a.busy = earlier.busy
	}
	a.isWorking.Store(true)
	m.last[slot.number] = a

	m.session.lockCount.Add(1)
	m.awaited.Add(1)
	m.running.Go(func() {
		goroutine, stopAwaiting := goroutineID(), sync.OnceFunc(m.awaited.Done)
		m.excuses.Store(goroutine, stopAwaiting)
		defer func() {
			a.end(Released)
			a.isWorking.Store(false)
			m.releases.add(a.number, a.Token())
			m.session.lockCount.Add(-1)
			m.excuses.Delete(goroutine)
			stopAwaiting()
		}()
		m.runWork(a)
	})
}

// runWork returns when the slot can be released. The context of the work also checks whether the session is at risk.
func (m *membership) runWork(a *assignment) {
	select {
	case a.busy <- struct{}{}:
		defer func() { <-a.busy }()
	case <-a.ctx.Done():
		return
	}
	defer func() {
		if value := recover(); value != nil {
			// The panic in the caller of Work has another stack.
			m.client.log.Error("the work on a slot has panicked", "pool", m.pool, "slot", a.number, "stack", string(debug.Stack()))
			m.panicked.CompareAndSwap(nil, &value)
			m.abort(errPanicked)
		}
		// After runtime.Goexit, the slot would come back at once, in a busy loop.
		sleep(a.ctx, restartPause)
	}()
	for a.ctx.Err() == nil {
		if err := m.work(a.ctx, a.Slot); a.ctx.Err() == nil {
			m.client.log.Warn("the work on a slot has returned, and starts again", "pool", m.pool, "slot", a.number, "error", err)
			sleep(a.ctx, restartPause)
		}
	}
}

// excuse keeps the worker from waiting for the work in this goroutine, which has called [Client.Close].
func (m *membership) excuse(goroutine string) {
	if stopAwaiting, isWork := m.excuses.Load(goroutine); isWork {
		stopAwaiting.(func())()
	}
}

// finish revokes the session. If work still runs, it abandons the session instead: it reports the loss, and lets the lease expire.
func (m *membership) finish() (isAbandoned bool) {
	m.leave(nil)
	close(m.finished)
	if isAbandoned = m.session != nil && m.session.lockCount.Load() > 0; isAbandoned {
		m.client.log.Warn("leaving a pool while work still runs; its lease will expire", "pool", m.pool)
		awaitCleanup(m.releases.flush)
		m.session.lose(Released, errStillWorking)
	}
	awaitCleanup(func() {
		if m.session != nil && !isAbandoned {
			// If this fails, it continues in the background.
			_ = m.session.Close()
		}
		close(m.released)
		m.client.memberships.remove(m)
	})
	return isAbandoned
}
