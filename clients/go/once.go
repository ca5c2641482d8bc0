// Writes to endpoints without write IDs, such as etcd, and how the client knows that a request was never sent.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"
)

// idleMax is the silence after which a firewall may have forgotten a connection.
const idleMax = 5 * time.Second

// sentFlag is the key of an *atomic.Bool in the context of a call. It is set if the request may have left this process.
type sentFlag struct{}

// once sends a write to a member that answers. It repeats the write only if it was never sent.
func once[T any](ctx context.Context, c *Client, attempt attemptFunc[T]) (none T, _ error) {
	for end, isRetry := now()+c.timeout, false; ctx.Err() == nil; isRetry = sleep(ctx, retryPause) {
		m, _ := c.member()
		if isRetry || m.state() != connectivity.Ready || m.conn.Load().silence() >= idleMax {
			if err := c.findMember(ctx); err != nil {
				return none, err
			}
			m, _ = c.member()
		}
		var wasSent atomic.Bool
		limited, cancel := context.WithTimeout(context.WithValue(ctx, sentFlag{}, &wasSent), c.timeout)
		// If the member hangs, the next write goes to another one.
		slow := time.AfterFunc(hedgeDelay, c.checkMember)
		value, err := attempt(limited, m)
		slow.Stop()
		if cancel(); !isUnanswered(err) {
			return value, typed(err)
		}
		if c.checkMember(); wasSent.Load() {
			return none, unknownOutcome(ctx, fmt.Errorf("%s: %v", m.endpoint, err))
		} else if now() > end {
			return none, fmt.Errorf("%w: %s: %v", ErrUnavailable, m.endpoint, err)
		}
	}
	return none, context.Cause(ctx)
}

// unknownOutcome wraps neither a refusal nor the cause of the context, such as a LostError. They would say that nothing was written.
func unknownOutcome(ctx context.Context, err error) error {
	if ctx.Err() == nil && errors.Is(err, ErrUnavailable) {
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	return fmt.Errorf("%w: %w: %v", ErrUnknownOutcome, cmp.Or(ctx.Err(), ErrUnavailable), err)
}
