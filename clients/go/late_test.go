// Tests of requests that are applied late, get no answer, or are never sent.

package tenure_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// afterCall lets a test change the result of each call.
func afterCall(change func(request any, err error) error) clientv3.Config {
	return clientv3.Config{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
			return change(request, call(ctx, method, request, reply, conn, o...))
		})}}
}

// losingGrant returns a client that gets no answer to its first grant that matches. The channel has that request.
func (c *cluster) losingGrant(matches func(*tenurepb.NewLease) bool) (*tenure.Client, <-chan *tenurepb.GrantRequest) {
	var isDone atomic.Bool
	lost := make(chan *tenurepb.GrantRequest, 1)
	return c.connect(afterCall(func(request any, err error) error {
		if grant, isGrant := request.(*tenurepb.GrantRequest); isGrant && matches(grant.Leases[0]) && !isDone.Swap(true) {
			lost <- grant
			return status.Error(codes.Unavailable, "the answer is lost")
		}
		return err
	})), lost
}

func stacks() string {
	buffer := make([]byte, 1<<22)
	return string(buffer[:runtime.Stack(buffer, true)])
}

func TestAStrayClaimOfAnotherKindIsNotAdopted(t *testing.T) {
	c, client, ctx := start(t, 1)
	session, other := c.session(client), c.session(client)
	orphan := func(name, value string) int64 {
		key := fmt.Sprintf("%s/%x", name, session.ID())
		return must(client.Etcd().Put(ctx, key, value, clientv3.WithLease(session.ID())))(t).Header.Revision
	}
	orphan("a", "\x00shared")
	must(other.LockShared(ctx, "a"))(t)
	fails(t, errOf(session.TryLock(ctx, "a")), tenure.ErrLocked)

	orphan("b", "\x00permitted")
	must(other.Acquire(ctx, "b", 2))(t)
	fails(t, errOf(session.TryLockShared(ctx, "b")), tenure.ErrLocked)

	old := orphan("e", "old")
	equal(t, must(session.Campaign(ctx, "e", "new"))(t).Token() > old, true)
}

func TestLostRequestsToEnterDoNotPileUp(t *testing.T) {
	c, admin, ctx := start(t, 1)
	var requests sync.Map
	session := c.session(c.connect(afterCall(func(request any, err error) error {
		if txn, _ := request.(*pb.TxnRequest); len(txn.GetFailure()) > 0 {
			if _, isRepeat := requests.LoadOrStore(txn, true); !isRepeat {
				return errLostAnswer
			}
		}
		return err
	})))
	for range 3 {
		ok(t, must(session.Lock(ctx, "a"))(t).Unlock(ctx))
	}
	c.until("only the name is kept", func() bool { return tenure.PendingEntryCount(session) == 0 })
	for late := range requests.Range {
		equal(t, must(pb.NewKVClient(admin.Etcd().ActiveConnection()).Txn(ctx, late.(*pb.TxnRequest)))(t).Succeeded, true)
		c.untilKeys(admin, "a/", 0)
	}
}

func TestAKeyWithATTLIsWrittenOnce(t *testing.T) {
	c, _, ctx := start(t, 1)
	client, _ := c.losingGrant(func(*tenurepb.NewLease) bool { return true })
	must(client.PutWithTTL(ctx, "k", "", time.Minute))(t)
	equal(t, must(client.Get(ctx, "k"))(t).Kvs[0].Version, 1)
}

