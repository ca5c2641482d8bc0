// Asks for heartbeats on watch streams, and notes them. A member sends them only while it has a quorum, so they replace probes.

package tenure

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// heartbeatOverdue is the time without a heartbeat after which the member is probed. They come every 2 s.
	heartbeatOverdue = 3 * time.Second
	// extensionField is the number of client_clock_ms in a request, and of heartbeat in a response. etcd's messages lack both.
	extensionField = 1000
	// The numbers of confirmed_at_ms and last_event in a heartbeat.
	confirmedAtField, lastEventField = 1, 6
)

// heartbeatClient opens the watch streams of a member.
type heartbeatClient struct{ member *member }

func (h heartbeatClient) Watch(ctx context.Context, options ...grpc.CallOption) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(h.member).Watch(ctx, options...)
	return heartbeatStream{stream, h.member}, err
}

type heartbeatStream struct {
	pb.Watch_WatchClient
	member *member
}

// Send adds the time on the client's clock to a copy of the request.
func (s heartbeatStream) Send(request *pb.WatchRequest) error {
	timed := &pb.WatchRequest{RequestUnion: request.RequestUnion}
	tag := protowire.AppendTag(nil, extensionField, protowire.VarintType)
	timed.ProtoReflect().SetUnknown(protowire.AppendVarint(tag, uint64(max(now().Milliseconds(), 1))))
	return s.Watch_WatchClient.Send(timed)
}

func (s heartbeatStream) Recv() (*pb.WatchResponse, error) {
	response, err := s.Watch_WatchClient.Recv()
	if _, isHeartbeat := readHeartbeat(response); isHeartbeat {
		s.member.heartbeatDue.Store(int64(now() + heartbeatOverdue))
	}
	return response, err
}

type heartbeat struct {
	// The stream has had all changes that were acknowledged before confirmedAt.
	confirmedAt time.Duration
	// lastEvent changes when a lease becomes late or recovers.
	lastEvent uint64
}

func readHeartbeat(response *pb.WatchResponse) (_ heartbeat, isHeartbeat bool) {
	encoded, size := protowire.ConsumeBytes(field(response.ProtoReflect().GetUnknown(), extensionField))
	ms, _ := protowire.ConsumeVarint(field(encoded, confirmedAtField))
	lastEvent, _ := protowire.ConsumeVarint(field(encoded, lastEventField))
	return heartbeat{millis(min(ms, uint64(now().Milliseconds()))), lastEvent}, size > 0
}

// field returns an encoded message from the value of a field on, or nil.
func field(message []byte, wanted protowire.Number) []byte {
	for len(message) > 0 {
		number, _, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		} else if number == wanted {
			return message[protowire.SizeTag(number):]
		}
		message = message[size:]
	}
	return nil
}

// hasHeartbeats says whether the current member has sent a heartbeat, and the next one is not overdue.
func (c *Client) hasHeartbeats() bool {
	m, _ := c.member()
	return now() < time.Duration(m.heartbeatDue.Load())
}
