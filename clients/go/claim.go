// Places in the queue of a lock, an election or a resource. Each is the key NAME/LEASE, and they are ordered by create revision.

package tenure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
)

type claim struct {
	lease *Lease
	name  string
	key   []byte
	// token is the create revision of the key, or 0 while that is unknown.
	token int64
}

func newClaim(lease *Lease, name string) *claim {
	return &claim{lease: lease, name: name, key: strconv.AppendInt([]byte(name+"/"), int64(lease.id), 16)}
}

func checkName(name string) error {
	if name == "" || strings.Contains(name, "\x00") {
		return invalid(`a name must not be empty or have a zero byte: use one like "locks/orders", not %q`, name)
	}
	return nil
}

func checkValue(value string) error {
	if strings.HasPrefix(value, "\x00") {
		return invalid("values that begin with a zero byte are reserved for shared locks and semaphores")
	}
	return nil
}

var rwMutexKey = regexp.MustCompile(`^(read|write)/[0-9]{19}$`)

// isInQueue is false for those keys below the name that belong to locks with longer names.
func isInQueue(name string, kv *mvccpb.KeyValue) bool {
	rest := kv.Key[len(name)+1:]
	if bytes.ContainsAny(rest, "/\x00") {
		return rwMutexKey.Match(rest)
	}
	if kv.Lease != 0 {
		return true
	}
	_, err := strconv.ParseUint(string(kv.Value), 10, 64)
	return err != nil
}

// enter creates the key unless it exists. It returns the latest key before it, if it could read that too. isStray says that a request
// got no answer, and may still create the key.
func (c *claim) enter(ctx context.Context, value string) (before *pb.RangeResponse, isStray bool, err error) {
	put := &pb.PutRequest{Key: c.key, Value: []byte(value), Lease: int64(c.lease.id)}
	request := &pb.TxnRequest{
		Compare: c.exists(),
		Success: []*pb.RequestOp{c.readAhead(0, 1), {Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
		Failure: []*pb.RequestOp{readOp(&pb.RangeRequest{Key: c.key})},
	}
	var unanswered atomic.Int32
	response, err := c.txn(ctx, request, &unanswered)
	isStray = unanswered.Load() > 0
	if isLeaseNotFound(err) {
		c.lease.lose(LeaseEnded, nil)
		return nil, isStray, c.lease.Err()
	} else if err != nil {
		return nil, isStray, err
	}
	read := response.Responses[0].GetResponseRange()
	if response.Succeeded {
		c.token = response.Header.Revision
		return read, isStray, nil
	}
	// An earlier attempt has created the key.
	c.token = read.Kvs[0].CreateRevision
	if string(read.Kvs[0].Value) != value || read.Kvs[0].Lease != put.Lease {
		_, err = c.ifThere(ctx, request.Success[1])
	}
	return nil, true, err
}

// wait returns a revision at which the claim was the first in its queue. before is the result of enter, or nil.
func (c *claim) wait(ctx context.Context, before *pb.RangeResponse, onlyIfFree bool) (int64, error) {
	if before != nil && len(before.Kvs) == 0 {
		return c.token, c.lease.Err()
	}
	waiting, cancel := within(ctx, c.lease.ctx)
	defer cancel()
	isTaken := before != nil && isInQueue(c.name, before.Kvs[0])
	for {
		other, revision, err := c.ahead(waiting)
		if err == nil && other == nil {
			return revision, c.lease.Err()
		} else if err == nil && onlyIfFree {
			return 0, &LockedError{Name: c.name}
		} else if err == nil {
			isTaken = true
			err = c.lease.client.changed(waiting, revision, other.Key, c.key)
		}
		switch {
		case c.lease.Err() != nil:
			return 0, c.lease.Err()
		case isTaken && errors.Is(ctx.Err(), context.DeadlineExceeded):
			return 0, &LockedError{Name: c.name, Err: ctx.Err()}
		case err != nil && (onlyIfFree || ctx.Err() != nil || !errors.Is(err, ErrUnavailable)):
			return 0, err
		}
	}
}

// ahead returns the claim before this one, if there is one.
func (c *claim) ahead(ctx context.Context) (other *mvccpb.KeyValue, revision int64, err error) {
	// One key is enough, unless it belongs to another lock.
	for _, limit := range []int64{1, 0} {
		response, err := c.ifThere(ctx, c.readAhead(c.token-1, limit))
		if err != nil {
			return nil, 0, err
		}
		revision = response.Header.Revision
		read := response.Responses[0].GetResponseRange()
		for _, kv := range read.Kvs {
			if isInQueue(c.name, kv) {
				return kv, revision, nil
			}
		}
		if len(read.Kvs) == 0 {
			break
		}
	}
	return nil, revision, nil
}

// guard calls lost if the key is deleted after the revision, and before the context ends.
func (c *claim) guard(ctx context.Context, revision int64, lost func()) {
	for ctx.Err() == nil {
		if err := c.lease.client.changed(ctx, revision, c.key); err != nil && !sleep(ctx, probeInterval) {
			return
		}
		response, err := c.ifThere(ctx)
		if err == nil {
			revision = response.Header.Revision
		} else if errors.Is(err, ErrLost) {
			lost()
			return
		} else {
			sleep(ctx, retryPause)
		}
	}
}

// leave deletes the key. It never deletes a later key of the same name, even if a request is applied late.
func (c *claim) leave(ctx context.Context) error {
	if c.token == 0 {
		response, err := c.txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{readOp(&pb.RangeRequest{Key: c.key})}}, nil)
		if err != nil || len(response.Responses[0].GetResponseRange().Kvs) == 0 {
			return err
		}
		c.token = response.Responses[0].GetResponseRange().Kvs[0].CreateRevision
	}
	deletion := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: c.key}}}
	_, err := c.txn(ctx, &pb.TxnRequest{Compare: c.exists(), Success: []*pb.RequestOp{deletion}}, nil)
	return err
}

