// A term is one round of a leader loop: a campaign, the work of the leader, and the release. This file has what Client.Close needs to wait
// for a term, and the context that tells the work to stop.

package tenure

import (
	"context"
	"runtime"
	"strings"
	"sync/atomic"
)

type term struct {
	name string
	// goroutine runs the work.
	goroutine string
	// lock is set before the work starts.
	lock atomic.Pointer[Lock]
	// finished is closed when the work no longer runs. released is closed after the attempt to revoke the session.
	finished, released chan struct{}
}

func newTerm(name string) *term {
	return &term{name: name, goroutine: goroutineID(), finished: make(chan struct{}), released: make(chan struct{})}
}

// goroutineID reads the first line of a stack trace. Close takes no context, so nothing else identifies its caller.
func goroutineID() string {
	trace := make([]byte, 64)
	return strings.Fields(string(trace[:runtime.Stack(trace, false)]))[1]
}

// awaitWork says whether the work has finished. It gives up after a loss, because the caller may be the work's callback for that loss.
func (t *term) awaitWork(ctx context.Context) bool {
	lock := t.lock.Load()
	if lock == nil {
		return true
	}
	ctx, cancel := within(ctx, lock.session.ctx)
	defer cancel()
	defer lock.OnLost(func(*LostError) { cancel() })()
	select {
	case <-t.finished:
	case <-ctx.Done():
	}
	// Both may have happened.
	select {
	case <-t.finished:
		return true
	default:
		return false
	}
}

// abandon reports the loss to the work, and lets its lease expire.
func (t *term) abandon() {
	if lock := t.lock.Load(); lock != nil {
		lock.session.lose(Released, ErrClosed)
	}
}

// termContext compares the deadline with the clock whenever it is asked, as the context of a lock does.
type termContext struct {
	context.Context
	lock *Lock
	stop context.CancelCauseFunc
}

func (c termContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

func (c termContext) Err() error {
	c.check()
	return c.Context.Err()
}

func (c termContext) check() {
	if err := c.lock.Err(); err != nil {
		c.stop(err)
	} else if c.lock.session.State() == AtRisk {
		c.stop(ErrAtRisk)
	}
}
