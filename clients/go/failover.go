// Sends a request to the current member of the cluster, and also to the others if that member fails or is slow. The client then stays with
// the member that answered first. This file also tracks the attempts of a write that got no response.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
)

const (
	// hedgeDelay is how long the current member has to answer before the others are asked too.
	hedgeDelay = 300 * time.Millisecond
	// bulkHedgeDelay is the same for a read of many keys.
	bulkHedgeDelay = 2500 * time.Millisecond
	// retryPause is the first pause after an error. For one request, it doubles up to the hedge delay.
	retryPause = 25 * time.Millisecond
	// callsMax limits the calls in progress. With little CPU time, hundreds would keep the goroutines that renew leases from running in time.
	callsMax = 64
)

var errOtherCluster = errors.New("the member belongs to another cluster than the lease")

// connect returns a member for each endpoint of etcd's client, whose list can change.
func (c *Client) connect() ([]*member, error) {
	endpoints := c.etcd.Endpoints()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return nil, ErrClosed
	}
	if c.members == nil {
		c.members = map[string]*member{}
	}
	for _, endpoint := range endpoints {
		if c.members[endpoint] != nil {
			continue
		}
		m, err := newMember(c, endpoint)
		if err != nil {
			return slices.Collect(maps.Values(c.members)), invalid("endpoint %q: %v", endpoint, err)
		}
		c.members[endpoint] = m
		if c.current == nil {
			c.current = m
			c.stay, c.move = context.WithCancel(c.ctx)
		}
	}
	for endpoint, m := range c.members {
		if m != c.current && !slices.Contains(endpoints, endpoint) {
			m.close()
			delete(c.members, endpoint)
		}
	}
	return slices.Collect(maps.Values(c.members)), nil
}

// member returns the member that is asked first, and a context that ends when this changes.
func (c *Client) member() (*member, context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current, c.stay
}

func (c *Client) prefer(m *member) {
	c.mu.Lock()
	// The endpoint may have been removed meanwhile.
	moves := c.current != m && c.members[m.endpoint] == m
	if moves {
		c.move()
		c.current = m
		c.stay, c.move = context.WithCancel(c.ctx)
	}
	c.mu.Unlock()
	if moves {
		c.log.Info("switched to another member", "endpoint", m.endpoint)
	}
}

// attemptFunc sends a request to one member.
type attemptFunc[T any] = func(context.Context, *member) (T, error)

// callTimeouts has the time limits of a request.
type callTimeouts struct {
	hedgeDelay, timeout time.Duration
	// hedgeDelayMax extends the hedge delay while the member answers other calls. Otherwise, each member would get all calls of a burst.
	hedgeDelayMax time.Duration
	// isBulk limits the request to one round of copies.
	isBulk bool
}

func (c *Client) defaultTimeouts() callTimeouts {
	return callTimeouts{hedgeDelay: min(hedgeDelay, c.timeout/4), timeout: c.timeout, hedgeDelayMax: min(c.timeout/2, 2*time.Second)}
}

// call is like hedged, with the default timeouts. Its attempts must not use call themselves.
func call[T any](ctx context.Context, c *Client, attempt attemptFunc[T]) (T, error) {
	return callAt(ctx, c, c.defaultTimeouts(), attempt)
}

// callAt waits until fewer than callsMax calls are in progress. It waits as long as the cluster answers those.
func callAt[T any](ctx context.Context, c *Client, p callTimeouts, attempt attemptFunc[T]) (none T, _ error) {
	select {
	case c.calls <- struct{}{}:
	default:
		if err := c.awaitCallSlot(ctx); err != nil {
			return none, err
		}
	}
	defer func() { <-c.calls }()
	value, err := hedgedAt(ctx, c, p, attempt)
	if !isUnanswered(err) {
		c.answers.Add(1)
	}
	return value, err
}

