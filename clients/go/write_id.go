// Writes with IDs. The cluster applies each at most once, and answers a repeat with the first response, so they fail over like reads.

package tenure

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// writeIDKey is the key of a string in the context of a call.
type writeIDKey struct{}

var (
	// errNoReceipts means that nothing was written, and that the caller must do without an ID.
	errNoReceipts = errors.New("the endpoint keeps no receipts")
	errNoRepeat   = status.Error(codes.Unavailable, "the endpoint keeps no receipts, so the write cannot be repeated there")
)

// write sends a write with an ID if the cluster supports that, and otherwise once.
func write[T any](ctx context.Context, c *Client, attempt attemptFunc[T]) (T, error) {
	w := writeWithID[T]{client: c, callTimeouts: c.defaultTimeouts(), pendingAttempts: new(pendingAttempts), attempt: attempt}
	value, err := w.send(ctx)
	if err == errNoReceipts {
		return once(ctx, c, attempt)
	} else if w.isUnknown {
		return value, unknownOutcome(ctx, err)
	}
	return value, err
}

// writeWithID is one write with an ID.
type writeWithID[T any] struct {
	client          *Client
	callTimeouts    callTimeouts
	pendingAttempts *pendingAttempts
	attempt         attemptFunc[T]

	// mayHaveSucceeded is also set by an attempt whose answer comes too late for the caller.
	mayHaveSucceeded atomic.Bool
	// isUnknown says that send has failed, but the write may be applied.
	isUnknown bool
}

func (w *writeWithID[T]) mayBeApplied() bool {
	return !w.pendingAttempts.isSettled() || w.mayHaveSucceeded.Load()
}

func (w *writeWithID[T]) send(ctx context.Context) (none T, _ error) {
	c := w.client
	for end, pause := now()+c.timeout, retryPause; ; pause = min(2*pause, hedgeDelay) {
		r, err := c.currentReceipts(ctx)
		if err != nil {
			return none, err
		} else if !r.areKept {
			return none, errNoReceipts
		}
		value, err := w.sendAs(ctx, newWriteID(r.count))
		if isOutOfDate(err) {
			c.forgetReceipts()
		}
		if isOutOfDate(err) || errors.Is(err, ErrPermission) || errors.Is(err, ErrInvalid) || isLockWait(err) {
			// In a slow cluster, the other attempts are about to be refused too.
			for limit := now() + repeatAfter; !w.pendingAttempts.isSettled() && now() < limit && sleep(ctx, retryPause); {
			}
		}
		switch {
		case err == nil, err == errNoReceipts, isFinalRefusal(err):
			return value, err
		case w.mayBeApplied():
			if w.isUnknown = true; isOutOfDate(err) {
				err = fmt.Errorf("%w: %v", ErrUnavailable, err)
			}
			return none, err
		case !isOutOfDate(err):
			return none, err
		case now() > end:
			return none, fmt.Errorf("%w: %v", ErrUnavailable, err)
		}
		sleep(ctx, pause)
	}
}

// sendAs sends all attempts with one ID, and only to endpoints that keep receipts.
func (w *writeWithID[T]) sendAs(ctx context.Context, id string) (T, error) {
	send := tracked(w.pendingAttempts, func(ctx context.Context, m *member) (T, error) {
		value, err := w.attempt(context.WithValue(ctx, writeIDKey{}, id), m)
		// A proxy's own errors, such as HTTP 408, have the code Unknown.
		if err == nil || code(err) == codes.Unknown && !isUnanswered(err) && !isDeclined(err) && !isLockWait(err) {
			w.mayHaveSucceeded.Store(true)
		}
		return value, err
	})
	for {
		value, err := callAt(ctx, w.client, w.callTimeouts, func(ctx context.Context, m *member) (none T, _ error) {
			switch keeps, err := m.keepsReceipts(ctx); {
			case err != nil:
				return none, err
			case keeps:
				return send(ctx, m)
			case w.mayBeApplied():
				return none, errNoRepeat
			}
			return none, errNoReceipts
		})
		// Another attempt may have begun just before the call ended.
		if err != errNoReceipts || !w.mayBeApplied() {
			return value, err
		}
	}
}

func newWriteID(count uint64) string {
	var bits [16]byte
	rand.Read(bits[:])
	return fmt.Sprintf("%d-%x", count, bits)
}
