// Package client tests the server with the official Go client, and with plain gRPC where that client hides details of
// the protocol.
package client

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"tenure-compat/harness"
)

func TestMain(m *testing.M) { harness.Main(m, "client") }

// own starts a new server, for tests that depend on revisions or other server-wide state.
func own(t *testing.T, flags ...string) (*harness.Server, *clientv3.Client, context.Context) {
	t.Helper()
	t.Parallel()
	server := harness.StartServer(t, flags...)
	return server, harness.Client(t, server.Endpoint), harness.Context(t)
}

// shared returns a server that several tests use. Each test may only use keys with the returned prefix.
func shared(t *testing.T) (*clientv3.Client, context.Context, string) {
	t.Helper()
	t.Parallel()
	return harness.Client(t, harness.Shared(t)), harness.Context(t), harness.Prefix(t)
}

// raw contains the gRPC clients of one connection.
type raw struct {
	pb.KVClient
	pb.WatchClient
	pb.LeaseClient
	pb.MaintenanceClient
	pb.AuthClient
	pb.ClusterClient
}

func rawClient(t *testing.T, endpoint string) raw {
	t.Helper()
	conn := harness.Conn(t, endpoint)
	return raw{pb.NewKVClient(conn), pb.NewWatchClient(conn), pb.NewLeaseClient(conn), pb.NewMaintenanceClient(conn),
		pb.NewAuthClient(conn), pb.NewClusterClient(conn)}
}

func must[T any](value T, err error) func(t *testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// refused checks the exact code and message of an error.
func refused(t *testing.T, what string, err error, code codes.Code, message string) {
	t.Helper()
	if err == nil {
		t.Errorf("%s: accepted, want %v %q", what, code, message)
		return
	}
	got := status.Convert(err)
	if got.Code() != code || got.Message() != message {
		t.Errorf("%s: got %v %q, want %v %q", what, got.Code(), got.Message(), code, message)
	}
}

// entry has the compared fields of a key-value pair.
type entry struct {
	Key, Value                string
	Create, Mod, Version, Own int64
}

func entryOf(kv *mvccpb.KeyValue) entry {
	return entry{string(kv.GetKey()), string(kv.GetValue()), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease()}
}

func keysOf(kvs []*mvccpb.KeyValue) (all string) {
	for _, kv := range kvs {
		all += string(kv.Key) + " "
	}
	return all
}

// receive returns the next message of a channel.
func receive[T any](t *testing.T, what string, channel <-chan T) T {
	t.Helper()
	select {
	case message, ok := <-channel:
		if !ok {
			t.Fatalf("%s: the channel is closed", what)
		}
		return message
	case <-time.After(harness.WaitTimeout):
		t.Fatalf("%s: nothing within %v", what, harness.WaitTimeout)
	}
	panic("unreachable")
}

// closed waits until a channel is closed, and ignores its remaining messages.
func closed[T any](t *testing.T, what string, channel <-chan T) {
	t.Helper()
	deadline := time.After(harness.WaitTimeout)
	for {
		select {
		case _, ok := <-channel:
			if !ok {
				return
			}
		case <-deadline:
			t.Fatalf("%s: not closed within %v", what, harness.WaitTimeout)
		}
	}
}

// events returns the next count events of a watch, regardless of how they are split into responses.
func events(t *testing.T, watch clientv3.WatchChan, count int) (all []*clientv3.Event) {
	t.Helper()
	for len(all) < count {
		response := receive(t, "watch", watch)
		if err := response.Err(); err != nil {
			t.Fatal(err)
		}
		all = append(all, response.Events...)
	}
	if len(all) > count {
		t.Fatalf("watch: %d events instead of %d", len(all), count)
	}
	return all
}
