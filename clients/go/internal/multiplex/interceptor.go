// Package multiplex sends small unary calls on a stream of Calls.Multiplex, where they share frames and system calls. It works below the
// retries of the package tenure, and below all other interceptors. An "ordinary" call has its own stream of HTTP/2. It is used whenever
// the shared stream is missing, or would change what the call does. See clients/spec/multiplexing.md.
package multiplex

import (
	"context"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tenure/tenure/clients/go/internal/reason"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// WaitMax is the server's limit for [Allow.WaitFor].
const WaitMax = time.Second

// DirectHeaderListBytes is the HTTP/2 setting by which the server recognizes a connection without a gRPC proxy. Others get no stream.
const DirectHeaderListBytes = 65_521

// keyCountMax is the highest limit of a range that is multiplexed.
const keyCountMax = 100

// methods has those that the package tenure calls, and that the server multiplexes.
var methods = map[string]bool{
	"/etcdserverpb.KV/Range": true, "/etcdserverpb.KV/Txn": true, "/etcdserverpb.KV/Put": true, "/etcdserverpb.KV/DeleteRange": true,
	"/tenure.v1.Leases/Grant": true, "/tenure.v1.Leases/GrantReserved": true, "/tenure.v1.Leases/GrantHolderOnly": true,
	"/tenure.v1.Leases/Revoke": true, "/tenure.v1.Leases/List": true,
}

// Allow is the option of a call that may use a stream. It must be safe to repeat.
type Allow struct {
	grpc.EmptyCallOption
	Multiplexer *Multiplexer
	// WaitFor may be nil. An ordinary call ignores it.
	WaitFor *tenurepb.CallWait
	// OnPart reports that a large response has grown. It runs in the goroutine of the call.
	OnPart func()
}

// Intercept must run after all unary interceptors of the program.
func Intercept(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	c := newCall(ctx, method, request, options)
	message, isProto := response.(proto.Message)
	if c == nil || !isProto {
		return invoke(ctx, method, request, response, conn, options...)
	}
	if s := c.Multiplexer.streamOn(conn); s != nil {
		if result := s.run(ctx, c); !result.Declined {
			return finish(s, result, message, options)
		}
	}
	err := invoke(ctx, method, request, response, conn, options...)
	if err == nil {
		c.Multiplexer.noteOrdinaryCall(conn)
	}
	return err
}

// call is a request that fits on a stream.
type call struct {
	Allow
	request proto.Message
	// wire gets its ID and its encoded request from the stream.
	wire tenurepb.Call
	// byteCount is an upper limit for the bytes that the call adds to a stream.
	byteCount int
}

// newCall returns nil if the call must be ordinary.
func newCall(ctx context.Context, method string, request any, options []grpc.CallOption) *call {
	allow, sendBytesMax := readOptions(options)
	message, isProto := request.(proto.Message)
	if allow.Multiplexer == nil || !methods[method] || !isProto || isBulkRead(request) || ctx.Err() != nil {
		return nil
	}
	c := &call{Allow: allow, request: message, wire: tenurepb.Call{Method: []byte(method), WaitFor: allow.WaitFor}}
	if deadline, has := ctx.Deadline(); has {
		left := time.Until(deadline)
		if left <= 0 {
			return nil
		}
		c.wire.TimeoutMs = uint64(left.Milliseconds()) + 1
	}
	header, _ := metadata.FromOutgoingContext(ctx)
	for name, values := range header {
		switch {
		case name == rpctypes.MetadataClientAPIVersionKey:
			// etcd's client adds it to the stream too.
		case len(values) == 1 && (name == "tenure-write-id" || name == rpctypes.MetadataRequireLeaderKey):
			c.wire.Metadata = append(c.wire.Metadata, &tenurepb.CallMetadata{Name: []byte(name), Value: []byte(values[0])})
		default:
			// This includes a token of the program. The server would prefer that of the stream.
			return nil
		}
	}
	requestBytes := proto.Size(message)
	c.byteCount = requestBytes + proto.Size(&c.wire) + callOverheadBytes
	if requestBytes > sendBytesMax || c.byteCount > batchBytesMax {
		return nil
	}
	return c
}

// isBulkRead says whether a request may return many keys. A response in parts is copied twice more than that of an ordinary call.
func isBulkRead(request any) bool {
	read, isRange := request.(*pb.RangeRequest)
	return isRange && len(read.RangeEnd) > 0 && !read.CountOnly && (read.Limit <= 0 || read.Limit > keyCountMax)
}

// readOptions returns an empty Allow if an option needs an ordinary call.
func readOptions(options []grpc.CallOption) (allow Allow, sendBytesMax int) {
	sendBytesMax = math.MaxInt32
	limitsResponse := true
	for _, option := range options {
		switch option := option.(type) {
		case Allow:
			allow = option
		case grpc.MaxSendMsgSizeCallOption:
			sendBytesMax = option.MaxSendMsgSize
		case grpc.MaxRecvMsgSizeCallOption:
			limitsResponse = option.MaxRecvMsgSize < math.MaxInt32
		case grpc.HeaderCallOption, grpc.PeerCallOption, grpc.OnFinishCallOption, grpc.FailFastCallOption, grpc.StaticMethodCallOption:
		default:
			return Allow{}, 0
		}
	}
	if limitsResponse {
		return Allow{}, 0
	}
	return allow, sendBytesMax
}

// finish does what gRPC does at the end of a call that was sent.
func finish(s *stream, result *tenurepb.CallResult, response proto.Message, options []grpc.CallOption) error {
	var err error
	if codes.Code(result.Code) != codes.OK {
		err = status.Error(codes.Code(result.Code), result.Message)
		for _, entry := range result.Metadata {
			if string(entry.Name) == reason.Trailer {
				err = reason.Attach(err, []string{string(entry.Value)})
			}
		}
	} else if invalid := proto.Unmarshal(result.Response, response); invalid != nil {
		err = status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", invalid)
	}
	for _, option := range options {
		switch option := option.(type) {
		case grpc.HeaderCallOption:
			*option.HeaderAddr = s.header.Copy()
			for _, entry := range result.Metadata {
				option.HeaderAddr.Append(string(entry.Name), string(entry.Value))
			}
		case grpc.PeerCallOption:
			*option.PeerAddr = *s.peer
		case grpc.OnFinishCallOption:
			option.OnFinish(err)
		}
	}
	return err
}
