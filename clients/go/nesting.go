// Recognizes a lock call that would wait for its own caller. The contexts of a lock and of a leader's work end before the lock is released.
// So a call with such a context can never acquire the same lock.

package tenure

import "context"

// heldKey is the key under which these contexts have their lock.
type heldKey struct {
	client *Client
	name   string
}

// lockContext is the result of [Lock.Context].
type lockContext struct {
	heldContext
	lock *Lock
}

func (c lockContext) Value(key any) any { return c.lock.valueOr(c.Context, key) }
func (c termContext) Value(key any) any { return c.lock.valueOr(c.Context, key) }

func (l *Lock) valueOr(parent context.Context, key any) any {
	if key == (heldKey{l.session.client, l.Name()}) {
		return l
	}
	return parent.Value(key)
}

// checkNesting fails if the request would wait forever. A request with a deadline ends by itself, and one with
// [context.WithoutCancel] can outlast the lock.
func (s *Session) checkNesting(ctx context.Context, r lockRequest) error {
	if _, hasDeadline := ctx.Deadline(); hasDeadline || r.onlyIfFree || ctx.Done() == nil {
		return nil
	}
	held, isHeld := ctx.Value(heldKey{s.client, r.name}).(*Lock)
	if isHeld && held.Err() == nil && (r.mode == exclusive || r.mode != held.claim.mode) {
		return invalid("the caller holds %q, and would wait for itself; use Reenter or Upgrade", r.name)
	}
	return nil
}
