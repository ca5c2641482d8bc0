// Closes a client in steps, so that no leadership or slot passes on while its work still runs, and no touch of a web session is dropped.

package tenure

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// flushTimeoutMax limits the last requests of a client. It is long enough for the cluster to replace a leader that hangs.
const flushTimeoutMax = 3 * time.Second

// WithCloseTimeout sets how long [Client.Close] waits for the functions that [Client.Lead] and [Client.Work] run. The default is 10 s.
func WithCloseTimeout(timeout time.Duration) Option {
	return func(c *Client) { c.closeTimeout = timeout }
}

// Close ends the context of each function that [Client.Lead] runs, and waits until they return, for at most the close timeout. The client
// keeps working meanwhile. Close then takes up to 3 s to release their leaderships, and to send the pending touches of web sessions.
//
// Close does not wait for a function that has lost its leadership, or whose own goroutine calls Close. If a function still runs, its
// leadership is lost, but passes on only when its lease expires.
//
// Close treats the functions of [Client.Work] and their slots in the same way, but also waits for those that have lost their slots.
//
// In the same time, Close deregisters instances, releases strict caches, and revokes the sessions that hold no lock. It ends the contexts
// of all other leases and locks, but lets them expire, because their work may still run. The client of etcd is closed only if [Connect]
// created it.
func (c *Client) Close() error {
	wasOpen := c.ctx.Err() == nil
	if wasOpen {
		leases := c.liveLeases()
		c.flush(c.stopWork(), leases)
	}
	c.shutDown()
	if c.closeEtcd != nil && wasOpen {
		return c.closeEtcd()
	}
	return nil
}

// stopWork returns channels that are closed when the locks of finished work are released.
func (c *Client) stopWork() (released []chan struct{}) {
	terms, memberships, caller := c.terms.stop(), c.memberships.stop(), goroutineID()
	// This comes first, because two functions that call Close would otherwise wait for each other.
	for _, t := range terms {
		if t.goroutine == caller {
			t.abandon()
		}
	}
	for _, m := range memberships {
		m.excuse(caller)
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.closeTimeout)
	defer cancel()
	for _, t := range terms {
		if t.awaitWork(ctx) {
			released = append(released, t.released)
		} else {
			t.abandon()
			c.log.Warn("closing while a leader still works; its lease will expire", "election", t.name)
		}
	}
	for _, m := range memberships {
		// After the timeout, the worker abandons its session by itself.
		select {
		case <-m.finished:
		case <-ctx.Done():
		}
		released = append(released, m.released)
	}
	return released
}

func (c *Client) flush(released []chan struct{}, earlier []*Lease) {
	ctx, cancel := context.WithTimeout(c.ctx, min(c.timeout, flushTimeoutMax))
	defer cancel()
	pending := append(c.touchBatches.stop(), released...)
	for _, r := range c.releases.stop() {
		done := make(chan struct{})
		pending = append(pending, done)
		go func() {
			defer close(done)
			r.releaseAtClose()
		}()
	}
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	if err := c.revoke(ctx, "", c.endSessions(earlier), nil); err != nil || ctx.Err() == context.DeadlineExceeded {
		c.log.Warn("closing before all leases were released and all web sessions were renewed")
	}
}

// releaser has a lease that is useless without the client.
type releaser interface{ releaseAtClose() }

func (c *Client) liveLeases() []*Lease {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.leases))
}

// endSessions returns the sessions that can be revoked, because no lock depends on them. That includes the locks of the earlier leases,
// which Close may have left to expire.
func (c *Client) endSessions(earlier []*Lease) (unused []*Lease) {
	leases := c.liveLeases()
	// From now on, they acquire no lock.
	for _, l := range leases {
		l.cancel(&LostError{Lease: l.id, Loss: Released, Detail: ErrClosed})
	}
	inUse := map[*Lease]bool{}
	for _, l := range slices.Concat(leases, earlier) {
		for used := l; used != nil && (l.lockCount.Load() > 0 || !l.isSession.Load()); used = used.parent {
			inUse[used] = true
		}
	}
	return slices.DeleteFunc(leases, func(l *Lease) bool { return inUse[l] })
}

func (c *Client) shutDown() {
	c.cancel(ErrClosed)
	c.mu.Lock()
	leases := c.leases
	c.leases = map[LeaseID]*Lease{}
	for _, m := range c.members {
		m.close()
	}
	c.mu.Unlock()
	for _, l := range leases {
		l.lose(Released, ErrClosed)
	}
}

// taskSet has running tasks that Close waits for.
type taskSet[T comparable] struct {
	// ctx ends when the tasks must finish.
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu    sync.Mutex
	tasks map[T]struct{}
}

func newTaskSet[T comparable](ctx context.Context) *taskSet[T] {
	ctx, cancel := context.WithCancelCause(ctx)
	return &taskSet[T]{ctx: ctx, cancel: cancel, tasks: map[T]struct{}{}}
}

// add returns false if the set is stopped. The task must not start then.
func (s *taskSet[T]) add(task T) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.tasks[task] = struct{}{}
	return true
}

func (s *taskSet[T]) remove(task T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.tasks, task)
}

// stop tells the tasks to finish, and returns them.
func (s *taskSet[T]) stop() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel(ErrClosed)
	return slices.Collect(maps.Keys(s.tasks))
}
