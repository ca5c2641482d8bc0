// Makes a shared lock exclusive, and shared again. Its claim keeps its place in the queue, and only its value changes.

package tenure

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// upgradeAttemptsMax is how often the queue may change between the read and the write of an upgrade.
const upgradeAttemptsMax = 8

// Upgrade returns an exclusive lock for the holder of a shared one. It has the same token and context, and stays ahead of all waiters.
// Upgrade never waits, because two readers would wait for each other: if anyone else holds the lock, it fails with a [LockedError].
// The shared lock stays held in both cases, so unlock it too.
func (l *Lock) Upgrade(ctx context.Context) (*Lock, error) {
	if l.claim.mode != shared || l.isUpgrade {
		return nil, invalid("only a shared lock can be upgraded")
	} else if err := l.beginUpgrade(); err != nil {
		return nil, err
	}
	revision, err := l.claim.makeExclusive(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		err = l.checkHandle()
	}
	if err != nil {
		l.upgradeCount--
		return nil, err
	}
	l.entries++
	l.upgradedAt = revision
	return &Lock{acquisition: l.acquisition, isUpgrade: true}, nil
}

func (l *Lock) beginUpgrade() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkHandle(); err != nil {
		return err
	} else if l.upgradeCount > 0 {
		return &LockedError{Name: l.Name()}
	}
	l.upgradeCount++
	return nil
}

// makeExclusive returns the revision of its write.
func (c *claim) makeExclusive(ctx context.Context) (int64, error) {
	for range upgradeAttemptsMax {
		read, err := c.ifClaimExists(ctx, c.readAhead(0, 0))
		if err != nil {
			return 0, err
		}
		conditions := c.whileAlone(read.Responses[0].GetResponseRange().Kvs, read.Header.Revision)
		if conditions == nil {
			break
		}
		written, err := call(ctx, c.lease.client, c.attempt(&pb.TxnRequest{Compare: conditions, Success: c.setMode(exclusive)}))
		if err != nil || written.Succeeded {
			return written.GetHeader().GetRevision(), err
		}
	}
	return 0, &LockedError{Name: c.name}
}

// whileAlone returns the conditions under which this claim stays the only holder, or nil if there is another one. keys is the latest first.
func (c *claim) whileAlone(keys []*mvccpb.KeyValue, revision int64) []*pb.Compare {
	queue := slices.DeleteFunc(keys, func(kv *mvccpb.KeyValue) bool { return !isInQueue(c.name, kv) })
	if slices.Reverse(queue); len(queue) == 0 || string(queue[0].Key) != string(c.key) {
		return nil
	}
	// A late copy of the write must not undo a downgrade.
	conditions := []*pb.Compare{modifiedAt(c.key, queue[0].ModRevision)}
	switch {
	case mode(queue[0].Value) == exclusive:
		// An earlier attempt has been applied, or a downgrade has not.
		return conditions
	case len(queue) == 1:
		all := prefixRange(c.name + "/")
		noNewKey := createdAt(all.key, revision+1)[0]
		noNewKey.RangeEnd, noNewKey.Result = all.end, pb.Compare_LESS
		return append(conditions, noNewKey)
	case mode(queue[1].Value) == shared:
		return nil
	}
	// This waiter keeps all later readers waiting.
	return append(conditions, modifiedAt(queue[1].Key, queue[1].ModRevision))
}

// downgrade undoes the upgrade of this revision. If that fails, it continues in the background.
func (l *Lock) downgrade(ctx context.Context, upgradedAt int64) error {
	c := l.claim
	attempt := c.attempt(&pb.TxnRequest{Compare: []*pb.Compare{modifiedAt(c.key, upgradedAt)}, Success: c.setMode(shared)})
	_, err := call(ctx, c.lease.client, attempt)
	go func(err error) {
		for err != nil && sleep(l.ctx, hedgeDelay) {
			_, err = call(l.ctx, c.lease.client, attempt)
		}
	}(err)
	return err
}

func (c *claim) setMode(m mode) []*pb.RequestOp {
	return []*pb.RequestOp{putOp(&pb.PutRequest{Key: c.key, Value: []byte(m), IgnoreLease: true})}
}

func modifiedAt(key []byte, revision int64) *pb.Compare {
	return &pb.Compare{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}
}
