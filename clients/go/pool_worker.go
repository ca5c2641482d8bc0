// The loop that keeps this program in a pool as a worker, and its options.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// The pause before a worker repeats a request doubles between these limits.
const workerPauseMin, workerPauseMax = 100 * time.Millisecond, 2 * time.Second

var errPanicked = errors.New("tenure: the work on a slot has panicked")

// WorkOption configures [Client.Work]. Each [SessionOption] is one too.
type WorkOption interface{ configure(*worker) }

type workOption func(*worker)

func (o workOption) configure(w *worker)    { o(w) }
func (o SessionOption) configure(w *worker) { w.sessionOptions = append(w.sessionOptions, o) }

// WithSlots creates the pool if it is missing. If it has another number of slots when the worker starts, [Client.Work] fails.
func WithSlots(count int) WorkOption { return workOption(func(w *worker) { w.slotCount = &count }) }

// WithWorkerName sets the name under which the worker gets its slots back, within the [PoolSettings.ReturnDelay]. While an older worker
// has the same name, this one stands by.
func WithWorkerName(name string) WorkOption { return workOption(func(w *worker) { w.name = name }) }

// WithAddress sets where others reach the worker; see [Client.FollowPool].
func WithAddress(address string) WorkOption {
	return workOption(func(w *worker) { w.address = address })
}

// WithOneSlot asks for exactly one slot, such as a worker ID, instead of a share. The worker waits while all slots are taken.
func WithOneSlot() WorkOption { return workOption(func(w *worker) { w.wantsOne = true }) }

// worker is one call of [Client.Work].
type worker struct {
	client              *Client
	pool, name, address string
	slotCount           *int
	wantsOne, hasJoined bool
	sessionOptions      []SessionOption
	work                func(context.Context, *Slot) error

	// running counts the goroutines for slots.
	running sync.WaitGroup
	// panicked has the value of the first panic of the work. abort then ends the worker.
	panicked atomic.Pointer[any]
	abort    context.CancelCauseFunc
}

// Work joins a pool with a session of its own, and calls work in a new goroutine for each slot that it gets. The slot passes on when work
// has returned after the end of its context. The [context.Cause] says why the work must stop:
//
//   - [ErrSlotMoves]: the slot goes to another worker, or the pool has shrunk.
//   - [ErrAtRisk], [ErrClosed], or the cause of ctx: the worker leaves the pool.
//   - A [LostError]: another worker may have the slot already.
//
// If work returns earlier, Work logs the result, keeps the slot, and calls work again after a second. It never runs two calls for one slot
// at once. If work panics, Work leaves the pool, and then panics with the same value.
//
// Work waits through outages, and joins again after a risk or a loss of its session. It returns the cause of ctx, [ErrClosed], or an error
// that retries cannot fix, such as [ErrNoPool]. Like [Client.Close], it first waits for the work, for at most the close timeout. If work
// still runs then, the error also matches [ErrLost], and its slots pass on only when the session expires.
func (c *Client) Work(ctx context.Context, pool string, work func(context.Context, *Slot) error, options ...WorkOption) error {
	w := &worker{client: c, pool: pool, work: work}
	for _, option := range options {
		option.configure(w)
	}
	if err := w.check(); err != nil {
		return err
	}
	ctx, cancel := within(ctx, c.memberships.ctx)
	defer cancel()
	ctx, w.abort = context.WithCancelCause(ctx)
	err := w.run(ctx)
	if value := w.panicked.Load(); value != nil {
		panic(*value)
	}
	return err
}

// check leaves the rest to the server.
func (w *worker) check() error {
	if w.work == nil {
		return invalid("the function must not be nil")
	}
	err := errors.Join(checkPoolName(w.pool), checkText("name of a worker", w.name), checkText("address of a worker", w.address))
	if w.slotCount != nil {
		return errors.Join(err, checkSlotCount(*w.slotCount))
	}
	return err
}

func (w *worker) run(ctx context.Context) error {
	for pause := workerPauseMin; ctx.Err() == nil; pause = min(2*pause, workerPauseMax) {
		m := newMembership(ctx, w)
		if !w.client.memberships.add(m) {
			return ErrClosed
		}
		err := m.join()
		if err == nil {
			err, pause = m.serve(), workerPauseMin
		}
		if isAbandoned := m.finish(); isAbandoned && !w.awaitWork(ctx) {
			return fmt.Errorf("%w; %w", context.Cause(ctx), m.session.Err())
		} else if ctx.Err() != nil {
			break
		} else if !endsOnlyTerm(err, w.sessionOptions) {
			return err
		}
		w.client.log.Warn("joining a pool again", "pool", w.pool, "error", err)
		sleep(ctx, jittered(pause))
	}
	return context.Cause(ctx)
}

// awaitWork returns false if the context ends first.
func (w *worker) awaitWork(ctx context.Context) bool {
	select {
	case <-whenDone(&w.running):
		return true
	case <-ctx.Done():
		return false
	}
}

func whenDone(group *sync.WaitGroup) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		group.Wait()
		close(done)
	}()
	return done
}
