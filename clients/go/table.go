// Lists and watches the lease table.

package tenure

import (
	"context"
	"errors"
	"iter"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// With the metadata heartbeatsKey, a quiet watch of leases gets an empty response after each interval. A server that does so sends the
// metadata back.
const heartbeatsKey, heartbeatInterval = "tenure-heartbeats", 5 * time.Second

// List returns the matching leases of all pages of the lease table.
func (c *Client) List(ctx context.Context, filter *tenurepb.ListRequest) ([]*tenurepb.Lease, error) {
	leases, _, err := c.list(ctx, filter)
	return leases, err
}

// list also returns the cluster that has answered, or 0 if the pages came from different ones.
func (c *Client) list(ctx context.Context, filter *tenurepb.ListRequest) (leases []*tenurepb.Lease, cluster uint64, _ error) {
	for page, isFirst := filter.GetPage(), true; ; isFirst = false {
		request := &tenurepb.ListRequest{}
		proto.Merge(request, filter)
		request.Page = page
		response, err := call(ctx, c, func(ctx context.Context, m *member) (*tenurepb.ListResponse, error) {
			return m.leases.List(ctx, request)
		})
		if err != nil {
			return nil, 0, err
		}
		if isFirst {
			cluster = response.Header.GetClusterId()
		} else if cluster != response.Header.GetClusterId() {
			cluster = 0
		}
		leases = append(leases, response.Leases...)
		if page = response.NextPage; len(page) == 0 {
			return leases, cluster, nil
		}
	}
}

// LeaseChanges has leases whose state has changed.
type LeaseChanges struct {
	// Leases has their new values.
	Leases []*tenurepb.Lease
	// Position is where a later watch can continue, as After of its filter.
	Position uint64
	// HistoryLost says that changes are missing. [Client.List] returns the current state.
	HistoryLost bool
	// Reconnected says that the connection was lost before. No end of a lease is missing, but other changes may be, such as grants.
	Reconnected bool
}

// WatchLeases yields the changes of the matching leases. The filter may be nil. The first value does not wait for a change: from then
// on, none is missed. The watch waits while the cluster is unreachable. It ends with an error: that of the context, or one that
// retries cannot fix.
func (c *Client) WatchLeases(ctx context.Context, filter *tenurepb.WatchRequest) iter.Seq2[LeaseChanges, error] {
	return func(yield func(LeaseChanges, error) bool) {
		c.leaseWatchCount.Add(1)
		defer c.leaseWatchCount.Add(-1)
		c.watchLeases(ctx, filter)(yield)
	}
}

// watchLeases lets the client move home. Its caller must list the leases after a reconnect.
func (c *Client) watchLeases(ctx context.Context, filter *tenurepb.WatchRequest) iter.Seq2[LeaseChanges, error] {
	type opened struct {
		tenurepb.Leases_WatchClient
		first *tenurepb.WatchResponse
	}
	return func(yield func(LeaseChanges, error) bool) {
		position, hasBegun := filter.GetAfter(), false
		read := func(ctx subscription, stream opened) (err error) {
			c.monitor(ctx)
			// The header has arrived before the first response.
			header, _ := stream.Header()
			hasHeartbeats := len(header.Get(heartbeatsKey)) > 0
			receive := func() (*tenurepb.WatchResponse, error) {
				if hasHeartbeats {
					defer ctx.expect(heartbeatInterval + pingTimeout)()
				}
				return stream.Recv()
			}
			for response := stream.first; err == nil; response, err = receive() {
				if isHeartbeat := response != stream.first && len(response.Leases) == 0 && !response.HistoryLost; isHeartbeat {
					continue
				}
				changes := LeaseChanges{response.Leases, response.Position, response.HistoryLost, hasBegun && response == stream.first}
				if position, hasBegun = response.Position, true; !yield(changes, nil) {
					return errWatchStopped
				}
			}
			return err
		}
		var err error
		for err == nil {
			request := &tenurepb.WatchRequest{}
			proto.Merge(request, filter)
			request.After = position
			err = subscribe(ctx, c, func(ctx context.Context, m *member) (opened, error) {
				stream, err := m.leases.Watch(metadata.AppendToOutgoingContext(ctx, heartbeatsKey, "true"), request)
				if err != nil {
					return opened{}, err
				}
				first, err := stream.Recv()
				return opened{stream, first}, err
			}, read)
		}
		if !errors.Is(err, errWatchStopped) {
			yield(LeaseChanges{}, err)
		}
	}
}
