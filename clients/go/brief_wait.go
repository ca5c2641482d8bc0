// The first second of a wait for a lock. The waiter sends its next read of the queue at once, and the server delays it until the claim
// ahead changes. This saves a watch and a round trip. The read alone decides who holds the lock, however early or late it runs.

package tenure

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tenure/tenure/clients/go/internal/multiplex"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// briefWaits belongs to one call of claim.wait.
type briefWaits struct {
	claim *claim
	until time.Time
	// last is the blocker of the last wait.
	last *mvccpb.KeyValue
}

func newBriefWaits(c *claim) briefWaits {
	return briefWaits{claim: c, until: time.Now().Add(multiplex.WaitMax)}
}

// next returns the delay for the next read, or nil if the claim must watch its blocker instead.
func (w *briefWaits) next(blocker *mvccpb.KeyValue, revision int64) *tenurepb.CallWait {
	c, leftMs := w.claim, time.Until(w.until).Milliseconds()
	if m, _ := c.lease.client.member(); !m.client.waitsBriefly || !m.multiplexer.CanWait() {
		return nil
	}
	// A permit depends on several keys. If the last wait has ended without a change, another one could start a busy loop.
	if leftMs < 1 || c.mode.hasPermits() || c.mayBePassedOver(blocker) || isSameVersion(blocker, w.last) {
		return nil
	}
	w.last = blocker
	return &tenurepb.CallWait{Key: blocker.Key, Revision: revision, TimeoutMs: uint32(leftMs)}
}

// readAfter is like ifClaimExists, after a wait that may be nil.
func (c *claim) readAfter(ctx context.Context, wait *tenurepb.CallWait, reads ...*pb.RequestOp) (*pb.TxnResponse, error) {
	if wait != nil {
		if response, err := c.tryReadAfter(ctx, wait, reads); err == nil && response.Succeeded {
			return response, nil
		} else if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
	return c.ifClaimExists(ctx, reads...)
}

// tryReadAfter is slow on purpose, so it is not hedged, and takes no slot in Client.calls. It leaves a hung member as a watch does.
func (c *claim) tryReadAfter(ctx context.Context, wait *tenurepb.CallWait, reads []*pb.RequestOp) (*pb.TxnResponse, error) {
	m, stay := c.lease.client.member()
	ctx, cancel := context.WithTimeout(ctx, millis(uint64(wait.TimeoutMs))+hedgeDelay)
	defer cancel()
	defer context.AfterFunc(stay, cancel)()
	defer m.client.startMonitoring()()
	attempt := c.attempt(&pb.TxnRequest{Compare: c.exists(), Success: reads})
	return attempt(withAttempt(ctx, &firstAttempt{waitFor: wait}), m)
}
