// The state of a lease that this client holds. The client keeps a local deadline, which each renewal extends. The lease is at risk when a
// third of its TTL is left, and lost when the deadline passes.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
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
	spec    Spec   // without its keys
	parent  *Lease // if this client holds it
	// follows is set if the lease is not renewed, and has the deadline of its parent.
	follows bool
	claim   *claim           // if it was granted on a resource
	next    scheduledRenewal // guarded by renewer.mu
	ctx     context.Context
	cancel  context.CancelCauseFunc
	// witnessed is cancelled when the lease is no longer held.
	witnessed *witnessed
	// lockCount counts the locks of a session that are not unlocked.
	lockCount atomic.Int32
	isSession atomic.Bool

	mu       sync.Mutex
	deadline time.Duration
	// margin is the remaining time at which the lease is at risk.
	margin time.Duration
	// renewalParams is for the next renewal. ttl and lastRemaining are the TTL and the remaining time of the last answered one.
	renewalParams      renewalParams
	ttl, lastRemaining time.Duration
	// renewingSince is when the current renewal was first tried, or 0. slowest is how long the slowest recent one took.
	renewingSince, slowest time.Duration
	lastErr                error
	timer                  *time.Timer
	risk                   chan struct{}
	// changed is closed at the next answer to a renewal. It is nil if nobody waits.
	changed  chan struct{}
	children map[*Lease]struct{}

	isAtRisk, isForgotten, isRecovered bool
}

// ID returns the ID, for example for [clientv3.WithLease] or [Spec.Parent].
func (l *Lease) ID() LeaseID { return l.id }

// Secret returns the secret of a [Spec.HolderOnly] lease, or "". Pass it to child processes in TENURE_LEASE_SECRET. Never log it.
func (l *Lease) Secret() string { return l.spec.Secret }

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
	case left <= l.riskMargin():
		return AtRisk
	}
	return Held
}

func (l *Lease) riskMargin() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.margin
}

