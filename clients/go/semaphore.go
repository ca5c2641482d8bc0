// Semaphores: locks that several callers can hold at once. The key NAME stores the number of permits, and stays when all holders have left.
// An ephemeral semaphore has no such key.

package tenure

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	// resizeStepsMax limits the reads for the earlier numbers of a semaphore.
	resizeStepsMax = 16
	// earlierPermitsMax limits the memory of a client that uses many resized semaphores.
	earlierPermitsMax = 10_000
)

// Acquire waits for a permit of a semaphore, like [Session.Lock]. The first caller sets the number of permits. After [Client.Resize],
// callers may still pass an earlier number, and the new one applies. Other numbers fail with a [PermitsError], as long as the cluster
// has the history. The user needs permissions for the key NAME and the prefix NAME/.
func (s *Session) Acquire(ctx context.Context, name string, permits int) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, mode: permitted, permits: permits})
}

// TryAcquire fails with a [LockedError] instead of waiting.
func (s *Session) TryAcquire(ctx context.Context, name string, permits int) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, mode: permitted, permits: permits, onlyIfFree: true})
}

// AcquireEphemeral is like [Session.Acquire], but the semaphore leaves no key when it is idle. Use it for many names, such as one for each
// customer. [Client.Resize] does not affect it. Callers with different numbers of permits never hold it together.
func (s *Session) AcquireEphemeral(ctx context.Context, name string, permits int) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, mode: ephemeral(permits), permits: permits})
}

// TryAcquireEphemeral fails with a [LockedError] instead of waiting.
func (s *Session) TryAcquireEphemeral(ctx context.Context, name string, permits int) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, mode: ephemeral(permits), permits: permits, onlyIfFree: true})
}

// Resize changes the number of permits of a semaphore. If it decreases, holders keep their permits until they release them.
// It fails with a [PermitsError] if the key with this name has other data.
func (c *Client) Resize(ctx context.Context, name string, permits int) error {
	if err := cmp.Or(checkName(name), checkPermits(permits)); err != nil {
		return err
	}
	stored, err := c.read(ctx, &pb.RangeRequest{Key: []byte(name)})
	if err != nil {
		return err
	} else if len(stored.Kvs) > 0 && numberIn(stored) < 1 {
		return &PermitsError{Name: name, Asked: permits}
	}
	_, err = c.Put(ctx, name, strconv.Itoa(permits))
	return err
}

func checkPermits(permits int) error {
	if permits < 1 {
		return invalid("a semaphore needs at least 1 permit, not %d", permits)
	}
	return nil
}

// agreeOnPermits stores the number of permits, or compares it with the stored one. It returns the number that applies.
func (c *Client) agreeOnPermits(ctx context.Context, name string, permits int) (int, error) {
	key := []byte(name)
	request := &pb.TxnRequest{
		Compare: createdAt(key, 0),
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: key, Value: []byte(strconv.Itoa(permits))})},
		Failure: []*pb.RequestOp{readOp(&pb.RangeRequest{Key: key})},
	}
	response, err := call(ctx, c, func(ctx context.Context, m *member) (*pb.TxnResponse, error) { return m.kv.Txn(ctx, request) })
	if isDenied(err) {
		return 0, fmt.Errorf("the user must read and write the key %q: %w", name, err)
	} else if err != nil || response.Succeeded {
		return permits, err
	}
	read := response.Responses[0].GetResponseRange()
	stored := int(numberIn(read))
	if stored == permits {
		return stored, nil
	} else if stored > 0 {
		asked := askedPermits{name, read.Kvs[0].CreateRevision, permits}
		if c.earlierPermits.has(asked) {
			return stored, nil
		} else if isEarlier, err := c.mayHaveHad(ctx, read.Kvs[0], permits); err != nil {
			return 0, err
		} else if isEarlier {
			c.earlierPermits.add(asked)
			return stored, nil
		}
	}
	return 0, &PermitsError{Name: name, Permits: stored, Asked: permits}
}

// mayHaveHad is false only if the history of a semaphore's key shows that it never had this number.
func (c *Client) mayHaveHad(ctx context.Context, kv *mvccpb.KeyValue, permits int) (bool, error) {
	if kv.Version-1 > resizeStepsMax {
		return true, nil
	}
	for kv.Version > 1 {
		earlier, err := c.read(ctx, &pb.RangeRequest{Key: kv.Key, Revision: kv.ModRevision - 1})
		if err != nil && !is(err, rpctypes.ErrCompacted) {
			return false, err
		} else if len(earlier.GetKvs()) == 0 || numberIn(earlier) == int64(permits) {
			return true, nil
		}
		kv = earlier.Kvs[0]
	}
	return false, nil
}

type askedPermits struct {
	name string
	// createRevision tells a semaphore from a deleted one with the same name.
	createRevision int64
	permits        int
}

// earlierPermits has the numbers that mayHaveHad has accepted. Further resizes cannot change that result.
type earlierPermits struct {
	mu       sync.Mutex
	accepted map[askedPermits]bool
}

func (e *earlierPermits) has(asked askedPermits) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.accepted[asked]
}

func (e *earlierPermits) add(asked askedPermits) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.accepted == nil || len(e.accepted) == earlierPermitsMax {
		e.accepted = map[askedPermits]bool{}
	}
	e.accepted[asked] = true
}
