// Polls the cluster to find out whether child leases without a TTL have ended. Such a lease lasts as long as its parent and is never
// renewed, so no failed renewal would show that someone has revoked it.

package tenure

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// monitorIntervalMax is the longest time between two checks of a child.
const monitorIntervalMax = 2 * time.Second

// leaseMonitor lists all these children together, every third of the shortest TTL of their parents.
type leaseMonitor struct {
	client *Client

	mu       sync.Mutex
	children map[*Lease]struct{}
	orphans  map[LeaseID]orphan
	timer    *time.Timer
	// due is when the timer fires, or 0 if it is not set.
	due       time.Duration
	isRunning bool
}

func (r *leaseMonitor) add(l *Lease) {
	interval := l.checkInterval()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.children == nil {
		r.children = map[*Lease]struct{}{}
	}
	r.children[l] = struct{}{}
	r.runWithin(interval)
}

func (r *leaseMonitor) remove(l *Lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.children, l); len(r.children) == 0 {
		r.children = nil
	}
}

// runWithin needs the mutex.
func (r *leaseMonitor) runWithin(interval time.Duration) {
	if due := now() + interval; !r.isRunning && (r.due == 0 || due < r.due) {
		if r.due = due; r.timer != nil {
			r.timer.Stop()
		}
		r.timer = time.AfterFunc(interval, r.run)
	}
}

func (r *leaseMonitor) run() {
	r.mu.Lock()
	if r.isRunning {
		r.mu.Unlock()
		return
	}
	children := slices.Collect(maps.Keys(r.children))
	r.isRunning, r.due = true, 0
	r.mu.Unlock()

	interval := monitorIntervalMax
	for _, l := range children {
		interval = min(interval, l.checkInterval())
	}
	ended := r.ended(children)
	// A child that has ended with its parent reports that as the cause.
	for _, l := range append(r.ended(ancestors(ended)), ended...) {
		l.lose(LeaseEnded, nil)
	}
	r.revokeOrphans()

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isRunning = false; len(r.children)+len(r.orphans) > 0 && r.client.ctx.Err() == nil {
		r.runWithin(interval)
	}
}

// ended returns those leases that the cluster no longer has, in their order. After an error, the next round tries again.
func (r *leaseMonitor) ended(leases []*Lease) (ended []*Lease) {
	for batch := range slices.Chunk(leases, batchMax) {
		var ids []LeaseID
		for _, l := range batch {
			ids = append(ids, l.id)
		}
		exists, cluster, err := r.existing(ids)
		if err != nil {
			break
		}
		for _, l := range batch {
			if !exists[l.id] && l.cluster == cluster {
				ended = append(ended, l)
			}
		}
	}
	return ended
}

func (r *leaseMonitor) existing(ids []LeaseID) (exists map[LeaseID]bool, cluster uint64, _ error) {
	c, request := r.client, &tenurepb.ListRequest{}
	for _, id := range ids {
		request.Ids = append(request.Ids, int64(id))
	}
	listed, cluster, err := c.list(c.ctx, request)
	if err != nil {
		c.log.Debug("could not check the children without a TTL", "error", err)
	}
	exists = make(map[LeaseID]bool, len(listed))
	for _, lease := range listed {
		exists[LeaseID(lease.Id)] = true
	}
	return exists, cluster, err
}

// ancestors returns the leases above these, each before its children.
func ancestors(leases []*Lease) (all []*Lease) {
	seen := map[*Lease]bool{}
	for _, l := range leases {
		from := len(all)
		for above := l.parent; above != nil && !seen[above]; above = above.parent {
			seen[above], all = true, append(all, above)
		}
		slices.Reverse(all[from:])
	}
	return all
}

func (l *Lease) checkInterval() time.Duration {
	return min(l.renewedLease().TTL()/3, monitorIntervalMax)
}