// ifThere runs operations that are safe to repeat, or fails with a LostError if the key is gone.
func (c *claim) ifThere(ctx context.Context, ops ...*pb.RequestOp) (*pb.TxnResponse, error) {
	response, err := c.txn(ctx, &pb.TxnRequest{Compare: c.exists(), Success: ops}, nil)
	if err == nil && !response.Succeeded {
		c.lease.suspect()
		return nil, c.lost(ClaimDeleted)
	}
	return response, err
}

// txn counts the attempts without an answer in unanswered, unless that is nil.
func (c *claim) txn(ctx context.Context, request *pb.TxnRequest, unanswered *atomic.Int32) (*pb.TxnResponse, error) {
	if unanswered == nil {
		unanswered = new(atomic.Int32)
	}
	return call(ctx, c.lease.client, func(ctx context.Context, m *member) (*pb.TxnResponse, error) {
		unanswered.Add(1)
		if ctx.Err() != nil {
			unanswered.Add(-1)
			return nil, ctx.Err()
		}
		response, err := m.kv.Txn(ctx, request)
		if err == nil && response.Header.GetClusterId() != c.lease.cluster {
			return nil, errOtherCluster
		}
		if !isUnanswered(err) {
			unanswered.Add(-1)
		}
		if code(err) == codes.PermissionDenied {
			return nil, fmt.Errorf("the user must read and write the prefix %q: %w", c.name+"/", err)
		}
		return response, err
	})
}

func (c *claim) lost(loss Loss) error { return &LostError{Lease: c.lease.id, Lock: c.name, Loss: loss} }

// exists compares the create revision with the token. Without a token, it holds if the key is missing.
func (c *claim) exists() []*pb.Compare {
	return []*pb.Compare{{Key: c.key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: c.token}}}
}

// readAhead reads the keys below the name that were created until a revision, the latest first. 0 means no limit.
func (c *claim) readAhead(until, limit int64) *pb.RequestOp {
	queue := prefixSpan(c.name + "/")
	return readOp(&pb.RangeRequest{
		Key: queue.key, RangeEnd: queue.end, MaxCreateRevision: until, Limit: limit,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND,
	})
}

func readOp(request *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: request}}
}
