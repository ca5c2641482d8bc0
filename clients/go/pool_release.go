// Tells the cluster which slots a worker has given up, and that the worker is leaving its pool.

package tenure

import (
	"context"
	"slices"
	"sync"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// releaseBatchMax is the server's limit for the slots in one request.
const releaseBatchMax = 256

// releaseQueue sends one request at a time, until its session ends.
type releaseQueue struct {
	session *Session
	pool    string
	// staying ends when the worker begins to leave.
	staying       context.Context
	wake, stopped chan struct{}

	mu sync.Mutex
	// pending gets at most two entries for each change of an assignment, and a slot is not assigned again before its release.
	pending    []*tenurepb.SlotToken
	isFlushing bool
}

func newReleaseQueue(staying context.Context, s *Session, pool string) *releaseQueue {
	q := &releaseQueue{session: s, pool: pool, staying: staying, wake: make(chan struct{}, 1), stopped: make(chan struct{})}
	context.AfterFunc(staying, func() { signal(q.wake) })
	go q.run()
	return q
}

func (q *releaseQueue) add(slot int, token int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = append(q.pending, &tenurepb.SlotToken{Slot: uint32(slot), Token: token})
	signal(q.wake)
}

// flush waits for the pending releases, and stops the queue.
func (q *releaseQueue) flush() {
	q.mu.Lock()
	q.isFlushing = true
	q.mu.Unlock()
	signal(q.wake)
	<-q.stopped
}

func (q *releaseQueue) run() {
	defer close(q.stopped)
	for hasDrained, isLast := false, false; !isLast; {
		select {
		case <-q.wake:
		case <-q.session.ctx.Done():
			return
		}
		q.mu.Lock()
		pending := q.pending
		q.pending, isLast = nil, q.isFlushing
		q.mu.Unlock()
		for batch := range slices.Chunk(pending, releaseBatchMax) {
			hasDrained = q.send(batch)
		}
		if !hasDrained && q.staying.Err() != nil {
			hasDrained = q.send(nil)
		}
	}
}

// send retries after all errors. Without a permission, the renewals fail too, which ends the session.
func (q *releaseQueue) send(slots []*tenurepb.SlotToken) (hasDrained bool) {
	s := q.session
	for pause := workerPauseMin; s.Err() == nil; pause = min(2*pause, workerPauseMax) {
		request := &tenurepb.ReleaseSlotsRequest{Pool: q.pool, Lease: int64(s.id), Slots: slots, Drain: q.staying.Err() != nil}
		_, err := call(s.ctx, s.client, func(ctx context.Context, m *member) (*tenurepb.ReleaseSlotsResponse, error) {
			response, err := m.pools.Release(ctx, request)
			if err == nil && response.Header.GetClusterId() != s.cluster {
				return nil, errOtherCluster
			}
			return response, err
		})
		if err == nil {
			return request.Drain
		} else if sleep(s.ctx, jittered(pause)) {
			s.client.log.Warn("could not release slots", "pool", q.pool, "slot_count", len(slots), "error", err)
		}
	}
	return false
}
