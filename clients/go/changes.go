// Waits for changes of keys. All waits of a client share one stream, because servers and proxies limit the streams of a connection.

package tenure

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const refusedWatchPause = time.Second

// changed waits until one of the keys has changed after the revision, or until this history was compacted.
func (c *Client) changed(ctx context.Context, revision int64, keys ...[]byte) error {
	var keyRanges []keyRange
	for _, key := range keys {
		keyRanges = append(keyRanges, keyRange{key: key})
	}
	return c.changedIn(ctx, revision, keyRanges, func([]byte) bool { return true })
}

// changedIn is like changed, for those keys in the ranges that matter.
func (c *Client) changedIn(ctx context.Context, revision int64, keyRanges []keyRange, matters func(key []byte) bool) error {
	done := make(chan error, 1)
	for _, s := range keyRanges {
		id := c.changes.add(&wait{keyRange: s, after: revision, matters: matters, done: done})
		defer c.changes.remove(id)
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-c.ctx.Done():
		return ErrClosed
	}
}

// wait is one watch on the shared stream. A new stream repeats it from the same revision.
type wait struct {
	keyRange
	after   int64
	matters func(key []byte) bool
	done    chan<- error
}

func (w *wait) end(err error) {
	select {
	case w.done <- err:
	default:
	}
}

// changes keeps a stream open while there are waits.
type changes struct {
	client *Client

	mu       sync.Mutex
	waits    map[int64]*wait
	lastID   int64
	stop     context.CancelFunc
	watchdog *watchdog
	// outbox belongs to the latest stream.
	outbox *outbox
}

// outbox has what one stream must still send, and what it expects. changes.mu guards it.
type outbox struct {
	// unsent has the IDs of watches to create.
	unsent map[int64]bool
	// creating has the IDs of the requests without a response, in their order. A refusal does not name its ID. A ping has the ID 0.
	creating []int64
	// serverIDs has the server's ID for each confirmed wait. waitIDs is its inverse.
	serverIDs, waitIDs map[int64]int64
	// unwanted has the server's IDs of watches to cancel.
	unwanted []int64
	// etcd's gRPC proxy chooses its own IDs, and confirms in any order. So it gets one request at a time.
	acceptsIDs bool
	wake       chan struct{}
	// probes has the requests of the watchdog.
	probes []*pb.WatchRequest
	// heard is closed and replaced with each message.
	heard chan struct{}
	// confirmedAt is the time in the last heartbeat that covered all waits.
	confirmedAt time.Duration
}

func newOutbox() *outbox {
	box := &outbox{unsent: map[int64]bool{}, serverIDs: map[int64]int64{}, waitIDs: map[int64]int64{}}
	box.wake, box.heard = make(chan struct{}, 1), make(chan struct{})
	return box
}

// cancel has no effect between a request and its confirmation, because the server's ID is unknown.
func (b *outbox) cancel(id int64) {
	delete(b.unsent, id)
	if serverID, isConfirmed := b.serverIDs[id]; isConfirmed {
		delete(b.serverIDs, id)
		delete(b.waitIDs, serverID)
		b.unwanted = append(b.unwanted, serverID)
		signal(b.wake)
	}
}

func (s *changes) add(w *wait) (id int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waits == nil {
		ctx, stop := context.WithCancel(s.client.ctx)
		s.waits, s.stop, s.outbox, s.watchdog = map[int64]*wait{}, stop, newOutbox(), newWatchdog()
		go s.run(ctx, s.watchdog)
	}
	s.lastID++
	s.waits[s.lastID], s.outbox.unsent[s.lastID] = w, true
	signal(s.outbox.wake)
	return s.lastID
}

func (s *changes) remove(id int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.waits, id); len(s.waits) == 0 {
		s.stop()
		s.waits, s.outbox = nil, nil
	} else {
		s.outbox.cancel(id)
	}
}

// confirmed returns the stream, and a time up to which it has reported all changes. The stream is nil if no recent heartbeat says so.
func (s *changes) confirmed() (*outbox, time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if box := s.outbox; box != nil && box.confirmedAt > 0 && now()-box.confirmedAt < comparisonInterval {
		return box, box.confirmedAt
	}
	return nil, 0
}

// responding pings the stream, and returns its outbox, or nil if it does not respond soon. No stream outlasts the data of its server.
func (s *changes) responding(ctx context.Context) *outbox {
	s.mu.Lock()
	box := s.outbox
	if box == nil {
		s.mu.Unlock()
		return nil
	}
	heard := box.heard
	signal(s.watchdog.ping)
	s.mu.Unlock()
	select {
	case <-heard:
		return box
	case <-ctx.Done():
	case <-time.After(pingAfter):
	}
	return nil
}

