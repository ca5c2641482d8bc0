// Opens streams, and ends those that go silent. Behind a gRPC proxy, one stream can be silent for good while its connection works.

package tenure

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// progressInterval is when a quiet watch asks for its revision. Otherwise, it could not resume after a compaction.
	progressInterval = 4 * time.Second
	// pingAfter is how long a request on a stream may have no response before a ping follows.
	pingAfter = time.Second
	// pingTimeout is how long the ping may have no response. It doubles up to doublingsMax times while new streams do no better.
	pingTimeout, doublingsMax = 2 * time.Second, 5
)

var (
	// progressRequest gets no response from etcd's gRPC proxy, or while a watch starts at a future revision.
	progressRequest = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	// pingRequest has an empty range, so every server responds with a refusal.
	pingRequest = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("ping"), RangeEnd: []byte("ping")},
	}}
)

// subscription is the context of an open stream.
type subscription struct {
	context.Context
	reopen  context.CancelFunc
	traffic *traffic
}

// subscribe opens a stream at a member that answers, and passes it to read. open should wait for the first response. The stream is
// cancelled when the client moves to another member. subscribe returns nil if the stream should be opened again.
func subscribe[S any](ctx context.Context, c *Client, open attemptFunc[S], read func(subscription, S) error) error {
	streams, cancel := within(ctx, c.ctx)
	defer cancel()
	type opened struct {
		stream  S
		member  *member
		traffic *traffic
	}
	var isOpen atomic.Bool
	o, err := call(ctx, c, func(attempt context.Context, m *member) (opened, error) {
		ctx, cancel := context.WithCancel(streams)
		defer context.AfterFunc(attempt, cancel)()
		traffic := m.conn.Load().traffic
		stream, err := open(ctx, m)
		if err == nil && isOpen.Swap(true) {
			// Nobody would read a second stream.
			err = context.Canceled
		}
		if err != nil {
			cancel()
		}
		return opened{stream, m, traffic}, err
	})
	if current, stay := c.member(); err == nil && current == o.member {
		defer context.AfterFunc(stay, func() {
			// The client also moves if its calls wait behind a large message. A new stream would fetch that again.
			if !o.traffic.isReceiving() {
				cancel()
			}
		})()
		err = read(subscription{streams, cancel, o.traffic}, o.stream)
	}
	switch {
	case errors.Is(err, errWatchStopped):
		return err
	case c.ctx.Err() != nil:
		return ErrClosed
	case err != nil && !c.isTransient(err) && !errors.Is(err, ErrUnavailable) && ctx.Err() == nil:
		return typed(err)
	case !sleep(ctx, retryPause):
		return context.Cause(ctx)
	}
	return nil
}

// expect reopens the stream unless the result is called in time. A slow message extends the time.
func (s subscription) expect(timeout time.Duration) (arrived func()) {
	waiting, stop := context.WithCancel(s)
	timer := time.AfterFunc(timeout, func() {
		for s.traffic.isReceiving() && sleep(waiting, timeout) {
		}
		if waiting.Err() == nil {
			s.reopen()
		}
	})
	return func() { timer.Stop(); stop() }
}

// watchdog judges the successive streams of a watch.
type watchdog struct {
	// A value in progress or ping asks for that request now. One in created says that a watch is being created.
	progress, ping, created chan struct{}
	// traffic belongs to the latest stream.
	traffic   atomic.Pointer[traffic]
	doublings atomic.Int32
}

func newWatchdog() *watchdog {
	return &watchdog{progress: make(chan struct{}, 1), ping: make(chan struct{}, 1), created: make(chan struct{}, 1)}
}

// isReceiving says whether a slow message may delay the watch.
func (w *watchdog) isReceiving() bool {
	t := w.traffic.Load()
	return t != nil && t.isReceiving()
}

// guard returns the function with which the caller must read the stream. send gets progressRequest or pingRequest.
func (w *watchdog) guard(s subscription, stream pb.Watch_WatchClient, send func(*pb.WatchRequest)) func() (*pb.WatchResponse, error) {
	var isReading, hasRead atomic.Bool
	readsOn := make(chan struct{}, 1)
	go w.judge(s, send, readsOn, &isReading)
	return func() (*pb.WatchResponse, error) {
		if hasRead.Swap(true) {
			signal(readsOn)
		}
		isReading.Store(true)
		defer isReading.Store(false)
		response, err := stream.Recv()
		// Without the bytes, a large event looks like silence.
		if len(response.GetEvents()) > 0 || err == nil && s.traffic.showsBytes.Load() {
			w.doublings.Store(0)
		}
		return response, err
	}
}

// judge gets a value in readsOn when the program has handled a message. Time in which it does not read is no silence.
func (w *watchdog) judge(s subscription, send func(*pb.WatchRequest), readsOn <-chan struct{}, isReading *atomic.Bool) {
	timer := time.NewTimer(progressInterval)
	defer timer.Stop()
	var hasAsked, hasPinged bool
	asked := func() {
		if !hasAsked {
			hasAsked = true
			timer.Reset(pingAfter)
		}
	}
	ping := func() {
		hasAsked, hasPinged = true, true
		send(pingRequest)
		timer.Reset(pingTimeout << w.doublings.Load())
	}
	for {
		// A request for a ping waits for the response to the last one.
		wantsPing := w.ping
		if hasPinged {
			wantsPing = nil
		}
		select {
		case <-s.Done():
			return
		case <-readsOn:
			hasAsked, hasPinged = false, false
			timer.Reset(progressInterval)
		case <-w.created:
			asked()
		case <-w.progress:
			send(progressRequest)
			asked()
		case <-wantsPing:
			ping()
		case <-timer.C:
			switch {
			case !hasAsked:
				send(progressRequest)
				asked()
			case !isReading.Load() || len(readsOn) > 0 || s.traffic.isReceiving():
				timer.Reset(pingAfter)
			case !hasPinged:
				ping()
			default:
				w.doublings.Store(min(w.doublings.Load()+1, doublingsMax))
				s.reopen()
				return
			}
		}
	}
}
