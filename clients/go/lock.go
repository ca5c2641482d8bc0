// A lock that is held, and transactions that it guards.

package tenure

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/connectivity"
)

// guardDelay is how long a lock is held before its key is watched. Most locks are released earlier. The watch misses nothing, because
// it starts in the past.
const guardDelay = 10 * time.Millisecond

// Lock is a held lock, from [Session.Lock].
type Lock struct {
	*holding
	isUnlocked bool // guarded by holding.mu
}

// holding is what a lock shares with its re-entries.
type holding struct {
	session *Session
	turn    *turn
	claim   *claim
	ctx     context.Context
	cancel  context.CancelCauseFunc
	guard   *time.Timer

	mu      sync.Mutex
	entries int
}

func newLock(s *Session, t *turn, c *claim, revision int64) *Lock {
	h := &holding{session: s, turn: t, claim: c, entries: 1}
	h.ctx, h.cancel = context.WithCancelCause(s.ctx)
	h.guard = time.AfterFunc(guardDelay, func() { c.guard(h.ctx, revision, h.lose) })
	return &Lock{holding: h}
}

func (h *holding) lose() { h.cancel(h.claim.lost(ClaimDeleted)) }

// Name returns the name of the lock.
func (l *Lock) Name() string { return l.claim.name }

// Token returns the fencing token. It is higher than that of every earlier holder.
func (l *Lock) Token() int64 { return l.claim.token }

// Context ends when the lock is lost or released, and its [context.Cause] is a [LostError]. If renewals fail, it ends before another
// holder can start. If someone revokes the session or breaks the lock, it ends when the news arrives: only the token protects data then.
func (l *Lock) Context() context.Context { return heldContext{l.ctx, l.claim.lease} }

// Err returns nil while the lock is held, and then a [LostError]. It reads the clock, and does not ask the cluster.
func (l *Lock) Err() error {
	lost := l.session.Err()
	return cmp.Or(context.Cause(l.ctx), lost)
}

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
	if l.isUnlocked {
		return nil, l.claim.lost(Released)
	}
	if err := l.Err(); err != nil {
		return nil, err
	}
	l.entries++
	return &Lock{holding: l.holding}, nil
}

// Unlock ends the context of the lock, and then releases it. If the cluster does not answer, the release continues in the background.
// Unlock returns a [LostError] if the lock is known to be lost. Call it then too: other goroutines of the session wait for it.
// Further calls do nothing.
func (l *Lock) Unlock(ctx context.Context) error {
	l.mu.Lock()
	if l.isUnlocked {
		l.mu.Unlock()
		return nil
	}
	l.isUnlocked = true
	l.entries--
	isLast, lost := l.entries == 0, l.Err()
	l.mu.Unlock()
	if !isLast {
		return lost
	}

	s, c := l.session, l.claim
	l.guard.Stop()
	released := c.lost(Released)
	l.cancel(released)
	// The caller may pass the context of the lock, or one derived from it.
	if context.Cause(ctx) == released {
		ctx = context.WithoutCancel(ctx)
	}
	s.count(c.name, 0, -1)
	if lost == nil {
		if err := c.leave(ctx); err != nil {
			go s.leaveSurely(c, l.turn)
			return err
		}
	}
	s.pass(c.name, l.turn)
	return lost
}

// Guard returns a comparison that holds as long as the cluster has this lock. Use it in transactions of etcd's client.
func (l *Lock) Guard() clientv3.Cmp { return l.claim.comparison() }

// Txn starts a transaction that has an effect only while the lock is held. Otherwise, Commit returns a [LostError]. Succeeded in the
// response is about the caller's own comparisons. The transaction is sent once: without an answer, the error is [ErrUnknownOutcome].
func (l *Lock) Txn(ctx context.Context) clientv3.Txn {
	return &guardedTxn{ctx: ctx, claim: l.claim, held: l.Err, lose: l.lose}
}

func (c *claim) comparison() clientv3.Cmp {
	return clientv3.Compare(clientv3.CreateRevision(string(c.key)), "=", c.token)
}

type guardedTxn struct {
	ctx             context.Context
	claim           *claim
	held            func() error
	lose            func()
	when            []clientv3.Cmp
	then, otherwise []clientv3.Op
}

func (t *guardedTxn) If(comparisons ...clientv3.Cmp) clientv3.Txn {
	t.when = append(t.when, comparisons...)
	return t
}

func (t *guardedTxn) Then(ops ...clientv3.Op) clientv3.Txn {
	t.then = append(t.then, ops...)
	return t
}

func (t *guardedTxn) Else(ops ...clientv3.Op) clientv3.Txn {
	t.otherwise = append(t.otherwise, ops...)
	return t
}

func (t *guardedTxn) Commit() (*clientv3.TxnResponse, error) {
	if t.claim == nil {
		return nil, invalid("only a lock or a lease with a resource can guard a transaction")
	}
	if err := cmp.Or(t.held(), context.Cause(t.ctx)); err != nil {
		return nil, err
	}
	c := t.claim.lease.client
	m, _ := c.member()
	if m.conn.GetState() != connectivity.Ready {
		// Finds a member that answers.
		if _, err := c.revision(t.ctx, t.claim.key); err != nil {
			return nil, err
		}
		m, _ = c.member()
	}
	ctx, cancel := context.WithTimeout(t.ctx, c.timeout)
	defer cancel()
	response, err := m.etcd.Txn(ctx).If(t.claim.comparison()).Then(clientv3.OpTxn(t.when, t.then, t.otherwise)).Commit()
	switch {
	case isUnanswered(err):
		// Not the cause of the context: a LostError would say that nothing was written.
		return nil, fmt.Errorf("%w: %w: %s: %v", ErrUnknownOutcome, cmp.Or(t.ctx.Err(), ErrUnavailable), m.endpoint, err)
	case err != nil:
		return nil, typed(err)
	case response.Header.GetClusterId() != t.claim.lease.cluster:
		return nil, fmt.Errorf("%w: %s: %v", ErrUnavailable, m.endpoint, errOtherCluster)
	case !response.Succeeded:
		t.lose()
		t.claim.lease.suspect()
		return nil, t.held()
	}
	inner := response.Responses[0].GetResponseTxn()
	inner.Header = response.Header
	return (*clientv3.TxnResponse)(inner), nil
}
