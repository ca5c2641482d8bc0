// Tests of clients with other gRPC connection options than the defaults.

package client

import (
	"bytes"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"

	"tenure-compat/harness"
)

// dialed returns a client with these connection options.
func dialed(t *testing.T, options ...grpc.DialOption) *clientv3.Client {
	t.Helper()
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{harness.Shared(t)}, DialOptions: options}))(t)
	t.Cleanup(func() { client.Close() })
	return client
}

// TestGzip compresses all requests.
func TestGzip(t *testing.T) {
	_, ctx, prefix := shared(t)
	client := dialed(t, grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name)))
	watch := client.Watch(ctx, prefix, clientv3.WithCreatedNotify())
	equal(t, "created", receive(t, "created", watch).Created, true)
	lease := must(client.Grant(ctx, 600))(t).ID
	alive := must(client.KeepAlive(ctx, lease))(t)
	equal(t, "renewed", receive(t, "renewal", alive).TTL, 600)
	value := string(bytes.Repeat([]byte("v"), 1<<20))
	must(client.Put(ctx, prefix, value, clientv3.WithLease(lease)))(t)
	equal(t, "value", string(events(t, watch, 1)[0].Kv.Value) == value, true)
	_, err := client.Put(ctx, prefix, string(make([]byte, 4<<20)))
	refused(t, "larger than it looks", err, codes.ResourceExhausted, "grpc: received message after decompression larger than max 2097152")
}

// TestAuthority sends the :authority headers that other clients use.
func TestAuthority(t *testing.T) {
	_, ctx, prefix := shared(t)
	for _, authority := range []string{"localhost", "#initially=[127.0.0.1:2379]", "/run/lease.sock", "%2Frun%2Flease.sock", "a b"} {
		client := dialed(t, grpc.WithAuthority(authority))
		for range 3 {
			must(client.Put(ctx, prefix, ""))(t)
		}
	}
}
