// Sessions, and their methods that acquire locks. A session is a lease that the client renews. Its locks are released when it ends.

package tenure

import (
	"context"
	"sync"
	"time"
)

// Session is a lease for locks and elections. If it is lost, so are they, and the program needs a new session.
type Session struct {
	*Lease

	mu          sync.Mutex
	localQueues map[string]*localQueue
	// orphans has the names of the requests to enter a queue that may still be applied. It is nil unless sweep runs.
	orphans map[*pendingAttempts]string
}

// SessionOption configures a [Session].
type SessionOption func(*Spec)

// WithTTL sets how long others wait after a crash of this program. The default is 10 s, and the minimum is 100 ms.
func WithTTL(ttl time.Duration) SessionOption { return func(s *Spec) { s.TTL = ttl } }

// WithHolder sets the name that people see in the lease table. The default is PROGRAM@HOST.
func WithHolder(holder string) SessionOption { return func(s *Spec) { s.Holder = holder } }

// WithParent makes the session end with another lease.
func WithParent(parent LeaseID) SessionOption { return func(s *Spec) { s.Parent = parent } }

// WithGrace keeps the lease and its keys for this time after its TTL, so that [Session.Recover] can get them back. After a crash, its locks
// also pass on later.
func WithGrace(grace time.Duration) SessionOption { return func(s *Spec) { s.Grace = grace } }

// WithAdaptiveTTL makes the TTL follow the delays of renewals, within these limits; see [TTLRange].
func WithAdaptiveTTL(shortest, longest time.Duration) SessionOption {
	return func(s *Spec) { s.Adapt = TTLRange{Min: shortest, Max: longest} }
}

// WithReserved lets only this user and the role root renew or revoke the session. It needs authentication.
func WithReserved() SessionOption { return func(s *Spec) { s.Reserved = true } }

// WithHolderOnly lets only programs with the [Lease.Secret] renew the session.
func WithHolderOnly() SessionOption { return func(s *Spec) { s.HolderOnly = true } }

// NewSession grants the lease of a session. The context limits only this call.
func (c *Client) NewSession(ctx context.Context, options ...SessionOption) (*Session, error) {
	spec := Spec{TTL: 10 * time.Second, Holder: programAtHost()}
	for _, option := range options {
		option(&spec)
	}
	if c.releasesOnExit {
		spec.witness = newWitnessRequest("")
	}
	lease, err := c.Grant(ctx, spec)
	if err != nil {
		return nil, err
	}
	return newSession(lease), nil
}

func newSession(lease *Lease) *Session {
	lease.isSession.Store(true)
	return &Session{Lease: lease}
}

// Close ends the contexts of the session and its locks, and then revokes its lease.
func (s *Session) Close() error { return s.Revoke(context.Background(), "") }

// Lock waits for a lock, in the order of arrival. The context limits only the wait. If its deadline passes while someone else holds the
// lock, the error matches both [ErrLocked] and [context.DeadlineExceeded].
//
// It waits through outages as long as the session lives. If its key is deleted, it queues again.
//
// Goroutines that share a session exclude each other too, and each has its own place in the queue. So a holder
// must use [Lock.Reenter] or [Lock.Upgrade] instead of locking again. A call with the holder's own context, or with that of the function
// of [Client.Lead], fails with [ErrInvalid] instead of waiting forever.
func (s *Session) Lock(ctx context.Context, name string) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name})
}

// TryLock fails with a [LockedError] instead of waiting.
func (s *Session) TryLock(ctx context.Context, name string) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, onlyIfFree: true})
}

// LockShared is like [Session.Lock], but holds the lock together with other shared holders. It waits for all earlier exclusive requests,
// so readers cannot starve a writer.
func (s *Session) LockShared(ctx context.Context, name string) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, mode: shared})
}

// TryLockShared fails with a [LockedError] instead of waiting.
func (s *Session) TryLockShared(ctx context.Context, name string) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, mode: shared, onlyIfFree: true})
}
