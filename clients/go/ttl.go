// Changes the TTL of a lease, either on request or automatically. An adaptive TTL grows when renewals are slow, and shrinks when they are
// fast.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// delaysPerTTL is how many times as long as the slowest recent renewal an adapted TTL is.
const delaysPerTTL = 6

// TTLRange limits a TTL that adapts to the delays of renewals. The TTL is short while they are fast, so that the lease expires soon
// after a crash. It grows while they are slow. Min should be at least three times the longest sudden delay that you expect.
type TTLRange struct{ Min, Max time.Duration }

// next returns the TTL that suits the slowest recent renewal.
func (r TTLRange) next(ttl, slowest time.Duration) time.Duration {
	wanted := min(max(slowest*delaysPerTTL, r.Min), r.Max).Truncate(time.Millisecond)
	// A small change is not worth a log entry. The server's own delay is no reason to raise the TTL.
	isClose := ttl-ttl/4 <= wanted && wanted <= ttl+ttl/4+serverDelay(ttl)*delaysPerTTL
	if isClose && r.Min <= ttl && ttl <= r.Max {
		return ttl
	}
	return wanted
}

// TTL returns the TTL that the last renewal asked for, or that of the grant. It is 0 for a child without a TTL.
func (l *Lease) TTL() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ttl
}

// SetTTL renews the lease with another TTL, and waits for the answer. The remaining time never becomes shorter. If no answer arrives in
// time, later renewals still make the change.
func (l *Lease) SetTTL(ctx context.Context, ttl time.Duration) error {
	switch {
	case ttl < ttlMin || ttl > ttlMax:
		return invalid("the TTL must be between %v and %v, not %v", ttlMin, ttlMax, ttl)
	case l.follows:
		return invalid("a child without a TTL cannot get one; change the TTL of its parent")
	case l.spec.Adapt != TTLRange{}:
		return invalid("the TTL of this lease adapts itself")
	}
	ttl = ttl.Truncate(time.Millisecond)
	l.mu.Lock()
	l.renewalParams.ttl, l.renewalParams.setsTTL = ttl, true
	l.mu.Unlock()
	l.suspect()
	for timeout := time.After(l.client.timeout); ; {
		l.mu.Lock()
		// A later call may have asked for another TTL.
		isDone, lastErr, changed := l.ttl == l.renewalParams.ttl, l.lastErr, l.nextChange()
		l.mu.Unlock()
		if isDone {
			return l.Err()
		}
		select {
		case <-changed:
		case <-l.ctx.Done():
			return l.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-timeout:
			if errors.Is(lastErr, ErrPermission) {
				return lastErr
			}
			return fmt.Errorf("%w: no renewal has changed the TTL within %v", ErrUnavailable, l.client.timeout)
		}
	}
}

// adapt chooses the TTL for the next renewal, after one was answered. The caller has the mutex.
func (l *Lease) adapt(answered time.Duration) {
	if !l.renewalParams.adapts {
		return
	}
	l.slowest = max(answered-l.renewingSince, l.slowest-l.slowest/8)
	if ttl := l.spec.Adapt.next(l.ttl, l.slowest); ttl != l.ttl {
		l.renewalParams.ttl, l.renewalParams.setsTTL = ttl, true
	}
}
