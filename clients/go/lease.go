// A lease as its holder sees it: its deadline, its risk and its loss.

package tenure

import (
	"context"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// LeaseID is the same in Tenure's API and in etcd's.
type LeaseID = clientv3.LeaseID

// State is what a holder knows about its lease.
type State int

const (
	// Held means that more than a third of the TTL is left.
	Held State = iota + 1
	// AtRisk means that renewals are failing. Finish or stop the work. An answer makes the lease held again.
	AtRisk
	// Lost is final. Stop at once.
	Lost
)

// Lease is renewed in the background until it is lost or revoked.
type Lease struct {
	client  *Client
	id      LeaseID
	cluster uint64
	ttl     time.Duration
	parent  *Lease // if this client holds it
	// follows is set if the lease is not renewed, and has the deadline of its parent.
	follows bool
	claim   *claim // if it was granted on a resource
	keeper  *keeper
	ctx     context.Context
	cancel  context.CancelCauseFunc

	mu       sync.Mutex
	deadline time.Duration
	// margin is the remaining time at which the lease is at risk.
	margin time.Duration
	// The lease is renewed at due, or from early on together with others. span is the remaining time in the last answer.
	early, due, span time.Duration
	lastErr          error
	timer            *time.Timer
	risk             chan struct{}
	isAtRisk         bool
	children         map[*Lease]struct{}
}

// ID returns the ID, for example for [clientv3.WithLease] or [Spec.Parent].
func (l *Lease) ID() LeaseID { return l.id }

// Context ends when the lease is lost or revoked. Its [context.Cause] is a [LostError].
func (l *Lease) Context() context.Context { return heldContext{l.ctx, l} }

// Err returns nil while the lease is held, and then a [LostError]. It reads the clock, so it is correct right after a pause.
func (l *Lease) Err() error {
	l.Remaining()
	return context.Cause(l.ctx)
}

// Remaining returns how long the lease is held without another renewal, or 0 if it is lost.
func (l *Lease) Remaining() time.Duration {
	if l.follows {
		if left := l.parent.Remaining(); left > 0 && l.ctx.Err() == nil {
			return left
		}
		l.lose(ParentLost, context.Cause(l.parent.ctx))
		return 0
	}
	l.mu.Lock()
	left := l.left()
	l.mu.Unlock()
	if left == 0 {
		l.forget()
	}
	return left
}

// left ends the context if the deadline has passed. The caller has the mutex, so a late answer cannot revive the lease.
func (l *Lease) left() time.Duration {
	left := l.deadline - now()
	if l.ctx.Err() != nil {
		return 0
	} else if left <= 0 {
		l.cancel(&LostError{Lease: l.id, Loss: DeadlinePassed, Detail: l.lastErr})
	}
	return max(left, 0)
}

// State compares the deadline with the clock.
func (l *Lease) State() State {
	switch left := l.Remaining(); {
	case left == 0:
		return Lost
	case l.follows:
		return l.parent.State()
	case left <= l.margin:
		return AtRisk
	}
	return Held
}

// Risk returns a channel that is closed when renewals fail for so long that the lease is [AtRisk]. If the lease recovers, Risk returns
// a new channel. A lease can be lost without a risk before, so wait for its context too.
func (l *Lease) Risk() <-chan struct{} {
	if l.follows {
		return l.parent.Risk()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.risk
}

// Token returns the fencing token for [Spec.Resource], or 0 if the lease has no resource.
func (l *Lease) Token() int64 {
	if l.claim == nil {
		return 0
	}
	return l.claim.token
}

// Txn starts a transaction that has an effect only while the lease holds its resource, like [Lock.Txn].
func (l *Lease) Txn(ctx context.Context) clientv3.Txn {
	return &guardedTxn{ctx: ctx, claim: l.claim, held: l.Err, lose: func() { l.lose(ClaimDeleted, nil) }}
}

// Revoke ends the context, and then revokes the lease with its children, keys and locks. The reason is shown to people and may be
// empty. If Revoke fails, the lease expires.
func (l *Lease) Revoke(ctx context.Context, reason string) error {
	return l.client.Revoke(ctx, reason, l.id)
}

// End asks the cluster why the lease ended. It returns nil if the cluster knows of no end: a holder's deadline passes before the lease
// expires, and ended leases are kept only for a while.
func (l *Lease) End(ctx context.Context) (*tenurepb.End, error) {
	leases, err := l.client.List(ctx, &tenurepb.ListRequest{Ids: []int64{int64(l.id)}, Ended: true})
	if len(leases) == 0 {
		return nil, err
	}
	return leases[0].End, nil
}

// extend applies the answer to a request that was sent at this time.
func (l *Lease) extend(sent, remaining time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer != nil && l.left() == 0 {
		return
	}
	// The server's clock may run 1 % faster.
	l.deadline = max(l.deadline, sent+remaining-remaining/100-5*time.Millisecond)
	l.span, l.lastErr = remaining, nil
	l.early, l.due = schedule(sent, remaining)
	untilRisk := l.deadline - l.margin - now()
	if l.timer == nil {
		l.timer = time.AfterFunc(untilRisk, l.tick)
	} else if untilRisk > 0 {
		l.timer.Reset(untilRisk)
		if l.isAtRisk {
			l.isAtRisk, l.risk = false, make(chan struct{})
		}
	}
}

// tick runs when the lease may have come at risk, or its deadline may have passed.
func (l *Lease) tick() {
	l.mu.Lock()
	left := l.left()
	if left > l.margin {
		l.timer.Reset(left - l.margin)
	} else if left > 0 {
		l.timer.Reset(left)
		if !l.isAtRisk {
			l.isAtRisk = true
			close(l.risk)
		}
	}
	l.mu.Unlock()
	if left == 0 {
		l.forget()
	}
}

// failed notes why the lease was not renewed, and schedules the next attempt.
func (l *Lease) failed(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastErr, l.early = err, 0
	l.due = now() + min(max(l.span/20, renewalPauseMin), time.Second)
}

// suspect renews the lease now, to find out whether it has ended.
func (l *Lease) suspect() {
	if l.follows {
		l.parent.suspect()
		return
	}
	l.mu.Lock()
	l.early, l.due = 0, 0
	l.mu.Unlock()
	l.keeper.wakeUp()
}

func (l *Lease) lose(loss Loss, detail error) {
	l.cancel(&LostError{Lease: l.id, Loss: loss, Detail: detail})
	l.forget()
}

// forget stops the work for a lost lease, and loses its children.
func (l *Lease) forget() {
	c := l.client
	c.mu.Lock()
	delete(c.leases, l.id)
	if l.keeper != nil {
		delete(l.keeper.leases, l)
	}
	c.mu.Unlock()
	if l.parent != nil {
		l.parent.mu.Lock()
		delete(l.parent.children, l)
		l.parent.mu.Unlock()
	}
	l.mu.Lock()
	children := make([]*Lease, 0, len(l.children))
	for child := range l.children {
		children = append(children, child)
	}
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	for _, child := range children {
		child.lose(ParentLost, context.Cause(l.ctx))
	}
}

// heldContext compares the deadline of a lease with the clock whenever it is asked. After a pause, timers may not have fired yet.
type heldContext struct {
	context.Context
	lease *Lease
}

func (c heldContext) Done() <-chan struct{} {
	c.lease.Remaining()
	return c.Context.Done()
}

func (c heldContext) Err() error {
	c.lease.Remaining()
	return c.Context.Err()
}
