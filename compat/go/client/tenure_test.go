// Tests of Tenure's own API, tenure.v1. They are skipped on etcd.

package client

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	tenure "github.com/tenure/tenure/clients/go/tenurepb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/codes"

	"tenure-compat/harness"
)

// onlyTenure skips a test of tenure.v1, which etcd does not have.
func onlyTenure(t *testing.T) {
	t.Helper()
	if harness.Kind() == "etcd" {
		t.Skip("etcd has no tenure.v1")
	}
}

// queue is the queue for a resource. Its holders use etcd's client or tenure.v1, or both.
type queue struct {
	*clientv3.Client
	leases   tenure.LeasesClient
	resource string
}

func newQueue(client *clientv3.Client, prefix string) queue {
	return queue{client, tenure.NewLeasesClient(client.ActiveConnection()), prefix + "lock"}
}

// take grants a lease that holds the resource, or returns why the resource is not free.
func (q queue) take(t *testing.T, ttl time.Duration) (*tenure.Lease, *tenure.Refusal) {
	t.Helper()
	lease := &tenure.NewLease{TtlMs: uint64(ttl.Milliseconds()), Resource: []byte(q.resource), OnlyIfFree: true}
	request := &tenure.GrantRequest{Leases: []*tenure.NewLease{lease}}
	result := must(q.leases.Grant(harness.Context(t), request))(t).Results[0]
	return result.GetLease(), result.GetRefusal()
}

// write puts a key if the claim exists, and returns whether it did.
func (q queue) write(t *testing.T, claim clientv3.Cmp) bool {
	t.Helper()
	put := clientv3.OpPut(q.resource+"-data", "")
	return must(q.Txn(harness.Context(t)).If(claim).Then(put).Commit())(t).Succeeded
}

// claimOf compares the fencing token of a lease, as the Mutex of etcd's client does in IsOwner.
func (q queue) claimOf(lease *tenure.Lease) clientv3.Cmp {
	key := fmt.Sprintf("%s/%x", q.resource, lease.Id)
	return clientv3.Compare(clientv3.CreateRevision(key), "=", lease.Claims[0].Token)
}

// seen returns the queue as both APIs show it: lease IDs with fencing tokens, in order.
func (q queue) seen(t *testing.T) (etcd, tenureV1 []string) {
	t.Helper()
	ctx := harness.Context(t)
	oldest := clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend)
	for _, kv := range must(q.Get(ctx, q.resource+"/", clientv3.WithPrefix(), oldest))(t).Kvs {
		etcd = append(etcd, fmt.Sprintf("%x %d", kv.Lease, kv.CreateRevision))
	}
	for _, lease := range must(q.leases.List(ctx, &tenure.ListRequest{Resource: []byte(q.resource)}))(t).Leases {
		tenureV1 = append(tenureV1, fmt.Sprintf("%x %d", lease.Id, lease.Claims[0].Token))
	}
	return etcd, tenureV1
}

// TestFencingOfMutex pauses the holder of a Mutex until its lease has expired and tenure.v1 has granted the resource to
// another holder. Then the old holder's write is refused.
func TestFencingOfMutex(t *testing.T) {
	onlyTenure(t)
	client, ctx, prefix := shared(t)
	q := newQueue(client, prefix)
	paused := session(t, client, 2)
	mutex := concurrency.NewMutex(paused, q.resource)
	if err := mutex.Lock(ctx); err != nil {
		t.Fatal(err)
	}
	equal(t, "the holder writes", q.write(t, mutex.IsOwner()), true)
	_, refusal := q.take(t, 30*time.Second)
	equal(t, "code while it is held", codes.Code(refusal.GetCode()), codes.FailedPrecondition)
	equal(t, "held by", refusal.GetHeldBy().GetId(), int64(paused.Lease()))

	paused.Orphan() // stop the renewals
	var next *tenure.Lease
	harness.Eventually(t, "the resource is free", func() bool {
		next, _ = q.take(t, 30*time.Second)
		return next != nil
	})
	equal(t, "the old holder writes", q.write(t, mutex.IsOwner()), false)
	equal(t, "the next holder writes", q.write(t, q.claimOf(next)), true)
}

// TestFencingOfLease is the same the other way round: the holder uses tenure.v1, and a Mutex waits for the resource.
func TestFencingOfLease(t *testing.T) {
	onlyTenure(t)
	client, ctx, prefix := shared(t)
	q := newQueue(client, prefix)
	paused, refusal := q.take(t, 2*time.Second)
	if refusal != nil {
		t.Fatal(refusal)
	}
	renewing, pause := context.WithCancel(ctx)
	must(client.KeepAlive(renewing, clientv3.LeaseID(paused.Id)))(t)
	mutex := concurrency.NewMutex(session(t, client, 30), q.resource)
	locked := make(chan error, 1)
	go func() { locked <- mutex.Lock(ctx) }()
	harness.Eventually(t, "the Mutex waits", func() bool {
		etcd, tenureV1 := q.seen(t)
		return len(etcd) == 2 && slices.Equal(etcd, tenureV1)
	})
	equal(t, "the holder writes", q.write(t, q.claimOf(paused)), true)

	pause()
	if err := receive(t, "the Mutex is locked", locked); err != nil {
		t.Fatal(err)
	}
	equal(t, "the old holder writes", q.write(t, q.claimOf(paused)), false)
	equal(t, "the next holder writes", q.write(t, mutex.IsOwner()), true)
}
