// The handle that the work of Client.Work gets for its slot.

package tenure

import (
	"context"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Slot is a slot of a pool that this program holds. It stays held after its work is told to stop, until the work returns.
type Slot struct {
	number int
	// lock has no watch and no local queue. The cluster's leader has taken it, and the worker releases it.
	lock *Lock
}

func newSlot(s *Session, pool string, number int, token int64) *Slot {
	h := &acquisition{session: s, claim: newClaim(s.Lease, s.id, poolPrefix(pool)+"slots/"+strconv.Itoa(number))}
	h.claim.token = token
	h.ctx, h.cancel = context.WithCancelCause(s.ctx)
	h.holderCtx = h.ctx
	return &Slot{number: number, lock: &Lock{acquisition: h}}
}

// Number is from 0 to one less than the number of slots.
func (s *Slot) Number() int { return s.number }

// Token returns the fencing token. It is higher than that of every earlier holder of this slot. Other slots can have the same token.
func (s *Slot) Token() int64 { return s.lock.Token() }

// Context ends when the slot is lost or released, like [Lock.Context]. Unlike the context of the work, it does not end when the work must
// stop. So use it for the last writes.
func (s *Slot) Context() context.Context { return s.lock.Context() }

// Err returns nil while the slot is held, and then a [LostError]. It reads the clock, and does not ask the cluster.
func (s *Slot) Err() error { return s.lock.Err() }

// Remaining returns how long the slot is held without another renewal, or 0 if it is lost.
func (s *Slot) Remaining() time.Duration { return s.lock.Remaining() }

// Guard returns a comparison that holds as long as the cluster has this slot's lock. Use it in transactions of etcd's client.
func (s *Slot) Guard() clientv3.Cmp { return s.lock.Guard() }

// Txn starts a transaction that has an effect only while the slot is held, like [Lock.Txn].
func (s *Slot) Txn(ctx context.Context) clientv3.Txn { return s.lock.Txn(ctx) }

// end does nothing if the slot is no longer held.
func (s *Slot) end(loss Loss) { s.lock.cancel(s.lock.claim.lost(loss)) }
