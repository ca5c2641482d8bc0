// Orders the callers of one session that want the same lock. They enter the lock's queue in the cluster in the order of their calls,
// except that readers enter together (entry_order.go).
//
// Each caller needs its own claim: a key NAME/LEASE in that queue. The first caller uses the lease of the session, and each further one
// gets a child lease. If the cluster grants no child leases, the callers wait for the session's key instead.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// sweepInterval is how often a session looks for claims that a delayed request has created.
const sweepInterval = 500 * time.Millisecond

// lockWaitPause is how often a caller asks for a lock after a restore. Each refusal costs the cluster a log entry.
const lockWaitPause = 500 * time.Millisecond

type lockRequest struct {
	name, value string
	mode        mode
	permits     int
	onlyIfFree  bool
}

// blockingCount is how many claims it takes at most to block the request, unless it is shared.
func (r lockRequest) blockingCount() int64 {
	return int64(max(r.permits, 1))
}

// isBlockedBy says whether the request would have to wait behind these keys.
func (r lockRequest) isBlockedBy(ahead []*mvccpb.KeyValue) bool {
	count := 0
	for _, kv := range ahead {
		if isInQueue(r.name, kv) {
			if count++; r.mode == exclusive || mode(kv.Value) != r.mode || count == r.permits {
				return true
			}
		}
	}
	return false
}

// localQueue has the callers of one session for one name. The session's mutex guards its counts.
type localQueue struct {
	name       string
	entryOrder entryOrder
	// users counts the callers until their claims are deleted. contenders counts those of them that hold or want the lock.
	users, contenders int
	// key has a value while a caller uses the key of the session.
	key chan struct{}
}

func (s *Session) lock(ctx context.Context, r lockRequest) (*Lock, error) {
	if r.mode.hasPermits() {
		if err := checkPermits(r.permits); err != nil {
			return nil, err
		}
	}
	for {
		if err := cmp.Or(checkName(r.name), checkValue(r.value), s.Err(), context.Cause(ctx), s.checkNesting(ctx, r)); err != nil {
			return nil, err
		} else if hasEnded(ctx) {
			return nil, context.DeadlineExceeded
		}
		lock, err := s.queue(ctx, r)
		// A waiter whose claim was deleted has lost only its place.
		if lost, isLost := errors.AsType[*LostError](err); err != errPassedOver && !(isLost && lost.Loss == ClaimDeleted) {
			return lock, err
		}
	}
}

// queue takes one place in the queue, and waits. After an error, it gives the place up.
func (s *Session) queue(ctx context.Context, r lockRequest) (*Lock, error) {
	l, otherCount := s.join(r.name)
	isTaken := otherCount > 0 && r.mode == exclusive
	// Callers beyond the number of permits will wait, so their order matters.
	mayShare := r.mode == shared || otherCount < r.permits
	var c *claim
	var before *pb.RangeResponse
	var err error
	if isTaken && r.onlyIfFree {
		err = &LockedError{Name: r.name}
	} else if c, before, err = s.enter(ctx, l, r, mayShare); err == nil {
		var revision int64
		if revision, err = c.wait(ctx, before, r.onlyIfFree); err == nil {
			// Client.Close first ends the session, and then reads this count.
			if s.lockCount.Add(1); s.Err() == nil {
				return newLock(s, l, c, revision), nil
			}
			s.lockCount.Add(-1)
		}
	}
	s.stopContending(l)
	if c == nil {
		s.left(l, nil)
	} else {
		awaitCleanupAfter(ctx, func() { s.leaveWithRetries(l, c) })
	}
	if isTaken && errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrUnavailable) {
		err = &LockedError{Name: r.name, Err: context.DeadlineExceeded}
	}
	return nil, cmp.Or(s.Err(), err)
}

