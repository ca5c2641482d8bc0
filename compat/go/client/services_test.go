// Tests of etcd's gRPC services for locks and elections.

package client

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"tenure-compat/harness"
	"tenure-compat/services"
)

// granted returns leases that nobody renews.
func granted(t *testing.T, client *clientv3.Client, ctx context.Context, count int) []clientv3.LeaseID {
	t.Helper()
	leases := make([]clientv3.LeaseID, count)
	for i := range leases {
		leases[i] = must(client.Grant(ctx, 60))(t).ID
	}
	return leases
}

// queued waits until this many keys queue for a lock.
func queued(t *testing.T, client *clientv3.Client, ctx context.Context, name string, count int64) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%d in the queue", count), func() bool {
		return must(client.Get(ctx, name+"/", clientv3.WithPrefix(), clientv3.WithCountOnly()))(t).Count == count
	})
}

func TestLockService(t *testing.T) {
	client, ctx, name := shared(t)
	locks := services.NewLockClient(client.ActiveConnection())
	leases := granted(t, client, ctx, 4)
	lock := func(ctx context.Context, lease clientv3.LeaseID) (string, error) {
		answer, err := locks.Lock(ctx, &services.LockRequest{Name: []byte(name), Lease: int64(lease)})
		return string(answer.GetKey()), err
	}
	type locked struct {
		key string
		err error
	}
	wait := func(ctx context.Context, lease clientv3.LeaseID) chan locked {
		done := make(chan locked, 1)
		go func() {
			key, err := lock(ctx, lease)
			done <- locked{key, err}
		}()
		return done
	}
	unlock := func(key string) {
		must(locks.Unlock(ctx, &services.UnlockRequest{Key: []byte(key)}))(t)
	}

	first := must(lock(ctx, leases[0]))(t)
	equal(t, "key", first, fmt.Sprintf("%s/%x", name, leases[0]))
	equal(t, "again", must(lock(ctx, leases[0]))(t), first)
	second := wait(ctx, leases[1])
	queued(t, client, ctx, name, 2)
	cancelled, cancel := context.WithCancel(ctx)
	third := wait(cancelled, leases[2])
	queued(t, client, ctx, name, 3)
	cancel()
	<-third
	queued(t, client, ctx, name, 2)
	fourth := wait(ctx, leases[3])
	queued(t, client, ctx, name, 3)
	must(client.Revoke(ctx, leases[3]))(t)

	unlock(first)
	next := <-second
	equal(t, "next holder", must(next.key, next.err)(t), fmt.Sprintf("%s/%x", name, leases[1]))
	unlock(next.key)
	refused(t, "a lease that was revoked while it waited", (<-fourth).err, codes.Unknown, "mutex: session is expired")
	_, err := lock(ctx, leases[3])
	refused(t, "a lease that was revoked before", err, codes.Unknown, "etcdserver: requested lease not found")
	_, err = locks.Unlock(ctx, &services.UnlockRequest{})
	refused(t, "no key", err, codes.Unknown, "etcdserver: key is not provided")

	// Without a lease, the server grants one.
	own := must(lock(ctx, 0))(t)
	lease := must(client.Get(ctx, own))(t).Kvs[0].Lease
	equal(t, "TTL", must(client.TimeToLive(ctx, clientv3.LeaseID(lease)))(t).GrantedTTL, 60)
	unlock(own)
	ended := must(client.TimeToLive(ctx, clientv3.LeaseID(lease)))(t).TTL == -1
	equal(t, "the lease ends with Unlock", ended, harness.Pick(t, "lease-of-call-ends", false, true))
}

