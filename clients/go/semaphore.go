// Semaphores: locks that several callers can hold at once. The key NAME stores the number of permits, and stays when all holders have left.

package tenure

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Acquire waits for a permit of a semaphore, like [Session.Lock]. The first caller sets the number of permits. With another number, Acquire
// fails with a [PermitsError]. The user needs permissions for the key NAME and the prefix NAME/.
func (s *Session) Acquire(ctx context.Context, name string, permits int) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, mode: permitted, permits: permits})
}

// TryAcquire fails with a [LockedError] instead of waiting.
func (s *Session) TryAcquire(ctx context.Context, name string, permits int) (*Lock, error) {
	return s.lock(ctx, lockRequest{name: name, mode: permitted, permits: permits, onlyIfFree: true})
}

// Resize changes the number of permits of a semaphore. If it decreases, holders keep their permits until they release them. Without an
// answer, the error is [ErrUnknownOutcome].
func (c *Client) Resize(ctx context.Context, name string, permits int) error {
	if err := cmp.Or(checkName(name), checkPermits(permits)); err != nil {
		return err
	}
	_, err := c.Txn(ctx).Then(clientv3.OpPut(name, strconv.Itoa(permits))).Commit()
	return err
}

func checkPermits(permits int) error {
	if permits < 1 {
		return invalid("a semaphore needs at least 1 permit, not %d", permits)
	}
	return nil
}

// agreeOnPermits stores the number of permits, or compares it with the stored one.
func (c *Client) agreeOnPermits(ctx context.Context, name string, permits int) error {
	key := []byte(name)
	request := &pb.TxnRequest{
		Compare: createdAt(key, 0),
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: key, Value: []byte(strconv.Itoa(permits))})},
		Failure: []*pb.RequestOp{readOp(&pb.RangeRequest{Key: key})},
	}
	response, err := call(ctx, c, func(ctx context.Context, m *member) (*pb.TxnResponse, error) { return m.kv.Txn(ctx, request) })
	if isDenied(err) {
		return fmt.Errorf("the user must read and write the key %q: %w", name, err)
	} else if err != nil || response.Succeeded {
		return err
	}
	if stored := int(numberIn(response.Responses[0].GetResponseRange())); stored != permits {
		return &PermitsError{Name: name, Permits: stored, Asked: permits}
	}
	return nil
}
