// Batches the renewals of web sessions. Each request of a visitor touches the session, which restarts its idle timeout. One renewal serves
// many touches, unless a session is about to expire.

package tenure

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// knownMin is the size below which it is not worth looking for sessions that have ended.
const knownMin = 1000

// touches needs memory only for the sessions that were used within their idle timeout.
type touches struct {
	client *Client

	mu sync.Mutex
	// known says how long leases last at least. At the size knownMax, those that may have ended are removed.
	known    map[int64]time.Duration
	knownMax int
	// batches has the leases to renew, by their idle timeout. A goroutine waits to renew each batch.
	batches map[time.Duration]map[int64]bool
}

func newTouches(c *Client) *touches {
	return &touches{client: c, known: map[int64]time.Duration{}, batches: map[time.Duration]map[int64]bool{}}
}

func (t *touches) touch(ctx context.Context, lease LeaseID, idle time.Duration) error {
	if t.collect(lease, idle) {
		return nil
	}
	return t.renew(ctx, []int64{int64(lease)}, idle, 0, false)
}

// collect adds a lease to a batch. It returns false if the renewal cannot wait, because the session may expire or the client is closing.
func (t *touches) collect(lease LeaseID, idle time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.known[int64(lease)]-now() < idle/5 {
		return false
	}
	if t.batches[idle] == nil {
		done := make(chan struct{})
		if !t.client.touchBatches.add(done) {
			return false
		}
		t.batches[idle] = map[int64]bool{}
		go t.renewLater(idle, done)
	}
	t.batches[idle][int64(lease)] = true
	return true
}

func (t *touches) renewLater(idle time.Duration, done chan struct{}) {
	defer t.client.touchBatches.remove(done)
	defer close(done)
	delay := serverDelay(idle)
	if isClosing := !sleep(t.client.touchBatches.ctx, idle/10); isClosing {
		delay = 0
	}
	t.mu.Lock()
	ids := slices.Sorted(maps.Keys(t.batches[idle]))
	delete(t.batches, idle)
	t.mu.Unlock()
	// After this time, the visitors count as idle. That limits the batches that wait during an outage.
	ctx, cancel := context.WithTimeout(t.client.ctx, idle)
	defer cancel()
	err := t.renew(ctx, ids, idle, delay, false)
	for errors.Is(err, ErrUnavailable) && sleep(ctx, min(idle/50, time.Second)) {
		err = t.renew(ctx, ids, idle, 0, false)
	}
	if err != nil && t.client.ctx.Err() == nil {
		t.client.log.Warn("web sessions were not renewed", "count", len(ids), "error", err)
	}
}

// renew renews leases with the same idle timeout. With setsTTL, that is their TTL from now on.
func (t *touches) renew(ctx context.Context, ids []int64, idle, delay time.Duration, setsTTL bool) error {
	for batch := range slices.Chunk(ids, batchMax) {
		request := &tenurepb.KeepAliveRequest{Ids: batch, ExpectedTtlMs: uint64(idle.Milliseconds())}
		if setsTTL {
			request.TtlMs = request.ExpectedTtlMs
		}
		answer, err := t.client.renewUnheld(ctx, request, idle, delay)
		if err != nil {
			return err
		}
		for _, id := range batch {
			t.know(id, deadlineOf(answer.sent, idle))
		}
		// These have ended, or their lifetime is nearly over.
		for _, lease := range answer.Exceptions {
			t.know(lease.Id, deadlineOf(answer.sent, millis(lease.RemainingMs)))
		}
		if len(answer.Refused) > 0 {
			return errors.Join(ErrPermission, errors.New("the user may not renew web sessions"))
		}
	}
	return nil
}

func (t *touches) know(lease int64, deadline time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.known) >= t.knownMax {
		at := now()
		maps.DeleteFunc(t.known, func(_ int64, deadline time.Duration) bool { return deadline <= at })
		t.knownMax = max(2*len(t.known), knownMin)
	}
	t.known[lease] = deadline
}
