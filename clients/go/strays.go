// Revokes leases that a grant without an answer has created. A member that hung can apply the grant at any later time, also after the
// client has repeated it elsewhere, used the lease and revoked it.

package tenure

import (
	"maps"
	"slices"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const strayReason = "the grant got no answer"

// stray is a child without a TTL whose grant may still be applied. It would never expire.
type stray struct {
	parent LeaseID
	grant  *doubt
}

// abandon revokes the leases of a grant that its caller has given up, until all attempts have ended.
func (c *Client) abandon(d *doubt, leases ...*tenurepb.NewLease) {
	attemptsEnd := now() + c.timeout
	for pause, isLast := retryPause, false; !isLast && sleep(c.ctx, pause); pause = min(2*pause, rollCallIntervalMax) {
		isSettled := d.isSettled()
		if isSettled && !d.wasSent.Load() {
			return
		}
		if isLast = isSettled || now() > attemptsEnd; isLast {
			c.rollCall.addStrays(d, leases...)
		}
		for _, lease := range leases {
			c.revocations.add(revocation{reason: strayReason, secret: lease.Secret, release: true}, lease.Id)
		}
	}
}

// addStrays adds the children without a TTL to the roll call, unless their grant is settled. They are revoked whenever they exist and
// the client does not hold them.
func (r *rollCall) addStrays(d *doubt, leases ...*tenurepb.NewLease) {
	if d.isSettled() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, lease := range leases {
		if lease.TtlMs == 0 {
			if r.strays == nil {
				r.strays = map[LeaseID]stray{}
			}
			r.strays[LeaseID(lease.Id)] = stray{LeaseID(lease.Parent), d}
			r.runWithin(rollCallIntervalMax)
		}
	}
}

// revokeStrays forgets a stray when its grant is settled or its parent has ended. After an error, the next round tries again.
func (r *rollCall) revokeStrays() {
	c := r.client
	r.mu.Lock()
	strays := maps.Clone(r.strays)
	r.mu.Unlock()
	for batch := range slices.Chunk(slices.Collect(maps.Keys(strays)), batchMax/2) {
		var ids []LeaseID
		wasSettled := map[LeaseID]bool{}
		for _, id := range batch {
			ids, wasSettled[id] = append(ids, id, strays[id].parent), strays[id].grant.isSettled()
		}
		slices.Sort(ids)
		exists, _, err := r.existing(slices.Compact(ids))
		if err != nil {
			return
		}
		for _, id := range batch {
			if exists[id] && c.held(id) == nil {
				c.revocations.add(revocation{reason: strayReason, release: true}, int64(id))
			}
			// A lost parent can come back in its grace period.
			if parent := strays[id].parent; wasSettled[id] || !exists[parent] && c.held(parent) == nil {
				r.mu.Lock()
				if delete(r.strays, id); len(r.strays) == 0 {
					r.strays = nil
				}
				r.mu.Unlock()
			}
		}
	}
}