func TestAChildThatComesBackIsRevokedAgain(t *testing.T) {
	c, admin, ctx := start(t, 1)
	uses := []func(*tenure.Client, *tenure.Session) error{
		func(client *tenure.Client, session *tenure.Session) error {
			return must(client.Grant(ctx, tenure.Spec{Parent: session.ID(), Resource: "r"}))(t).Revoke(ctx, "")
		},
		func(_ *tenure.Client, session *tenure.Session) error {
			must(session.LockShared(ctx, "a"))(t)
			return must(session.LockShared(ctx, "a"))(t).Unlock(ctx)
		},
	}
	for _, use := range uses {
		client, lost := c.losingGrant(func(lease *tenurepb.NewLease) bool { return lease.TtlMs == 0 })
		ok(t, use(client, c.session(client)))
		late := receive(t, lost)
		isGone := func() bool {
			return len(must(admin.List(ctx, &tenurepb.ListRequest{Ids: []int64{late.Leases[0].Id}}))(t)) == 0
		}
		c.until("the child is revoked", isGone)
		for range 2 {
			granted := must(tenurepb.NewLeasesClient(admin.Etcd().ActiveConnection()).Grant(ctx, late))(t)
			equal(t, granted.Results[0].GetLease().GetState(), tenurepb.State_ACTIVE)
			c.until("the child is revoked again", isGone)
		}
	}
}

func TestARequestThatWasNeverSentNeedsNoPrecaution(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := &cluster{TB: t, ctx: ctx, endpoints: []string{freeAddress()}}
	client := c.connect(clientv3.Config{}, tenure.WithRequestTimeout(200*time.Millisecond))
	fails(t, errOf(client.NewSession(ctx)), tenure.ErrUnavailable)
	err := errOf(client.PutWithTTL(ctx, "k", "", time.Minute))
	fails(t, err, tenure.ErrUnavailable)
	equal(t, errors.Is(err, tenure.ErrUnknownOutcome), false)
	c.until("nothing polls", func() bool {
		all := stacks()
		return !strings.Contains(all, ".abandon(") && !strings.Contains(all, ".(*revocations).")
	})
}

func TestAGrantThatRacesWithACloseReturnsNoLease(t *testing.T) {
	c, _, ctx := start(t, 1)
	var closeFirst atomic.Value
	client := c.connect(afterCall(func(request any, err error) error {
		if grant, isGrant := request.(*tenurepb.GrantRequest); isGrant && grant.Leases[0].Holder == "racer" {
			_ = closeFirst.Load().(func() error)()
		}
		return err
	}))
	for _, resource := range []string{"", "r"} {
		parent := c.session(client)
		closeFirst.Store(parent.Close)
		spec := tenure.Spec{TTL: time.Minute, Holder: "racer", Parent: parent.ID(), Resource: resource}
		fails(t, errOf(client.Grant(ctx, spec)), tenure.ErrLost)
	}
	closeFirst.Store(client.Close)
	fails(t, errOf(client.Grant(ctx, tenure.Spec{TTL: time.Minute, Holder: "racer", Resource: "r"})), tenure.ErrClosed)
}

func TestARefusedReleaseIsRepeated(t *testing.T) {
	c, admin, ctx := start(t, 1)
	for _, name := range []string{"root", "shop"} {
		must(admin.Etcd().UserAdd(ctx, name, "secret"))(t)
		must(admin.Etcd().RoleAdd(ctx, name))(t)
		must(admin.Etcd().UserGrantRole(ctx, name, name))(t)
	}
	permit := func() {
		must(admin.Etcd().RoleGrantPermission(ctx, "shop", "a/", "a0", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	}
	permit()
	must(admin.Etcd().AuthEnable(ctx))(t)
	admin = c.connect(clientv3.Config{Username: "root", Password: "secret"})
	client := c.connect(clientv3.Config{Username: "shop", Password: "secret"})
	closed, open := c.session(client), c.session(client)
	must(closed.LockShared(ctx, "a"))(t)
	first, second := must(open.LockShared(ctx, "a"))(t), must(open.LockShared(ctx, "a"))(t)
	must(admin.Etcd().RoleRevokePermission(ctx, "shop", "a/", "a0"))(t)
	for _, err := range []error{closed.Close(), first.Unlock(ctx), second.Unlock(ctx)} {
		fails(t, err, tenure.ErrPermission)
	}
	permit()
	c.untilKeys(admin, "a/", 0)
}