// enter may return a claim with an error. It must be deleted then too.
func (s *Session) enter(ctx context.Context, l *localQueue, r lockRequest, mayShare bool) (c *claim, before *pb.RangeResponse, err error) {
	ctx, cancel := within(ctx, s.ctx)
	defer cancel()
	admitNext, err := l.entryOrder.await(ctx, r.mode, mayShare)
	if err != nil {
		return nil, nil, err
	}
	defer admitNext()
	// A lock call waits as long as its caller allows, whatever the request timeout is.
	persist := func(step func() error) error {
		for {
			if err := step(); r.onlyIfFree || ctx.Err() != nil || !errors.Is(err, ErrUnavailable) {
				return err
			}
		}
	}
	if r.mode == permitted {
		asked := r.permits
		err := persist(func() (err error) {
			r.permits, err = s.client.agreeOnPermits(ctx, r.name, asked)
			return err
		})
		if err != nil {
			return nil, nil, err
		}
	}
	owner := s.id
	var child childGrant
	if !l.takeKey() {
		if child, err = s.grantChild(ctx, persist); err == nil {
			owner = LeaseID(child.request.Id)
		} else if isDenied(err) {
			// A session from before `auth enable` belongs to no user, so it gets no children. Its callers take turns.
			admitNext()
			err = l.awaitKey(ctx, r.onlyIfFree)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	c = newClaim(s.Lease, owner, r.name)
	c.child, c.mode, c.mayYield = child, r.mode, r.mode == exclusive
	c.permits = int64(r.permits)
	pending := new(pendingAttempts)
	err = throughLockWait(ctx, r.onlyIfFree, func() error {
		return persist(func() (err error) {
			before, err = c.enter(ctx, r, pending)
			return err
		})
	})
	// A late request cannot create the key of a child that was revoked.
	if owner == s.id && !pending.isSettled() {
		s.noteOrphans(map[*pendingAttempts]string{pending: r.name})
	}
	return c, before, err
}

// throughLockWait repeats a request to enter a queue while the cluster grants no locks, because it was just restored.
func throughLockWait(ctx context.Context, onlyIfFree bool, enter func() error) error {
	for {
		err := enter()
		if onlyIfFree || !isLockWait(err) {
			return err
		}
		if sleep(ctx, lockWaitPause) {
			continue
		} else if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			locked, _ := errors.AsType[*LockedError](err)
			locked.Err = ctx.Err()
			return locked
		}
		return context.Cause(ctx)
	}
}

// childGrant is the grant of a child that exists only for one claim.
type childGrant struct {
	request         *tenurepb.NewLease
	pendingAttempts *pendingAttempts
}

func (s *Session) grantChild(ctx context.Context, persist func(func() error) error) (child childGrant, err error) {
	spec := Spec{Parent: s.id, Holder: s.spec.Holder, Reserved: s.spec.Reserved}
	if child.request, err = spec.request(); err != nil {
		return child, err
	}
	var answer grantAnswer
	child.pendingAttempts = new(pendingAttempts)
	err = persist(func() (err error) {
		answer, err = s.client.sendGrant(ctx, child.pendingAttempts, child.request)
		return err
	})
	if err != nil {
		go s.client.abandon(child.pendingAttempts, child.request)
	} else if refusal := answer.Results[0].GetRefusal(); refusal != nil {
		s.client.leaseMonitor.addOrphans(child.pendingAttempts, child.request)
		if err = refused(spec, refusal); errors.Is(err, ErrLost) {
			s.lose(LeaseEnded, nil)
		}
	}
	return child, err
}

// join adds a contender, and returns the number of the others.
func (s *Session) join(name string) (l *localQueue, otherCount int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l = s.localQueueFor(name)
	l.contenders++
	return l, l.contenders - 1
}

// localQueueFor adds a user. The caller has the mutex.
func (s *Session) localQueueFor(name string) *localQueue {
	l := s.localQueues[name]
	if l == nil {
		if s.localQueues == nil {
			s.localQueues = map[string]*localQueue{}
		}
		l = &localQueue{name: name, key: make(chan struct{}, 1)}
		s.localQueues[name] = l
	}
	l.users++
	return l
}

func (l *localQueue) takeKey() (wasFree bool) {
	select {
	case l.key <- struct{}{}:
		return true
	default:
		return false
	}
}

func (l *localQueue) awaitKey(ctx context.Context, onlyIfFree bool) error {
	if l.takeKey() {
		return nil
	} else if onlyIfFree {
		return &LockedError{Name: l.name}
	}
	select {
	case l.key <- struct{}{}:
		return nil
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return &LockedError{Name: l.name, Err: ctx.Err()}
		}
		return context.Cause(ctx)
	}
}

