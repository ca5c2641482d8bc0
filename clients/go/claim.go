// Creates a claim, waits until it holds its lock, and deletes it. A claim is one entry in the queue of a lock or an election: the key
// NAME/LEASE. Claims are ordered by their create revisions, which are also the fencing tokens. See "Claims" in clients/spec/README.md.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// Without heartbeats, a waiter reads its queue again after rereadMin and a random part of rereadJitter.
const rereadMin, rereadJitter = 4 * time.Second, time.Second

type claim struct {
	lease *Lease
	// owner is the lease of the key: lease itself, or a child that exists only for this claim.
	owner LeaseID
	name  string
	key   []byte
	mode  mode
	// child is the grant of the owner, if that is a child.
	child childGrant
	// token is the create revision of the key, or 0 while that is unknown.
	token int64
	// mayYield is set if the caller queues again when the holder has chosen a later claim as its successor.
	mayYield bool
	// permits is that of the lockRequest.
	permits int64
}

// mode says with whom a claim can hold a lock. Except for exclusive claims, it is the value of the key.
type mode string

const (
	exclusive mode = ""
	shared    mode = "\x00shared"
	permitted mode = "\x00permitted"
)

// ephemeral is the mode of a semaphore whose claims have the number of permits, so that it needs no key NAME.
func ephemeral(permits int) mode { return permitted + mode(" "+strconv.Itoa(permits)) }

func (m mode) hasPermits() bool { return strings.HasPrefix(string(m), string(permitted)) }

var errPassedOver = errors.New("the holder has chosen a later claim as its successor")

func newClaim(lease *Lease, owner LeaseID, name string) *claim {
	return &claim{lease: lease, owner: owner, name: name, key: claimKey(name, owner)}
}

