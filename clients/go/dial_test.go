// Tests of connections without this package's options, as with a version of etcd's client that has other private fields.

package tenure

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestAPlainConnectionDoesNotRepeatACancelledWrite(t *testing.T) {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	var writeCount atomic.Int32
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); method == "/etcdserverpb.KV/Txn" && writeCount.Add(1) == 1 {
			return status.Error(codes.Canceled, "cancelled by a proxy")
		}
		return stream.SendMsg(&pb.TxnResponse{})
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	go server.Serve(listener)
	defer server.Stop()
	c, err := Connect(clientv3.Config{Endpoints: []string{listener.Addr().String()}}, WithRequestTimeout(time.Minute))
	check(err)
	defer c.Close()
	m, _ := c.member()
	plain, err := c.etcd.Dial(m.endpoint)
	check(err)
	m.conn.Swap(&connection{plain, new(traffic)}).Close()

	write := c.Txn(t.Context()).Then(clientv3.OpPut("k", ""))
	if _, err := write.Commit(); !errors.Is(err, ErrUnknownOutcome) || writeCount.Load() != 1 {
		t.Fatalf("got %v after %d writes", err, writeCount.Load())
	}
	_, err = write.Commit()
	check(err)
}
