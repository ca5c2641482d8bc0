// Watches of keys that leave a member that hangs. Those of etcd's client stay with it.

package tenure

import (
	"context"
	"errors"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// probeInterval is how often a client with watches checks that their member answers.
const probeInterval = 500 * time.Millisecond

var (
	errCompacted = errors.New("the history that the watch needs was compacted")
	errEnough    = errors.New("the watch is no longer needed")
)

// span is a key, or a range if it has an end.
type span struct{ key, end []byte }

func prefixSpan(prefix string) span {
	if prefix == "" {
		return span{[]byte{0}, []byte{0}}
	}
	return span{[]byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix))}
}

// changed waits until one of the keys has changed after the revision, or until this history was compacted.
func (c *Client) changed(ctx context.Context, revision int64, keys ...[]byte) error {
	var spans []span
	for _, key := range keys {
		spans = append(spans, span{key: key})
	}
	err := c.watch(ctx, spans, revision, nil, func([]*clientv3.Event, int64) bool { return false })
	if errors.Is(err, errEnough) || errors.Is(err, errCompacted) {
		return nil
	}
	return err
}

// watch passes the events after a revision to handle, with the revision that it has reached, until handle returns false. A value in
// progress asks for a call without events. With several spans, only the first call is reliable.
func (c *Client) watch(ctx context.Context, spans []span, revision int64, progress <-chan struct{}, handle func([]*clientv3.Event, int64) bool) error {
	type opened struct {
		pb.Watch_WatchClient
		first *pb.WatchResponse
	}
	for {
		start := revision + 1
		open := func(ctx context.Context, m *member) (opened, error) {
			stream, err := m.watches.Watch(ctx)
			if err != nil {
				return opened{}, err
			}
			for _, s := range spans {
				create := &pb.WatchCreateRequest{Key: s.key, RangeEnd: s.end, StartRevision: start}
				// After io.EOF, Recv returns the reason.
				if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil && err != io.EOF {
					return opened{}, err
				}
			}
			first, err := stream.Recv()
			return opened{stream, first}, err
		}
		read := func(ctx context.Context, stream opened) (err error) {
			go c.attend(ctx, stream, spans[0].key, progress)
			for response := stream.first; err == nil; response, err = stream.Recv() {
				switch events := response.Events; {
				case response.CompactRevision != 0:
					return errCompacted
				case response.Canceled:
					return cancellation(response.CancelReason)
				case len(events) > 0:
					revision = events[len(events)-1].Kv.ModRevision
				case response.Created || progress == nil:
					continue
				default:
					revision = max(revision, response.Header.GetRevision())
				}
				if !handle(response.Events, revision) {
					return errEnough
				}
			}
			return err
		}
		if err := subscribe(ctx, c, open, read); err != nil {
			return err
		}
	}
}

// attend sends the requests for progress of a watch, and makes sure that the client notices if the member hangs.
func (c *Client) attend(ctx context.Context, stream pb.Watch_WatchClient, key []byte, progress <-chan struct{}) {
	ticker := time.NewTicker(probeInterval / 2)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-progress:
			// The reader of the stream gets the error too.
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
		case <-ticker.C:
			// One probe serves all watches. If another member answers it first, they move there.
			if last := c.probedAt.Load(); now()-time.Duration(last) >= probeInterval && c.probedAt.CompareAndSwap(last, int64(now())) {
				_, _ = c.revision(ctx, key)
			}
		}
	}
}

// revision is the cheapest linearizable read that a user of the key may make.
func (c *Client) revision(ctx context.Context, key []byte) (*pb.ResponseHeader, error) {
	response, err := c.read(ctx, &pb.RangeRequest{Key: key, CountOnly: true})
	return response.GetHeader(), err
}

func (c *Client) read(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	return call(ctx, c, func(ctx context.Context, m *member) (*pb.RangeResponse, error) { return m.kv.Range(ctx, request) })
}