func (s *changes) run(ctx context.Context, dog *watchdog) {
	// Opening a stream does not show that its member answers. The monitor does.
	s.client.monitor(ctx)
	open := func(ctx context.Context, m *member) (pb.Watch_WatchClient, error) { return m.watches.Watch(ctx) }
	read := func(ctx subscription, stream pb.Watch_WatchClient) error { return s.read(ctx, stream, dog) }
	for ctx.Err() == nil {
		if err := subscribe(ctx, s.client, open, read); err != nil {
			s.mu.Lock()
			if ctx.Err() == nil {
				for _, w := range s.waits {
					w.end(err)
				}
			}
			s.mu.Unlock()
			sleep(ctx, retryPause)
		}
	}
}

func (s *changes) read(ctx subscription, stream pb.Watch_WatchClient, dog *watchdog) error {
	box := newOutbox()
	s.mu.Lock()
	if ctx.Err() == nil {
		s.outbox = box
		for id := range s.waits {
			box.unsent[id] = true
		}
	}
	s.mu.Unlock()
	go s.send(ctx, stream, box, dog)
	receive := dog.guard(ctx, stream, func(request *pb.WatchRequest) { s.probe(box, request) })
	for {
		response, err := receive()
		if err == nil {
			err = s.deliver(box, response)
		}
		if err != nil {
			return err
		}
	}
}

// probe sends no ping while a watch is being created. Its response serves as well, and a refusal would look the same.
func (s *changes) probe(box *outbox, request *pb.WatchRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if request == pingRequest {
		if len(box.creating) > 0 {
			return
		}
		box.creating = append(box.creating, 0)
	}
	box.probes = append(box.probes, request)
	signal(box.wake)
}

func (s *changes) send(ctx context.Context, stream pb.Watch_WatchClient, box *outbox, dog *watchdog) {
	for {
		for _, request := range s.take(box) {
			if request.GetCreateRequest().GetWatchId() != 0 {
				signal(dog.created)
			}
			// The reader of the stream gets the error too.
			_ = stream.Send(request)
		}
		select {
		case <-box.wake:
		case <-ctx.Done():
			return
		}
	}
}

func (s *changes) take(box *outbox) (requests []*pb.WatchRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	requests, box.probes = box.probes, nil
	for _, serverID := range box.unwanted {
		cancel := &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: serverID}}
		requests = append(requests, &pb.WatchRequest{RequestUnion: cancel})
	}
	box.unwanted = nil
	for _, id := range slices.Sorted(maps.Keys(box.unsent)) {
		if len(box.creating) > 0 && (!box.acceptsIDs || box.creating[0] == 0) {
			return requests
		}
		delete(box.unsent, id)
		if w := s.waits[id]; w != nil {
			requests, box.creating = append(requests, w.watchAfter(w.after, id)), append(box.creating, id)
		}
	}
	box.unsent = map[int64]bool{}
	return requests
}

func (s *changes) repeat(box *outbox, id int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	box.unsent[id] = true
	signal(box.wake)
}

// deliver returns an error if the stream must be opened again, for example because its token has expired.
func (s *changes) deliver(box *outbox, response *pb.WatchResponse) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	announce(&box.heard)
	if beat, isHeartbeat := readHeartbeat(response); isHeartbeat && len(box.serverIDs) == len(s.waits) {
		box.confirmedAt = beat.confirmedAt
	}
	id := box.waitIDs[response.WatchId]
	if response.Created && len(box.creating) > 0 {
		id, box.creating = box.creating[0], box.creating[1:]
		if !response.Canceled {
			box.serverIDs[id], box.waitIDs[response.WatchId] = response.WatchId, id
			box.acceptsIDs = response.WatchId == id
		}
		signal(box.wake)
	}
	switch w := s.waits[id]; {
	case w == nil:
		box.cancel(id)
	case response.CompactRevision != 0:
		w.end(nil)
	case response.Canceled:
		err := cancellation(response.CancelReason)
		switch {
		case isDeclined(err):
			// The member has no memory for this watch. A new stream would interrupt the others, and be refused again.
			time.AfterFunc(refusedWatchPause, func() { s.repeat(box, id) })
		case s.client.isTransient(err):
			return err
		default:
			w.end(typed(err))
		}
	case slices.ContainsFunc(response.Events, func(event *clientv3.Event) bool { return w.matters(event.Kv.Key) }):
		w.end(nil)
	}
	return nil
}