func claimKey(name string, owner LeaseID) []byte {
	return strconv.AppendInt([]byte(name+"/"), int64(owner), 16)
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

// isInQueue is false for data below the name, and for the claims on longer names. The elections of Node's etcd3 write the ID in decimal.
func isInQueue(name string, kv *mvccpb.KeyValue) bool {
	rest := string(kv.Key[len(name)+1:])
	return kv.Lease != 0 &&
		(rest == strconv.FormatInt(kv.Lease, 16) || rest == strconv.FormatInt(kv.Lease, 10) || rwMutexKey.MatchString(rest))
}

// enter creates the key unless it exists. It returns the latest key before it, if it could read that too. A result without
// keys means that the claim holds the lock.
func (c *claim) enter(ctx context.Context, r lockRequest, pending *pendingAttempts) (before *pb.RangeResponse, err error) {
	value := cmp.Or(string(r.mode), r.value)
	put := &pb.PutRequest{Key: c.key, Value: []byte(value), Lease: int64(c.owner)}
	request := &pb.TxnRequest{
		Compare: c.exists(),
		Success: []*pb.RequestOp{c.readAhead(0, 1), putOp(put)},
		Failure: []*pb.RequestOp{readOp(&pb.RangeRequest{Key: c.key})},
	}
	if r.mode == shared {
		// Otherwise, each of many readers would have to read the claims of all others.
		request.Success = append(request.Success, c.areAllShared())
	}
	if r.onlyIfFree {
		// Callers that try again and again would otherwise keep the queue from ever being empty.
		queue := prefixRange(c.name + "/")
		request.Compare[0].Key, request.Compare[0].RangeEnd = queue.key, queue.end
		request.Failure = append(request.Failure, c.readAhead(0, r.blockingCount()))
	}
	response, err := call(ctx, c.lease.client, tracked(pending, c.attempt(request)))
	if isLeaseNotFound(err) && c.owner == c.lease.id {
		c.lease.lose(LeaseEnded, nil)
		return nil, c.lease.Err()
	} else if isLeaseNotFound(err) {
		c.lease.suspect()
		return nil, c.lost(ClaimDeleted)
	} else if err != nil {
		return nil, err
	}
	read := response.Responses[0].GetResponseRange()
	if response.Succeeded {
		c.token = response.Header.Revision
		if r.mode == shared && response.Responses[2].GetResponseTxn().GetSucceeded() {
			return &pb.RangeResponse{}, nil
		}
		return read, nil
	}
	if len(read.Kvs) == 0 {
		if r.isBlockedBy(response.Responses[1].GetResponseRange().Kvs) {
			return nil, &LockedError{Name: c.name}
		}
		r.onlyIfFree = false
		return c.enter(ctx, r, pending)
	}
	found := read.Kvs[0]
	if string(found.Value) == value && found.Lease == put.Lease {
		// An earlier attempt has created the key.
		c.token = found.CreateRevision
		return nil, nil
	}
	// The key is left from another call. Later claims may hold the lock because of its mode, so it must not change in place.
	orphan := newClaim(c.lease, c.owner, c.name)
	orphan.token = found.CreateRevision
	if _, err := orphan.leave(ctx); err != nil {
		return nil, err
	}
	return c.enter(ctx, r, pending)
}

// wait returns a revision at which the claim held the lock. before is the result of enter, or nil.
func (c *claim) wait(ctx context.Context, before *pb.RangeResponse, onlyIfFree bool) (int64, error) {
	if before != nil && len(before.Kvs) == 0 {
		return c.token, c.lease.Err()
	}
	waiting, cancel := within(ctx, c.lease.ctx)
	defer cancel()
	isTaken := before != nil && c.mode == exclusive && isInQueue(c.name, before.Kvs[0])
	briefWaits := newBriefWaits(c)
	var delay *tenurepb.CallWait
	if isTaken && !onlyIfFree {
		delay = briefWaits.next(before.Kvs[0], c.token)
	}
	for {
		others, revision, err := c.blockers(waiting, delay)
		delay = nil
		if err == nil && len(others) == 0 {
			return revision, c.lease.Err()
		} else if err == nil && onlyIfFree {
			return 0, &LockedError{Name: c.name}
		} else if err == nil {
			isTaken = true
			if delay = briefWaits.next(others[0], revision); delay == nil {
				err = c.await(waiting, others, revision)
			}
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

// blockers returns the claims of which one must change before this one can hold the lock. The delay may be nil.
func (c *claim) blockers(ctx context.Context, delay *tenurepb.CallWait) (others []*mvccpb.KeyValue, revision int64, err error) {
	if c.mode == exclusive {
		// One key is enough, unless it is not in the queue.
		response, err := c.readAfter(ctx, delay, c.readAhead(c.token-1, 1))
		if err != nil {
			return nil, 0, err
		}
		if kvs := response.Responses[0].GetResponseRange().Kvs; len(kvs) == 0 || isInQueue(c.name, kvs[0]) {
			return kvs, response.Header.Revision, nil
		}
		delay = nil
	}
	reads := []*pb.RequestOp{c.readAhead(c.token-1, 0)}
	if c.mode == permitted {
		reads = append(reads, readOp(&pb.RangeRequest{Key: []byte(c.name)}))
	}
	response, err := c.readAfter(ctx, delay, reads...)
	if err != nil {
		return nil, 0, err
	}
	revision = response.Header.Revision
	for _, kv := range response.Responses[0].GetResponseRange().Kvs {
		if !isInQueue(c.name, kv) {
			continue
		} else if c.mode == exclusive || mode(kv.Value) != c.mode {
			return []*mvccpb.KeyValue{kv}, revision, nil
		}
		others = append(others, kv)
	}
	permits := c.permits
	if c.mode == permitted {
		permits = max(numberIn(response.Responses[1].GetResponseRange()), 1)
	}
	if c.mode.hasPermits() && int64(len(others)) >= permits {
		// The nearest claims would take all permits, until one of them leaves or the number changes.
		return others[:permits], revision, nil
	}
	return nil, revision, nil
}

// await returns when the queue may have changed. It does not rely on a silent watch: a waiter that misses its turn blocks all others.
func (c *claim) await(ctx context.Context, others []*mvccpb.KeyValue, revision int64) error {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		defer stop()
		for sleep(watching, rereadMin+rand.N(rereadJitter)) {
			if c.lease.client.hasHeartbeats() {
				continue
			}
			if latest, _, err := c.blockers(watching, nil); err != nil || !slices.EqualFunc(latest, others, isSameVersion) {
				return
			}
		}
	}()
	err := c.awaitEvent(watching, others, revision)
	if watching.Err() != nil && ctx.Err() == nil {
		return nil
	}
	return err
}

func (c *claim) awaitEvent(ctx context.Context, others []*mvccpb.KeyValue, revision int64) error {
	client := c.lease.client
	if c.mode.hasPermits() {
		matters := map[string]bool{c.name: true, string(c.key): true}
		for _, kv := range others {
			matters[string(kv.Key)] = true
		}
		keyRanges := []keyRange{prefixRange(c.name + "/")}
		if c.mode == permitted {
			keyRanges = append(keyRanges, keyRange{key: []byte(c.name)})
		}
		return client.changedIn(ctx, revision, keyRanges, func(key []byte) bool { return matters[string(key)] })
	}
	if c.mayBePassedOver(others[0]) {
		chosen, err := client.read(ctx, &pb.RangeRequest{Key: c.successorKey()})
		if numberIn(chosen) > c.token {
			return errPassedOver
		} else if err != nil && !isDenied(err) { // A user may have only the prefix NAME/.
			return err
		}
	}
	return client.changed(ctx, revision, others[0].Key, c.key)
}

// mayBePassedOver says whether the holder may have chosen a successor. It then also writes its own key, and each waiter before the
// successor sees that key in turn.
func (c *claim) mayBePassedOver(blocker *mvccpb.KeyValue) bool {
	return c.mayYield && blocker.ModRevision > c.token
}

// successorKey has the token of the claim that the holder has chosen as the next one.
func (c *claim) successorKey() []byte { return []byte(c.name + "\x00next") }

// numberIn returns the decimal value of the key that was read, or 0.
func numberIn(read *pb.RangeResponse) int64 {
	if len(read.GetKvs()) == 0 {
		return 0
	}
	number, _ := strconv.ParseInt(string(read.Kvs[0].Value), 10, 64)
	return number
}

// guard calls lost if the key is deleted after the revision, and before the context ends.
func (c *claim) guard(ctx context.Context, revision int64, lost func()) {
	for ctx.Err() == nil {
		if err := c.lease.client.changed(ctx, revision, c.key); err != nil && !sleep(ctx, jittered(time.Second)) {
			return
		}
		response, err := c.verify(ctx)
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

// leave deletes the key. It never deletes a later key of the same name, even if a request is applied late. wasGone says that someone
// else has deleted the key.
func (c *claim) leave(ctx context.Context) (wasGone bool, err error) {
	token := c.token
	if token == 0 {
		read, err := call(ctx, c.lease.client, c.attempt(&pb.TxnRequest{Success: []*pb.RequestOp{readOp(&pb.RangeRequest{Key: c.key})}}))
		if err != nil || len(read.Responses[0].GetResponseRange().Kvs) == 0 {
			return false, err
		}
		token = read.Responses[0].GetResponseRange().Kvs[0].CreateRevision
	}
	deletion := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: c.key}}}
	attempt := c.attempt(&pb.TxnRequest{Compare: createdAt(c.key, token), Success: []*pb.RequestOp{deletion}})
	// suspects counts the attempts that may have deleted the key.
	var suspects atomic.Int32
	response, err := call(ctx, c.lease.client, func(ctx context.Context, m *member) (*pb.TxnResponse, error) {
		suspects.Add(1)
		response, err := attempt(ctx, m)
		if !response.GetSucceeded() && !isUnanswered(err) {
			suspects.Add(-1)
		}
		return response, err
	})
	return err == nil && !response.Succeeded && suspects.Load() == 0, err
}

// verify fails with a LostError if the key is gone. A key that was overwritten without its lease is no longer a claim.
func (c *claim) verify(ctx context.Context) (*pb.TxnResponse, error) {
	response, err := c.ifClaimExists(ctx, readOp(&pb.RangeRequest{Key: c.key}))
	if err == nil && !isInQueue(c.name, response.Responses[0].GetResponseRange().Kvs[0]) {
		return nil, c.lost(ClaimDeleted)
	}
	return response, err
}

// ifClaimExists runs operations that are safe to repeat, or fails with a LostError if the key is gone. Without an operation, the
// comparison would not be linearizable.
func (c *claim) ifClaimExists(ctx context.Context, ops ...*pb.RequestOp) (*pb.TxnResponse, error) {
	response, err := call(ctx, c.lease.client, c.attempt(&pb.TxnRequest{Compare: c.exists(), Success: ops}))
	if err == nil && !response.Succeeded {
		c.lease.suspect()
		return nil, c.lost(ClaimDeleted)
	}
	return response, err
}

func (c *claim) attempt(request *pb.TxnRequest) attemptFunc[*pb.TxnResponse] {
	return func(ctx context.Context, m *member) (*pb.TxnResponse, error) {
		response, err := m.kv.Txn(ctx, request)
		if err == nil && response.Header.GetClusterId() != c.lease.cluster {
			return nil, errOtherCluster
		}
		if isDenied(err) {
			return nil, fmt.Errorf("the user must read and write the prefix %q: %w", c.name+"/", err)
		}
		return response, lockedIfRestored(c.name, err)
	}
}

func (c *claim) lost(loss Loss) error { return &LostError{Lease: c.lease.id, Lock: c.name, Loss: loss} }

// exists compares the create revision with the token. Without a token, it holds if the key is missing.
func (c *claim) exists() []*pb.Compare { return createdAt(c.key, c.token) }

func createdAt(key []byte, revision int64) []*pb.Compare {
	return []*pb.Compare{{Key: key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: revision}}}
}

// readAhead reads the keys below the name that were created until a revision, the latest first. 0 means no limit.
func (c *claim) readAhead(until, limit int64) *pb.RequestOp {
	queue := prefixRange(c.name + "/")
	return readOp(&pb.RangeRequest{
		Key: queue.key, RangeEnd: queue.end, MaxCreateRevision: until, Limit: limit,
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND,
	})
}

// areAllShared is a transaction that succeeds if the queue has only shared claims.
func (c *claim) areAllShared() *pb.RequestOp {
	queue := prefixRange(c.name + "/")
	all := &pb.Compare{Key: queue.key, RangeEnd: queue.end, Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte(shared)}}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Compare: []*pb.Compare{all}}}}
}

func putOp(request *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
}

func readOp(request *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: request}}
}