// Risk returns a channel that is closed when renewals fail for so long that the lease is [AtRisk]. If the lease recovers, Risk returns
// a new channel. A lease can be lost without a risk before, so wait for its context too.
func (l *Lease) Risk() <-chan struct{} {
	if l.follows {
		return l.parent.Risk()
	} else if l.State() == AtRisk {
		// After a pause, the timer may not have fired yet.
		l.tick()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.risk
}

// OnRisk calls f each time the lease comes [AtRisk], until stop is called. The calls are made one at a time, in another goroutine.
func (l *Lease) OnRisk(f func()) (stop func()) {
	ctx, cancel := context.WithCancel(l.ctx)
	go func() {
		var reported <-chan struct{}
		for renewedLease := l.renewedLease(); ctx.Err() == nil; {
			renewedLease.mu.Lock()
			risk, awaited := renewedLease.risk, renewedLease.risk
			if risk == reported {
				awaited = renewedLease.nextChange()
			}
			renewedLease.mu.Unlock()
			select {
			case <-ctx.Done():
			case <-awaited:
				if risk != reported && ctx.Err() == nil {
					reported = risk
					f()
				}
			}
		}
	}()
	return cancel
}

// OnLost calls f in its own goroutine when the lease is lost, unless stop is called first or this program ends the lease.
func (l *Lease) OnLost(f func(*LostError)) (stop func()) { return onLost(l.ctx, f) }

func onLost(ctx context.Context, f func(*LostError)) func() {
	stop := context.AfterFunc(ctx, func() {
		if lost := lossOf(ctx); lost.Loss != Released {
			f(lost)
		}
	})
	return func() { stop() }
}

// lossOf returns the cause of the ended context of a lease or a lock.
func lossOf(ctx context.Context) *LostError {
	lost, _ := errors.AsType[*LostError](context.Cause(ctx))
	return lost
}

// Token returns the fencing token for [Spec.Resource], or 0 if the lease has no resource.
func (l *Lease) Token() int64 {
	if l.claim == nil {
		return 0
	}
	return l.claim.token
}

// Txn starts a transaction that has an effect only while the lease holds its resource, like [Lock.Txn]. For a lease without
// a resource, use [Client.Txn] with [Active].
func (l *Lease) Txn(ctx context.Context) clientv3.Txn {
	return guarded(ctx, l.claim, l.Err, l.loseClaim)
}

// Revoke ends the context, and then revokes the lease with its children, keys and locks. The reason is shown to people and may be
// empty. If the cluster does not answer or permit it, or ctx ends, Revoke returns an error and continues in the background.
func (l *Lease) Revoke(ctx context.Context, reason string) error {
	if err := checkText("reason", reason); err != nil {
		return err
	}
	return l.client.revoke(ctx, reason, []*Lease{l}, nil)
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

// renewedLease returns the lease whose renewals keep this one alive.
func (l *Lease) renewedLease() *Lease {
	for l.follows {
		l = l.parent
	}
	return l
}

// nextChange needs the mutex.
func (l *Lease) nextChange() chan struct{} {
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

// beginRenewal returns the parameters of the renewal, and the remaining time in the last answer.
func (l *Lease) beginRenewal(at time.Duration) (t renewalParams, lastRemaining time.Duration, isHeld bool) {
	if l.Remaining() == 0 {
		return renewalParams{}, 0, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.renewingSince == 0 {
		l.renewingSince = at
	}
	return l.renewalParams, l.lastRemaining, true
}

// isOverdue says whether the last renewal has failed, or the lease is at risk.
func (l *Lease) isOverdue(at time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastErr != nil || l.deadline-at <= l.margin
}

// renewed applies the answer to a grant or a renewal with this TTL, and schedules the next renewal.
func (l *Lease) renewed(ttl, sent, answered, remaining time.Duration) {
	l.mu.Lock()
	if ttl != l.ttl {
		l.ttl, l.margin = ttl, min(ttl, remaining)/3
	}
	if l.renewingSince != 0 {
		l.adapt(answered)
	}
	// A longer TTL is needed now.
	isUrgent := l.renewalParams.ttl > ttl
	l.renewingSince = 0
	l.extend(sent, remaining)
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
	l.mu.Unlock()
	early, due := schedule(sent, remaining)
	if isUrgent {
		early, due = 0, 0
	}
	l.client.renewer.plan(l, early, due)
}

// extend moves the deadline. The caller has the mutex.
func (l *Lease) extend(sent, remaining time.Duration) {
	if l.timer != nil && l.left() == 0 {
		return
	}
	l.deadline = max(l.deadline, deadlineOf(sent, remaining))
	l.lastRemaining, l.lastErr = remaining, nil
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
	left, wasAtRisk := l.left(), l.isAtRisk
	if left > l.margin {
		l.timer.Reset(left - l.margin)
	} else if left > 0 {
		l.timer.Reset(left)
		if !l.isAtRisk {
			l.isAtRisk = true
			close(l.risk)
		}
	}
	isNewRisk := l.isAtRisk && !wasAtRisk
	l.mu.Unlock()
	if left == 0 {
		l.forget()
	} else if isNewRisk {
		l.client.log.Warn("a lease is at risk", "lease", fmt.Sprintf("%x", l.id), "remaining", left)
	}
}

// failed notes why the lease was not renewed, and schedules the next attempt.
func (l *Lease) failed(err error) {
	l.mu.Lock()
	l.lastErr = err
	pause := min(max(l.lastRemaining/20, renewalPauseMin), time.Second)
	l.mu.Unlock()
	due := now() + pause
	l.client.renewer.plan(l, due-pause/2, due)
}

// suspect renews the lease now, to find out whether it has ended.
func (l *Lease) suspect() { l.client.renewer.renewSoon(l.renewedLease()) }

// loseClaim loses a lease whose claim is gone. A child without a TTL would not expire, so it is revoked.
func (l *Lease) loseClaim() {
	if l.lose(ClaimDeleted, nil); l.follows && lossOf(l.ctx).Loss == ClaimDeleted {
		l.client.revoker.add(revocation{reason: "its claim was deleted"}, int64(l.id))
	}
}

func (l *Lease) lose(loss Loss, detail error) {
	l.cancel(&LostError{Lease: l.id, Loss: loss, Detail: detail})
	l.forget()
}

// forget stops the work for a lost lease, and loses its children.
func (l *Lease) forget() {
	l.witnessed.cancel()
	l.mu.Lock()
	children, wasForgotten := slices.Collect(maps.Keys(l.children)), l.isForgotten
	l.isForgotten = true
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	// Each caller does this, so that none returns while a child seems to be held.
	for _, child := range children {
		child.lose(ParentLost, context.Cause(l.ctx))
	}
	if wasForgotten {
		return
	}
	c := l.client
	c.mu.Lock()
	// After a recovery, another Lease has this ID.
	if c.leases[l.id] == l {
		delete(c.leases, l.id)
	}
	c.mu.Unlock()
	c.renewer.drop(l)
	if l.follows {
		c.leaseMonitor.remove(l)
	}
	if l.parent != nil {
		l.parent.mu.Lock()
		delete(l.parent.children, l)
		l.parent.mu.Unlock()
	}
	if lost := lossOf(l.ctx); lost.Loss != Released && lost.Loss != ParentLost {
		c.log.Warn("a lease is lost", "lease", fmt.Sprintf("%x", l.id), "error", lost)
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
