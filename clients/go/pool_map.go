// Tells who holds each slot of a pool, for programs that route requests.

package tenure

import (
	"context"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// PoolMap has the holders of a pool's slots in memory. While the cluster is unreachable, it keeps the last holders. It can be a moment
// behind, so a worker must refuse requests for slots that it does not hold.
type PoolMap struct {
	// countKey has the number of slots. It is also the prefix of all claims.
	countKey string
	cache    *Cache

	// These are guarded by cache.mu. With claims by slot, a lookup need not search the cache.
	slotCount int
	claims    map[int]keyValues
}

// SlotHolder is the worker that holds a slot.
type SlotHolder struct {
	// Address is the one from [WithAddress].
	Address string
	// Token is the fencing token.
	Token int64
}

// FollowPool reads the holders of a pool's slots, and keeps them up to date until [PoolMap.Close]. The pool need not exist yet. The
// context limits only this call.
func (c *Client) FollowPool(ctx context.Context, pool string) (_ *PoolMap, err error) {
	if err := checkPoolName(pool); err != nil {
		return nil, err
	}
	p := &PoolMap{countKey: poolPrefix(pool) + "slots", claims: map[int]keyValues{}}
	if p.cache, err = c.newObservedCache(ctx, p.countKey, p.note); err != nil {
		return nil, err
	}
	return p, nil
}

// Close stops the updates. The last holders stay available.
func (p *PoolMap) Close() { p.cache.Close() }

// SlotCount returns the number of slots, or 0 if the pool does not exist.
func (p *PoolMap) SlotCount() int {
	p.cache.mu.RLock()
	defer p.cache.mu.RUnlock()
	return p.slotCount
}

// Holder returns the worker that holds a slot, if there is one.
func (p *PoolMap) Holder(slot int) (holder SlotHolder, isHeld bool) {
	p.cache.mu.RLock()
	defer p.cache.mu.RUnlock()
	for _, claim := range p.claims[slot] {
		if !isHeld || claim.CreateRevision < holder.Token {
			holder, isHeld = SlotHolder{Address: string(claim.Value), Token: claim.CreateRevision}, true
		}
	}
	return holder, isHeld
}

// Changed returns a channel that is closed when the map may have changed. Call it before you read, so that you miss no change.
func (p *PoolMap) Changed() <-chan struct{} { return p.cache.Changed() }

func (p *PoolMap) note(key string, kv *mvccpb.KeyValue) {
	if key == p.countKey {
		if p.slotCount, _ = strconv.Atoi(string(kv.GetValue())); checkSlotCount(p.slotCount) != nil {
			p.slotCount = 0
		}
		return
	}
	number, _, isInQueue := strings.Cut(strings.TrimPrefix(key, p.countKey+"/"), "/")
	switch slot, isSlot := parseSlot(number); {
	case !isSlot || !isInQueue:
	case kv.GetLease() == 0:
		delete(p.claims[slot], key)
	case p.claims[slot] == nil:
		p.claims[slot] = keyValues{key: kv}
	default:
		p.claims[slot][key] = kv
	}
}