func (s *Session) stopContending(l *localQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.contenders--
}

// left removes a user whose claim is gone, or who had none.
func (s *Session) left(l *localQueue, c *claim) {
	if c != nil && c.owner != s.id {
		s.client.leaseMonitor.addOrphans(c.child.pendingAttempts, c.child.request)
		s.client.revoker.add(revocation{release: true}, int64(c.owner))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c != nil && c.owner == s.id {
		<-l.key
	}
	if l.users--; l.users == 0 {
		// A map never gives memory back.
		if delete(s.localQueues, l.name); len(s.localQueues) == 0 {
			s.localQueues = nil
		}
	}
}

// leaveWithRetries tries to delete a claim until the session is lost.
func (s *Session) leaveWithRetries(l *localQueue, c *claim) {
	if c.owner != s.id {
		s.client.leaseMonitor.addOrphans(c.child.pendingAttempts, c.child.request)
		// This continues in the background if it fails.
		_ = s.client.release(s.ctx, revocation{release: true}, []int64{int64(c.owner)})
		s.left(l, nil)
		return
	}
	for s.Err() == nil {
		// If the user may not enter the queue, or the name is too long, there is no claim.
		if _, err := c.leave(s.ctx); err == nil || c.token == 0 && (isDenied(err) || errors.Is(err, ErrInvalid)) {
			break
		} else if c.token == 0 && errors.Is(err, ErrPermission) {
			// The login has failed. A claim is possible but unlikely, so the caller should not wait for another attempt.
			s.noteOrphans(map[*pendingAttempts]string{new(pendingAttempts): c.name})
			break
		}
		sleep(s.ctx, hedgeDelay)
	}
	s.left(l, c)
}

func (s *Session) noteOrphans(orphans map[*pendingAttempts]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.orphans == nil {
		s.orphans = map[*pendingAttempts]string{}
		go s.sweep()
	}
	maps.Copy(s.orphans, orphans)
}

// sweep deletes claims that no goroutine has. A member that hung can apply a request to enter a queue long after the lock was
// released. That claim would block the lock as long as the session lives. sweep ends when all these requests have been answered.
func (s *Session) sweep() {
	// lasting has the names by their keys. However many requests for a name are lost, they cost one entry, and no work in a round.
	lasting := map[string]string{}
	for isNeeded := true; isNeeded && sleep(s.ctx, sweepInterval); {
		var settled []*pendingAttempts
		names := map[string]string{}
		s.mu.Lock()
		for pending, name := range s.orphans {
			if key := string(claimKey(name, s.id)); pending.isPermanent.Load() {
				lasting[key] = name
				delete(s.orphans, pending)
			} else if names[key] = name; pending.isSettled() {
				settled = append(settled, pending)
			}
		}
		s.mu.Unlock()

		leases, err := s.client.List(s.ctx, &tenurepb.ListRequest{Ids: []int64{int64(s.id)}, Keys: true})
		if err != nil {
			continue
		}
		// The current user of a key may be about to miss it, so its name is checked again in the next round.
		inUse := map[string]bool{}
		for _, lease := range leases {
			for _, key := range lease.Keys {
				if name := cmp.Or(names[string(key)], lasting[string(key)]); name != "" && !s.deleteIfUnused(name) {
					inUse[name] = true
				}
			}
		}

		s.mu.Lock()
		for _, pending := range settled {
			if !inUse[s.orphans[pending]] {
				delete(s.orphans, pending)
			}
		}
		if isNeeded = len(s.orphans)+len(lasting) > 0; !isNeeded {
			s.orphans = nil
		}
		s.mu.Unlock()
	}
}

func (s *Session) deleteIfUnused(name string) (wasUnused bool) {
	s.mu.Lock()
	l := s.localQueueFor(name)
	s.mu.Unlock()
	if wasUnused = l.takeKey(); wasUnused {
		s.leaveWithRetries(l, newClaim(s.Lease, s.id, name))
	} else {
		s.left(l, nil)
	}
	return wasUnused
}