func (c *Client) awaitCallSlot(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// The caller keeps its place while the timer checks for answers.
	var check func(answers uint64)
	check = func(answers uint64) {
		timer := time.AfterFunc(c.timeout, func() {
			if latest := c.answers.Load(); latest != answers {
				check(latest)
			} else {
				cancel(c.noAnswer(c.timeout))
			}
		})
		context.AfterFunc(ctx, func() { timer.Stop() })
	}
	check(c.answers.Load())
	select {
	case c.calls <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *Client) noAnswer(timeout time.Duration) error {
	return fmt.Errorf("%w: no answer from %v within %v", ErrUnavailable, c.etcd.Endpoints(), timeout)
}

// hedged returns the first answer to a request that is safe to repeat. It asks the current member, and after the hedge delay or an error
// also all others. Later, it asks them again. Attempts run concurrently, and may outlast the call.
func hedged[T any](ctx context.Context, c *Client, hedgeDelay, timeout time.Duration, attempt attemptFunc[T]) (T, error) {
	return hedgedAt(ctx, c, callTimeouts{hedgeDelay: hedgeDelay, timeout: timeout}, attempt)
}

func hedgedAt[T any](outer context.Context, c *Client, p callTimeouts, attempt attemptFunc[T]) (T, error) {
	transferred := new(transfer)
	ctx, cancel := context.WithCancel(context.WithValue(outer, transferKey{}, transferred))
	defer cancel()
	var (
		mu       sync.Mutex
		winner   *member
		value    T
		lastErr  error
		hasTried atomic.Bool
	)
	try := func(m *member) {
		ctx := ctx
		if !hasTried.Swap(true) {
			ctx = withAttempt(ctx, &firstAttempt{})
		}
		v, err := attempt(ctx, m)
		isAnswer := !c.isTransient(err)
		mu.Lock()
		defer mu.Unlock()
		if winner == nil && isAnswer {
			winner, value, lastErr = m, v, err
			cancel()
		} else if winner == nil && !hasEnded(ctx) {
			lastErr = fmt.Errorf("%s: %w", m.endpoint, err)
		}
	}
	persist := func(m *member, failed func()) {
		for pause := retryPause; ctx.Err() == nil && c.ctx.Err() == nil; pause = min(2*pause, p.hedgeDelay) {
			if try(m); ctx.Err() != nil {
				return
			}
			failed()
			m.suspect()
			sleep(ctx, jittered(min(pause, p.hedgeDelay)))
			m.reconnect()
		}
	}
	first, _ := c.member()
	askOthers := sync.OnceFunc(func() {
		// If a new endpoint is invalid, the others are still returned.
		members, _ := c.connect()
		for _, m := range members {
			if m != first {
				go persist(m, func() {})
			}
		}
	})
	answersBefore := first.answers.Load()
	// A request that is answered in time costs only one timer.
	defer time.AfterFunc(min(p.hedgeDelay, p.timeout), func() {
		defer cancel()
		h := hedgedCall{callTimeouts: p, transfer: transferred, first: first, answers: answersBefore, askOthers: askOthers, repeat: try}
		h.run(ctx)
	}).Stop()
	persist(first, askOthers)

	mu.Lock()
	defer mu.Unlock()
	if winner == nil && outer.Err() != nil && first.answers.Load() == answersBefore {
		// The caller may have given up before the hedge delay was over, and its next call may do so too.
		c.checkMember()
	}
	switch {
	case winner != nil:
		if winner != first {
			c.prefer(winner)
		}
		return value, typed(lastErr)
	case c.ctx.Err() != nil:
		return value, ErrClosed
	case outer.Err() != nil && lastErr == nil:
		return value, context.Cause(outer)
	case outer.Err() != nil:
		return value, fmt.Errorf("%w: %w: %v", context.Cause(outer), ErrUnavailable, lastErr)
	case lastErr == nil:
		return value, c.noAnswer(p.timeout)
	}
	return value, fmt.Errorf("%w: %v", ErrUnavailable, lastErr)
}

// findMember makes a member that answers the current one.
func (c *Client) findMember(ctx context.Context) error {
	_, err := call(ctx, c, func(ctx context.Context, m *member) (any, error) {
		if err := ping(ctx, m.leases); c.isTransient(err) {
			return nil, err
		}
		return nil, nil
	})
	return err
}

// checkMember runs findMember in the background, unless it does so already.
func (c *Client) checkMember() {
	if c.ctx.Err() == nil && !c.isChecking.Swap(true) {
		go func() {
			defer c.isChecking.Store(false)
			_ = c.findMember(c.ctx)
		}()
	}
}

// pendingAttempts counts the attempts of a write that have no answer. A member can apply them at any later time.
type pendingAttempts struct {
	unanswered atomic.Int32
	// wasSent says that an attempt that has ended may have reached a member.
	wasSent atomic.Bool
	// isPermanent says that such an attempt got no answer, so its outcome will never be known.
	isPermanent atomic.Bool
}

func (pending *pendingAttempts) isSettled() bool { return pending.unanswered.Load() == 0 }

// tracked counts the attempts in pending. An attempt goes on after its caller has given up, because only its answer shows its outcome.
func tracked[T any](pending *pendingAttempts, attempt attemptFunc[T]) attemptFunc[T] {
	return func(ctx context.Context, m *member) (none T, _ error) {
		// In this order, no attempt begins after a caller has seen that none is pending.
		if pending.unanswered.Add(1); ctx.Err() != nil {
			pending.unanswered.Add(-1)
			return none, ctx.Err()
		}
		var value T
		done := make(chan error, 1)
		var wasSent atomic.Bool
		detached, cancel := context.WithCancel(context.WithValue(context.WithoutCancel(ctx), sentFlag{}, &wasSent))
		m.client.spawn(func() {
			defer cancel()
			var err error
			if value, err = attempt(detached, m); wasSent.Load() {
				pending.wasSent.Store(true)
			}
			if !wasSent.Load() || !isUnanswered(err) {
				pending.unanswered.Add(-1)
			} else {
				pending.isPermanent.Store(true)
			}
			done <- err
		})
		select {
		case err := <-done:
			return value, err
		case <-ctx.Done():
			timer := time.AfterFunc(m.client.timeout, cancel)
			context.AfterFunc(detached, func() { timer.Stop() })
			return none, ctx.Err()
		}
	}
}

// hasEnded also notices a deadline whose timer has not fired yet. gRPC refuses requests from the deadline on.
func hasEnded(ctx context.Context) bool {
	deadline, has := ctx.Deadline()
	return ctx.Err() != nil || has && time.Until(deadline) <= 0
}

// isUnanswered says whether the request may not have reached the cluster, or its answer was lost.
func isUnanswered(err error) bool {
	switch code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, io.EOF) ||
		errors.Is(err, ErrUnavailable) || isProxyFailure(err)
}

// isTransient says whether another attempt may succeed. If the token was refused, that attempt logs in again.
func (c *Client) isTransient(err error) bool {
	if err == nil {
		return false
	}
	if needsLogin(err) && c.etcd.Password != "" {
		c.login.expire()
		return true
	}
	return isUnanswered(err) || errors.Is(err, errOtherCluster) || isDeclined(err)
}