// TestServicesDoNotRenewWaiters lets the lease of a waiter expire in the queue.
func TestServicesDoNotRenewWaiters(t *testing.T) {
	client, ctx, name := shared(t)
	locks, elections := services.NewLockClient(client.ActiveConnection()), services.NewElectionClient(client.ActiveConnection())
	held := must(locks.Lock(ctx, &services.LockRequest{Name: []byte(name), Lease: int64(granted(t, client, ctx, 1)[0])}))(t)
	waiter, candidate := must(client.Grant(ctx, 3))(t).ID, must(client.Grant(ctx, 3))(t).ID
	locked, elected := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := locks.Lock(ctx, &services.LockRequest{Name: []byte(name), Lease: int64(waiter)})
		locked <- err
	}()
	go func() {
		_, err := elections.Campaign(ctx, &services.CampaignRequest{Name: []byte(name), Lease: int64(candidate)})
		elected <- err
	}()
	queued(t, client, ctx, name, 3)
	queued(t, client, ctx, name, 1)
	atOnce := harness.Pick(t, "expired-waiter-fails-at-once", false, true)
	if !atOnce {
		equal(t, "calls that have returned", len(locked)+len(elected), 0)
		must(locks.Unlock(ctx, &services.UnlockRequest{Key: held.Key}))(t)
	}
	refused(t, "an expired waiter", receive(t, "Lock", locked), codes.Unknown, "mutex: session is expired")
	equal(t, "an expired candidate fails", receive(t, "Campaign", elected) != nil, atOnce)
}

func TestElectionService(t *testing.T) {
	client, ctx, name := shared(t)
	elections := services.NewElectionClient(client.ActiveConnection())
	leases := granted(t, client, ctx, 2)
	campaign := func(number int, value string) (*services.LeaderKey, error) {
		request := &services.CampaignRequest{Name: []byte(name), Lease: int64(leases[number]), Value: []byte(value)}
		answer, err := elections.Campaign(ctx, request)
		return answer.GetLeader(), err
	}
	ask := &services.LeaderRequest{Name: []byte(name)}
	leader := func() string { return string(must(elections.Leader(ctx, ask))(t).Kv.Value) }

	_, err := elections.Leader(ctx, ask)
	refused(t, "no leader", err, codes.Unknown, "election: no leader")
	observed := must(elections.Observe(ctx, ask))(t)
	first := must(campaign(0, "one"))(t)
	equal(t, "key", string(first.Key), fmt.Sprintf("%s/%x", name, leases[0]))
	equal(t, "leader", leader(), "one")
	equal(t, "observed", string(must(observed.Recv())(t).Kv.Value), "one")
	must(elections.Proclaim(ctx, &services.ProclaimRequest{Leader: first, Value: []byte("one again")}))(t)
	equal(t, "observed", string(must(observed.Recv())(t).Kv.Value), "one again")
	must(campaign(0, "once more"))(t)
	equal(t, "observed", string(must(observed.Recv())(t).Kv.Value), "once more")

	won := make(chan error, 1)
	go func() {
		_, err := campaign(1, "two")
		won <- err
	}()
	queued(t, client, ctx, name, 2)
	must(elections.Resign(ctx, &services.ResignRequest{Leader: first}))(t)
	if err := <-won; err != nil {
		t.Fatal(err)
	}
	equal(t, "leader", leader(), "two")
	equal(t, "observed", string(must(observed.Recv())(t).Kv.Value), "two")
	_, err = elections.Proclaim(ctx, &services.ProclaimRequest{Leader: first, Value: []byte("late")})
	refused(t, "a former leader", err, codes.Unknown, "election: not leader")
	_, err = elections.Resign(ctx, &services.ResignRequest{})
	refused(t, "no leader key", err, codes.Unknown, "\"leader\" field must be provided")
}

// TestJetcd runs the program in compat/java. The locks and elections of etcd's Java client need the services.
func TestJetcd(t *testing.T) {
	client, ctx, prefix := shared(t)
	program := exec.CommandContext(ctx, "java", "-cp", os.Getenv("COMPAT_JAVA"), "tenure.Compat", client.Endpoints()[0], prefix)
	output, err := program.CombinedOutput()
	if err != nil || !strings.HasSuffix(string(output), "ok\n") {
		t.Errorf("%v\n%s", err, output)
	}
}
