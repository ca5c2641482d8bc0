// Revokes leases. If the revocation of this program's own lease fails, it is retried in the background until it succeeds.

package tenure

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// refusalPause is the pause before a revocation that was not permitted is repeated.
const refusalPause = 2 * time.Second

// revocation is what the leases in one request have in common.
type revocation struct {
	reason, secret string
	// release says that the holder ends its own leases.
	release bool
}

// Revoke revokes leases of any holder, with their children. Leases that have already ended are no error. For the leases of this client,
// it is like [Lease.Revoke].
func (c *Client) Revoke(ctx context.Context, reason string, ids ...LeaseID) error {
	if err := checkText("reason", reason); err != nil {
		return err
	}
	var own []*Lease
	var others []int64
	for _, id := range ids {
		if l := c.held(id); l != nil {
			own = append(own, l)
		} else {
			others = append(others, int64(id))
		}
	}
	return c.revoke(ctx, reason, own, others)
}

func (c *Client) revoke(ctx context.Context, reason string, own []*Lease, others []int64) (err error) {
	wasOpen := ctx.Err() == nil
	groups := map[revocation][]int64{}
	for _, l := range own {
		l.lose(Released, nil)
		if recovered := c.held(l.id); recovered != nil {
			recovered.lose(Released, nil)
		}
		r := revocation{reason: reason, secret: l.Secret(), release: true}
		groups[r] = append(groups[r], int64(l.id))
	}
	// The caller may pass the context of the lease, or one derived from it.
	if wasOpen && errors.Is(context.Cause(ctx), ErrLost) {
		ctx = context.WithoutCancel(ctx)
	}
	for r, ids := range groups {
		if mayPassLater(err) {
			c.revoker.add(r, ids...)
		} else if failure := c.release(ctx, r, ids); failure != nil {
			err = failure
		}
	}
	if err != nil {
		return err
	}
	return c.sendRevocation(ctx, revocation{reason: reason}, others)
}

// release continues in the background if it gets no answer, or is not permitted.
func (c *Client) release(ctx context.Context, r revocation, ids []int64) error {
	err := c.sendRevocation(ctx, r, ids)
	if err != nil && (ctx.Err() != nil || mayPassLater(err)) {
		c.revoker.add(r, ids...)
	}
	return err
}

// mayPassLater includes refusals, because an operator can restore a permission or a password.
func mayPassLater(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrPermission)
}

func (c *Client) sendRevocation(ctx context.Context, r revocation, ids []int64) error {
	for batch := range slices.Chunk(ids, batchMax) {
		request := &tenurepb.RevokeRequest{Ids: batch, Reason: r.reason, Release: r.release, Secret: r.secret}
		_, err := call(ctx, c, func(ctx context.Context, m *member) (*tenurepb.RevokeResponse, error) {
			return m.leases.Revoke(ctx, request)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// revoker has the leases that wait to be revoked. It has only leases that this client has granted, and each of them once.
type revoker struct {
	client *Client

	mu sync.Mutex
	// waiting is nil unless run runs.
	waiting map[int64]revocation
}

func (q *revoker) add(r revocation, ids ...int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting == nil {
		q.waiting = map[int64]revocation{}
		go q.run()
	}
	for _, id := range ids {
		q.waiting[id] = r
	}
}

func (q *revoker) run() {
	c := q.client
	for groups := q.take(); len(groups) > 0; groups = q.take() {
		for r, ids := range groups {
			err := c.sendRevocation(c.ctx, r, ids)
			for errors.Is(err, ErrUnavailable) && sleep(c.ctx, retryPause) {
				err = c.sendRevocation(c.ctx, r, ids)
			}
			if err != nil && c.ctx.Err() == nil {
				c.log.Warn("could not revoke leases", "lease_count", len(ids), "error", err)
				if mayPassLater(err) {
					time.AfterFunc(refusalPause, func() { q.add(r, ids...) })
				}
			}
		}
	}
}

func (q *revoker) take() map[revocation][]int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	groups := map[revocation][]int64{}
	for _, id := range slices.Sorted(maps.Keys(q.waiting)) {
		groups[q.waiting[id]] = append(groups[q.waiting[id]], id)
	}
	if clear(q.waiting); len(groups) == 0 {
		q.waiting = nil
	}
	return groups
}
