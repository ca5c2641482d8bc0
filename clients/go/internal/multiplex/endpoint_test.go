// A scripted endpoint for the tests. It uses real gRPC, with a simulated network and clock.

package multiplex

import (
	"context"
	"io"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const capacity = 40

// endpoint answers ordinary calls at once, with the count 1. It answers multiplexed calls only if their request has no limit.
type endpoint struct {
	tenurepb.UnimplementedCallsServer
	*testing.T
	conn  *grpc.ClientConn
	allow Allow
	// onProbe may refuse or delay a stream.
	onProbe func(context.Context) error
	header  metadata.MD

	mu      sync.Mutex
	streams []*serverStream
}

type serverStream struct {
	tenurepb.Calls_MultiplexServer
	ends                                 chan error
	byteCount, messageCount, cancelCount atomic.Int64
	isHalfClosed, stopsReading           atomic.Bool
	lastCall                             atomic.Pointer[tenurepb.Call]
}

// simulate also fails if a goroutine is left at the end.
func simulate(t *testing.T, test func(*endpoint)) {
	synctest.Test(t, func(t *testing.T) {
		e := &endpoint{T: t, onProbe: func(context.Context) error { return nil }}
		e.allow = Allow{OnPart: func() {}, Multiplexer: &Multiplexer{
			Accepts:   func(*grpc.ClientConn) bool { return true },
			RetiresOn: func(err error) bool { return status.Code(err) == codes.Unauthenticated },
		}}
		ordinary := grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error { return s.SendMsg(&pb.RangeResponse{Count: 1}) })
		server := grpc.NewServer(ordinary, grpc.MaxRecvMsgSize(messageBytesMax), grpc.StaticStreamWindowSize(1<<16))
		tenurepb.RegisterCallsServer(server, e)
		listener := bufconn.Listen(1 << 20)
		go server.Serve(listener)
		defer server.Stop()
		var err error
		e.conn, err = grpc.NewClient("passthrough:///memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
			grpc.WithUnaryInterceptor(Intercept), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
		equal(e, err, nil)
		defer e.conn.Close()
		test(e)
	})
}

func (e *endpoint) Multiplex(transport tenurepb.Calls_MultiplexServer) error {
	s := &serverStream{Calls_MultiplexServer: transport, ends: make(chan error, 2)}
	e.mu.Lock()
	e.streams = append(e.streams, s)
	e.mu.Unlock()
	if err := e.onProbe(s.Context()); err != nil {
		return err
	}
	s.SendHeader(e.header)
	s.Send(&tenurepb.MultiplexResponse{Ready: &tenurepb.MultiplexReady{MaxCalls: capacity}})
	go s.read()
	select {
	case err := <-s.ends:
		return err
	case <-s.Context().Done():
		return nil
	}
}

func (s *serverStream) read() {
	for !s.stopsReading.Load() {
		message, err := s.Recv()
		if err != nil {
			s.isHalfClosed.Store(err == io.EOF)
			return
		}
		s.messageCount.Add(1)
		s.byteCount.Add(int64(5 + proto.Size(message)))
		s.cancelCount.Add(int64(len(message.Cancel)))
		for _, call := range message.Calls {
			var request pb.RangeRequest
			if call.Id <= s.lastCall.Swap(call).GetId() || proto.Unmarshal(call.Request, &request) != nil {
				panic("the client has broken the protocol")
			} else if request.Limit == 0 {
				s.answer(&tenurepb.CallResult{Id: call.Id})
			}
		}
	}
}

func (s *serverStream) answer(results ...*tenurepb.CallResult) {
	s.Send(&tenurepb.MultiplexResponse{Results: results})
}

func (e *endpoint) opened() []*serverStream {
	synctest.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.streams
}

// makeBusy returns the latest stream.
func (e *endpoint) makeBusy() *serverStream {
	for range busyCallCount {
		equal(e, e.get(), ordinary)
	}
	return e.opened()[len(e.opened())-1]
}

type outcome struct {
	count   int64
	code    codes.Code
	wasSent bool
}

var multiplexed, ordinary = outcome{wasSent: true}, outcome{count: 1, wasSent: true}

func failed(code codes.Code) outcome { return outcome{code: code, wasSent: true} }

func (e *endpoint) send(ctx context.Context, request *pb.RangeRequest, options ...grpc.CallOption) outcome {
	var reached peer.Peer
	response, err := pb.NewKVClient(e.conn).Range(ctx, request, append([]grpc.CallOption{e.allow, grpc.Peer(&reached)}, options...)...)
	return outcome{response.GetCount(), status.Code(err), reached.Addr != nil}
}

func (e *endpoint) get(options ...grpc.CallOption) outcome {
	return e.send(e.Context(), &pb.RangeRequest{}, options...)
}

// start returns when the call is blocked or done.
func (e *endpoint) start(timeout time.Duration, request *pb.RangeRequest, options ...grpc.CallOption) <-chan outcome {
	result := make(chan outcome, 1)
	go func() {
		ctx, cancel := context.WithTimeout(e.Context(), timeout)
		defer cancel()
		result <- e.send(ctx, request, options...)
	}()
	synctest.Wait()
	return result
}

// hold starts a call that the test must answer.
func (e *endpoint) hold(timeout time.Duration, options ...grpc.CallOption) <-chan outcome {
	return e.start(timeout, &pb.RangeRequest{Limit: 1}, options...)
}

func advance(pause time.Duration) {
	time.Sleep(pause)
	synctest.Wait()
}

func equal[T comparable](t testing.TB, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}
