// The handle that a caller gets for an acquired lock. It has the fencing token, reports the loss of the lock, and releases it.

package tenure

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// guardDelay is how long a lock is held before its key is watched. Most locks are released earlier. The watch misses nothing, because
// it starts in the past.
const guardDelay = 10 * time.Millisecond

// Lock is a held lock, from [Session.Lock], [Session.LockShared] or [Session.Acquire].
type Lock struct {
	*acquisition
	isUnlocked bool // guarded by acquisition.mu
	// isUpgrade is set for the result of Upgrade, and for its re-entries.
	isUpgrade bool
}

// acquisition is what a lock shares with its re-entries.
type acquisition struct {
	session    *Session
	localQueue *localQueue
	claim      *claim
	ctx        context.Context
	cancel     context.CancelCauseFunc
	guard      *time.Timer
	// holderCtx is what the holder sees. It is ctx, except in [Client.Lead], where it also ends when the client begins to close.
	holderCtx context.Context
	// endTerm is set by [Client.Lead]. It ends the context of the work, which is not derived from ctx.
	endTerm context.CancelCauseFunc

	mu      sync.Mutex
	entries int
	// upgradeCount counts the entries with isUpgrade, and a call of Upgrade that runs. upgradedAt is the revision of the last upgrade.
	upgradeCount int
	upgradedAt   int64
}

func newLock(s *Session, localQueue *localQueue, c *claim, revision int64) *Lock {
	h := &acquisition{session: s, localQueue: localQueue, claim: c, entries: 1}
	h.ctx, h.cancel = context.WithCancelCause(s.ctx)
	h.holderCtx = h.ctx
	h.guard = time.AfterFunc(guardDelay, func() { c.guard(h.ctx, revision, h.lose) })
	return &Lock{acquisition: h}
}

func (h *acquisition) lose() {
	lost := h.claim.lost(ClaimDeleted)
	if h.cancel(lost); context.Cause(h.ctx) == lost {
		h.session.client.log.Warn("a lock is lost", "lock", h.claim.name, "error", lost)
	}
}

// Name returns the name of the lock.
func (l *Lock) Name() string { return l.claim.name }

// Token returns the fencing token. It is higher than that of every earlier holder.
func (l *Lock) Token() int64 { return l.claim.token }

// Context ends when the lock is lost or released, and its [context.Cause] is a [LostError]. If renewals fail, it ends before another
// holder can start. If someone revokes the session or breaks the lock, it ends when the news arrives: only the token protects data then.
func (l *Lock) Context() context.Context {
	return lockContext{heldContext{l.holderCtx, l.claim.lease}, l}
}

// Err returns nil while the lock is held, and then a [LostError]. It reads the clock, and does not ask the cluster.
func (l *Lock) Err() error {
	lost := l.loss()
	return cmp.Or(context.Cause(l.holderCtx), lost)
}

// loss is like Err, but stays nil while a closing client keeps the lock for the work of a leader.
func (l *Lock) loss() error {
	lost := l.session.Err()
	return cmp.Or(context.Cause(l.ctx), lost)
}

// OnLost calls f in its own goroutine when the lock is lost, unless stop is called first or this program releases the lock.
func (l *Lock) OnLost(f func(*LostError)) (stop func()) { return onLost(l.ctx, f) }

// Remaining returns how long the lock is held without another renewal, or 0 if it is lost.
func (l *Lock) Remaining() time.Duration {
	if l.ctx.Err() != nil {
		return 0
	}
	return l.session.Remaining()
}

// BreakReason asks the cluster which reason was given to "tenure lock break". It is kept for a minute, and is empty if there is none.
// This needs the permission to read the prefix NAME.
func (l *Lock) BreakReason(ctx context.Context) (string, error) {
	found, err := l.claim.lease.client.Get(ctx, fmt.Sprintf("%s\x00broken %d", l.Name(), l.Token()))
	if err != nil || len(found.Kvs) == 0 {
		return "", err
	}
	return string(found.Kvs[0].Value), nil
}

// Reenter returns another handle for the same lock. The lock is released when all handles are unlocked.
func (l *Lock) Reenter() (*Lock, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkHandle(); err != nil {
		return nil, err
	}
	if l.entries++; l.isUpgrade {
		l.upgradeCount++
	}
	return &Lock{acquisition: l.acquisition, isUpgrade: l.isUpgrade}, nil
}

// checkHandle needs the mutex.
func (l *Lock) checkHandle() error {
	if l.isUnlocked {
		return l.claim.lost(Released)
	}
	return l.loss()
}

// Unlock ends the context of the lock, and then releases it. If the cluster does not answer, the release continues in the background.
// Unlock returns a [LostError] if the lock was lost before, also if only the answer to the release shows that. Call it after a loss too.
// Further calls do nothing.
func (l *Lock) Unlock(ctx context.Context) error {
	l.mu.Lock()
	if l.isUnlocked {
		l.mu.Unlock()
		return nil
	}
	l.isUnlocked = true
	l.entries--
	if l.isUpgrade {
		l.upgradeCount--
	}
	isLast, lost := l.entries == 0, l.loss()
	endsUpgrade, upgradedAt := l.isUpgrade && l.upgradeCount == 0, l.upgradedAt
	l.mu.Unlock()
	if !isLast && endsUpgrade && lost == nil {
		return l.downgrade(ctx, upgradedAt)
	} else if !isLast {
		return lost
	}

	s, c := l.session, l.claim
	s.lockCount.Add(-1)
	l.guard.Stop()
	if l.cancel(c.lost(Released)); l.endTerm != nil {
		l.endTerm(context.Cause(l.holderCtx))
	}
	// The caller may pass the context of the lock, or one derived from it.
	if context.Cause(ctx) == context.Cause(l.holderCtx) {
		ctx = context.WithoutCancel(ctx)
	}
	s.stopContending(l.localQueue)
	if lost == nil {
		wasGone, err := c.leave(ctx)
		if err != nil {
			go s.leaveWithRetries(l.localQueue, c)
			return err
		} else if wasGone {
			s.suspect()
			lost = c.lost(ClaimDeleted)
		}
	}
	s.left(l.localQueue, c)
	return lost
}

// Guard returns a comparison that holds as long as the cluster has this lock. Use it in transactions of etcd's client.
func (l *Lock) Guard() clientv3.Cmp { return l.claim.comparison() }

// Txn starts a transaction that has an effect only while the lock is held. Otherwise, Commit returns a [LostError]. Succeeded in the
// response is about the caller's own comparisons. It is applied at most once, like that of [Client.Txn].
func (l *Lock) Txn(ctx context.Context) clientv3.Txn {
	return guarded(ctx, l.claim, l.loss, l.lose)
}

func (c *claim) comparison() clientv3.Cmp {
	return clientv3.Compare(clientv3.CreateRevision(string(c.key)), "=", c.token)
}
