// Revokes orphans: leases that exist in the cluster although no caller holds them. A member that hung can apply a grant at any later time,
// even after the client has repeated the grant elsewhere, used the lease and revoked it.

package tenure

import (
	"maps"
	"slices"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const orphanReason = "the grant got no answer"

// orphan is a child without a TTL whose grant may still be applied. It would never expire.
type orphan struct {
	parent LeaseID
	grant  *pendingAttempts
}

// abandon revokes the leases of a grant that its caller has given up, until all attempts have ended.
func (c *Client) abandon(pending *pendingAttempts, leases ...*tenurepb.NewLease) {
	attemptsEnd := now() + c.timeout
	for pause, isLast := retryPause, false; !isLast && sleep(c.ctx, pause); pause = min(2*pause, monitorIntervalMax) {
		isSettled := pending.isSettled()
		if isSettled && !pending.wasSent.Load() {
			return
		}
		if isLast = isSettled || now() > attemptsEnd; isLast {
			c.leaseMonitor.addOrphans(pending, leases...)
		}
		for _, lease := range leases {
			c.revoker.add(revocation{reason: orphanReason, secret: lease.Secret, release: true}, lease.Id)
		}
	}
}

// addOrphans adds the children without a TTL to the lease monitor, unless their grant is settled. They are revoked whenever they exist and
// the client does not hold them.
func (r *leaseMonitor) addOrphans(pending *pendingAttempts, leases ...*tenurepb.NewLease) {
	if pending.isSettled() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, lease := range leases {
		if lease.TtlMs == 0 {
			if r.orphans == nil {
				r.orphans = map[LeaseID]orphan{}
			}
			r.orphans[LeaseID(lease.Id)] = orphan{LeaseID(lease.Parent), pending}
			r.runWithin(monitorIntervalMax)
		}
	}
}

// revokeOrphans forgets an orphan when its grant is settled or its parent has ended. After an error, the next round tries again.
func (r *leaseMonitor) revokeOrphans() {
	c := r.client
	r.mu.Lock()
	orphans := maps.Clone(r.orphans)
	r.mu.Unlock()
	for batch := range slices.Chunk(slices.Collect(maps.Keys(orphans)), batchMax/2) {
		var ids []LeaseID
		wasSettled := map[LeaseID]bool{}
		for _, id := range batch {
			ids, wasSettled[id] = append(ids, id, orphans[id].parent), orphans[id].grant.isSettled()
		}
		slices.Sort(ids)
		exists, _, err := r.existing(slices.Compact(ids))
		if err != nil {
			return
		}
		for _, id := range batch {
			if exists[id] && c.held(id) == nil {
				c.revoker.add(revocation{reason: orphanReason, release: true}, int64(id))
			}
			// A lost parent can come back in its grace period.
			if parent := orphans[id].parent; wasSettled[id] || !exists[parent] && c.held(parent) == nil {
				r.mu.Lock()
				if delete(r.orphans, id); len(r.orphans) == 0 {
					r.orphans = nil
				}
				r.mu.Unlock()
			}
		}
	}
}
