// Watches keys. If the member hangs, the watch resumes on another member. A watch of etcd's client would stay with the hung member.

package tenure

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// monitorInterval is how often a client with watches looks whether a heartbeat is overdue.
const monitorInterval = 500 * time.Millisecond

var (
	errCompacted    = fmt.Errorf("tenure: the watch cannot continue; read the keys again: %w", rpctypes.ErrCompacted)
	errWatchStopped = errors.New("the watch is no longer needed")
)

// keyRange is a key, or a range if it has an end.
type keyRange struct{ key, end []byte }

func prefixRange(prefix string) keyRange {
	if prefix == "" {
		return keyRange{[]byte{0}, []byte{0}}
	}
	return keyRange{[]byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix))}
}

func (s keyRange) watchAfter(revision, id int64) *pb.WatchRequest {
	create := &pb.WatchCreateRequest{WatchId: id, Key: s.key, RangeEnd: s.end, StartRevision: revision + 1}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

// WatchPrefix yields the changes of the keys with a prefix after a revision, such as that of a [Client.Get]. With 0, it starts at the
// current revision. Unlike a watch of etcd's client, it leaves a member that hangs, and a compaction does not end it while it is quiet.
//
// It waits while the cluster is unreachable. It ends with an error: that of the context, or one that retries cannot fix, such as
// [rpctypes.ErrCompacted] if changes may be missing.
func (c *Client) WatchPrefix(ctx context.Context, prefix string, after int64) iter.Seq2[*clientv3.Event, error] {
	return func(yield func(*clientv3.Event, error) bool) {
		keys, revision := prefixRange(prefix), after
		var err error
		if revision < 0 {
			err = invalid("the revision must not be negative, but is %d", revision)
		}
		for revision == 0 && (err == nil || ctx.Err() == nil && errors.Is(err, ErrUnavailable)) {
			var header *pb.ResponseHeader
			header, err = c.revision(ctx, keys.key)
			revision = header.GetRevision()
		}
		if err == nil {
			err = c.watch(ctx, keys, 0, revision, mirroring{}, func(events []*clientv3.Event, _ int64) bool {
				return !slices.ContainsFunc(events, func(event *clientv3.Event) bool { return !yield(event, nil) })
			})
		}
		if !errors.Is(err, errWatchStopped) {
			yield(nil, err)
		}
	}
}

// mirroring is what a copy of the keys adds to a watch.
type mirroring struct {
	// With a watchdog, the handler is called for each message, even without events.
	watchdog *watchdog
	// keys is compared with the cluster for each new stream, including the first one. Only the handler may change it.
	keys keyValues
	// historyID is that of the keys. Without one, a watch with keys cannot resume.
	historyID string
	// confirm gets each heartbeat, after the handler.
	confirm func(heartbeat)
}

// watch passes the events after a revision to handle, with the revision that it has reached, until handle returns false.
// cluster is the one that the revision is from, or 0 for the first one that answers.
func (c *Client) watch(
	ctx context.Context, keys keyRange, cluster uint64, revision int64, mirror mirroring, handle func([]*clientv3.Event, int64) bool,
) error {
	type opened struct {
		pb.Watch_WatchClient
		first *pb.WatchResponse
	}
	dog, isResumed := cmp.Or(mirror.watchdog, newWatchdog()), false
	for {
		after := revision
		open := func(ctx context.Context, m *member) (opened, error) {
			stream, err := m.watches.Watch(ctx)
			if err != nil {
				return opened{}, err
			}
			// After io.EOF, Recv returns the reason.
			if err := stream.Send(keys.watchAfter(after, clientv3.AutoWatchID)); err != nil && err != io.EOF {
				return opened{}, err
			}
			first, err := stream.Recv()
			return opened{stream, first}, err
		}
		read := func(ctx subscription, stream opened) (err error) {
			c.monitor(ctx)
			dog.traffic.Store(ctx.traffic)
			if mirror.keys != nil {
				if err := c.checkHistory(ctx, keys, mirror, revision, isResumed); err != nil {
					return err
				}
			}
			isResumed = true
			// The reader of the stream gets the error too.
			receive := dog.guard(ctx, stream, func(request *pb.WatchRequest) { _ = stream.Send(request) })
			for response := stream.first; err == nil; response, err = receive() {
				answering := response.Header.GetClusterId()
				cluster = cmp.Or(cluster, answering)
				switch events := response.Events; {
				case response.CompactRevision != 0, answering != 0 && answering != cluster:
					// The revisions of another cluster say nothing about the changes that are missing.
					return errCompacted
				case response.Created && response != stream.first:
					// The response to a ping does not say which revision the watch has reached.
				case response.Canceled:
					return cancellation(response.CancelReason)
				case len(events) > 0:
					revision = events[len(events)-1].Kv.ModRevision
				case response.Created:
					continue
				default:
					revision = max(revision, response.Header.GetRevision())
				}
				if (len(response.Events) > 0 || mirror.watchdog != nil) && !handle(response.Events, revision) {
					return errWatchStopped
				}
				if beat, isHeartbeat := readHeartbeat(response); isHeartbeat && mirror.confirm != nil {
					mirror.confirm(beat)
				}
			}
			return err
		}
		if err := subscribe(ctx, c, open, read); err != nil {
			return err
		}
	}
}

// historyID changes when the cluster's data is replaced. It is empty if the server does not tell it, as etcd.
func (c *Client) historyID(ctx context.Context) (string, error) {
	status, err := call(ctx, c, func(ctx context.Context, m *member) (*tenurepb.UpgradeStatusResponse, error) {
		return tenurepb.NewUpgradesClient(m).Status(ctx, &tenurepb.UpgradeStatusRequest{})
	})
	if errors.Is(err, ErrUnavailable) || ctx.Err() != nil {
		return "", err
	}
	return status.GetHistoryId(), nil
}

// checkHistory returns errCompacted if the server's data may have been replaced since the copy was made. A server that runs on an old copy
// of its directory keeps its history ID, so this also compares the count and the newest key, or all keys of a small copy.
func (c *Client) checkHistory(ctx context.Context, s keyRange, mirror mirroring, revision int64, isResumed bool) error {
	if mirror.historyID == "" && isResumed {
		return errCompacted
	} else if mirror.historyID != "" {
		if id, err := c.historyID(ctx); err != nil {
			return err
		} else if id != mirror.historyID {
			return errCompacted
		}
	}
	request, copied := &pb.RangeRequest{Key: s.key, RangeEnd: s.end, Revision: revision, Limit: 1}, mirror.keys
	request.SortTarget, request.SortOrder = pb.RangeRequest_MOD, pb.RangeRequest_DESCEND
	if copied.isSmall() {
		request.Limit += int64(len(copied))
	}
	found, err := c.read(ctx, request)
	if isUnanswered(err) {
		return err
	}
	differs := func(kv *mvccpb.KeyValue) bool { return !isSameVersion(copied[string(kv.Key)], kv) }
	if err != nil || found.Count != int64(len(copied)) || slices.ContainsFunc(found.Kvs, differs) {
		return errCompacted
	}
	return nil
}

func isSameVersion(a, b *mvccpb.KeyValue) bool {
	return a.GetModRevision() == b.GetModRevision() && a.GetLease() == b.GetLease() &&
		bytes.Equal(a.GetKey(), b.GetKey()) && bytes.Equal(a.GetValue(), b.GetValue())
}

// monitor makes sure that the client notices a member that hangs, until the context of a stream ends. It probes the member if
// a heartbeat is overdue. If another member answers first, all streams move there.
func (c *Client) monitor(ctx context.Context) { context.AfterFunc(ctx, c.startMonitoring()) }

func (c *Client) startMonitoring() (stop func()) {
	c.streamCount.Add(1)
	if !c.isMonitoring.Swap(true) {
		go c.probeWhileMonitoring()
	}
	return func() { c.streamCount.Add(-1) }
}

func (c *Client) probeWhileMonitoring() {
	for due := now() + heartbeatOverdue; sleep(c.ctx, monitorInterval); {
		if c.streamCount.Load() > 0 {
			if now() >= due && !c.hasHeartbeats() {
				_ = c.findMember(c.ctx)
				due = now() + heartbeatOverdue
			}
			continue
		}
		// A stream that has begun just now may have seen the flag.
		if c.isMonitoring.Store(false); c.streamCount.Load() == 0 || c.isMonitoring.Swap(true) {
			return
		}
	}
}

// revision is the cheapest linearizable read that a user of the key may make.
func (c *Client) revision(ctx context.Context, key []byte) (*pb.ResponseHeader, error) {
	response, err := c.read(ctx, &pb.RangeRequest{Key: key, CountOnly: true})
	return response.GetHeader(), err
}

func (c *Client) read(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	timeouts := c.defaultTimeouts()
	// Copies of a large read would add most to the load of a slow cluster.
	if len(request.RangeEnd) > 0 && request.Limit == 0 && !request.CountOnly {
		timeouts.hedgeDelay, timeouts.isBulk = min(timeouts.timeout/2, bulkHedgeDelay), true
	}
	return callAt(ctx, c, timeouts, func(ctx context.Context, m *member) (*pb.RangeResponse, error) { return m.kv.Range(ctx, request) })
}
