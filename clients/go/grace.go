// Recovers a lease that was not renewed in time. That is possible during its grace period: an optional time after the TTL in which the
// cluster still keeps the lease and its keys. See "Grace periods" in clients/spec/README.md.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// Recover waits until the lease is lost, and then tries to get it back in its grace period, until the cluster answers or the context ends.
// If the lease has ended, the error is a [LostError].
//
// The result has the same ID and keys, and renews itself. This Lease and its children stay lost, and so do its locks: Recover deletes
// its claims, and those of its children without a TTL. A lease survives an outage that is shorter than half its TTL plus its grace period.
func (l *Lease) Recover(ctx context.Context) (*Lease, error) {
	if l.follows {
		return nil, invalid("a child without a TTL has no grace period; recover its parent")
	}
	select {
	case <-l.Context().Done():
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if lost := lossOf(l.ctx); lost.Loss == Released || lost.Loss == LeaseEnded {
		return nil, lost
	}
	// A second recovery would delete the claims of the first one.
	if l.setRecovered(true) {
		return nil, invalid("lease %x is recovered already; use the result of the first call", l.id)
	}
	for {
		recovered, err := l.revive(ctx)
		if err == nil {
			if err = recovered.deleteClaims(ctx); err == nil {
				l.client.log.Info("a lease is back", "lease", fmt.Sprintf("%x", l.id))
				return recovered, nil
			}
			if lost := lossOf(recovered.ctx); lost != nil && lost.Loss == DeadlinePassed {
				err = ErrUnavailable
			}
			recovered.lose(Released, nil)
		}
		if ctx.Err() != nil || !errors.Is(err, ErrUnavailable) && err != errRenewalRefused {
			l.setRecovered(false)
			return nil, err
		}
		sleep(ctx, min(l.TTL()/24, time.Second))
	}
}

// Recover is like [Lease.Recover]. It needs [WithGrace].
func (s *Session) Recover(ctx context.Context) (*Session, error) {
	lease, err := s.Lease.Recover(ctx)
	if err != nil {
		return nil, err
	}
	recovered := newSession(lease)
	s.mu.Lock()
	orphans := maps.Clone(s.orphans)
	s.mu.Unlock()
	recovered.noteOrphans(orphans)
	return recovered, nil
}

func (l *Lease) setRecovered(is bool) (was bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	was, l.isRecovered = l.isRecovered, is
	return was
}

// revive renews the lost lease once, and holds it again.
func (l *Lease) revive(ctx context.Context) (*Lease, error) {
	l.mu.Lock()
	t := l.renewalParams
	l.mu.Unlock()
	// The members are asked again after each error, and silent connections are replaced. So the answer may take a whole TTL.
	answer, err := l.client.renew(ctx, t, []int64{int64(l.id)}, t.ttl, t.ttl, 0)
	if err != nil {
		return nil, err
	} else if len(answer.Refused) > 0 {
		return nil, errRenewalRefused
	}
	ttl := uint64(t.ttl.Milliseconds())
	renewed := &tenurepb.Lease{Id: int64(l.id), State: tenurepb.State_ACTIVE, TtlMs: ttl, RemainingMs: ttl}
	renewed.HasReleaseToken = l.witnessed != nil
	for _, exception := range answer.Exceptions {
		if exception.State == tenurepb.State_STATE_UNSPECIFIED {
			return nil, &LostError{Lease: l.id, Loss: LeaseEnded}
		}
		renewed.RemainingMs = exception.RemainingMs
	}
	spec := l.spec
	spec.Resource = ""
	recovered := l.client.hold(spec, l.client.held(spec.Parent), renewed, l.cluster, answer.sent)
	recovered.mu.Lock()
	recovered.renewalParams.setsTTL = recovered.renewalParams.setsTTL || t.setsTTL
	recovered.mu.Unlock()
	return recovered, nil
}

// deleteClaims deletes the claims of the lease, and of the children that share its deadline.
func (l *Lease) deleteClaims(ctx context.Context) error {
	ctx, cancel := within(ctx, l.ctx)
	defer cancel()
	leases, err := l.client.List(ctx, &tenurepb.ListRequest{Ids: []int64{int64(l.id)}})
	if err != nil {
		return err
	}
	tree, err := l.client.List(ctx, &tenurepb.ListRequest{Parent: int64(l.id)})
	if err != nil {
		return err
	}
	followers := map[int64][]*tenurepb.Lease{}
	for _, lease := range tree {
		if lease.TtlMs == 0 {
			followers[lease.Parent] = append(followers[lease.Parent], lease)
		}
	}
	for i := 0; i < len(leases); i++ {
		lease := leases[i]
		if lease.Hidden {
			return fmt.Errorf("%w: the user may not see all claims of lease %x", ErrPermission, lease.Id)
		}
		for _, claimed := range lease.Claims {
			c := newClaim(l, LeaseID(lease.Id), string(claimed.Resource))
			c.token = claimed.Token
			if _, err := c.leave(ctx); err != nil {
				return err
			}
		}
		leases = append(leases, followers[lease.Id]...)
	}
	return l.Err()
}
