// Renews the leases that are due, many in one message.

package tenure

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	// batchMax is the server's limit for the leases in one message.
	batchMax = 10_000
	// renewalPauseMin keeps a lease that is about to end with its parent from being renewed all the time.
	renewalPauseMin = 5 * time.Millisecond
	// clockCheckInterval limits how late a suspension of the machine is noticed. Go's timers stop during it.
	clockCheckInterval = 500 * time.Millisecond
)

// Leases with different TTLs are renewed separately, because the server delays a renewal by a part of the TTL.
type keeperKey struct {
	cluster uint64
	ttl     time.Duration
}

// keeper renews leases until it has none left.
type keeper struct {
	keeperKey
	client *Client
	leases map[*Lease]struct{} // guarded by client.mu
	wake   chan struct{}
}

// schedule returns the earliest and the latest time for the next renewal.
func schedule(sent, remaining time.Duration) (early, due time.Duration) {
	// It takes 1.5 to 2.4 s to replace a leader that hangs. If possible, that should end before the lease is at risk.
	interval := remaining / 3
	if untilRisk := 2 * interval; untilRisk >= 1500*time.Millisecond {
		interval = min(interval, max(untilRisk-2400*time.Millisecond, 200*time.Millisecond))
	}
	interval = max(interval, renewalPauseMin)
	// Clients that started together should not renew together.
	jitter := interval / 100 * 15
	return sent + interval - jitter, sent + interval - rand.N(jitter/2)
}

// keeperFor needs client.mu.
func (c *Client) keeperFor(key keeperKey) *keeper {
	k := c.keepers[key]
	if k == nil {
		k = &keeper{keeperKey: key, client: c, leases: map[*Lease]struct{}{}, wake: make(chan struct{}, 1)}
		c.keepers[key] = k
		go k.run()
	}
	return k
}

func (k *keeper) wakeUp() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

func (k *keeper) run() {
	for leases := k.all(); len(leases) > 0; leases = k.all() {
		var ready []*Lease
		at := now()
		next, span := at+clockCheckInterval, time.Hour
		for _, l := range leases {
			l.mu.Lock()
			isLost := l.left() == 0
			if !isLost {
				next = min(next, l.due)
				if l.early <= at {
					ready, span = append(ready, l), min(span, l.span)
				}
			}
			l.mu.Unlock()
			if isLost {
				l.forget()
			}
		}
		if next > at {
			select {
			case <-time.After(next - at):
			case <-k.wake:
			}
			continue
		}
		slices.SortFunc(ready, func(a, b *Lease) int { return cmp.Compare(a.id, b.id) })
		var batches sync.WaitGroup
		for batch := range slices.Chunk(ready, batchMax) {
			batches.Go(func() { k.renew(batch, span) })
		}
		batches.Wait()
	}
}

// all returns the leases. If there are none, the keeper gets no more.
func (k *keeper) all() []*Lease {
	k.client.mu.Lock()
	defer k.client.mu.Unlock()
	if len(k.leases) == 0 {
		delete(k.client.keepers, k.keeperKey)
	}
	return slices.Collect(maps.Keys(k.leases))
}

// renew sends one message. span is the shortest time that one of the leases got with its last answer.
func (k *keeper) renew(leases []*Lease, span time.Duration) {
	request := &tenurepb.KeepAliveRequest{}
	for _, l := range leases {
		request.Ids = append(request.Ids, int64(l.id))
	}
	c := k.client
	delay := min(k.ttl/50, 200*time.Millisecond)
	headStart := max(min(span/18, time.Second)+delay, renewalPauseMin)
	timeout := min(max(span/2, k.ttl/3, 100*time.Millisecond), 5*time.Second)
	answer, err := race(c.ctx, c, headStart, timeout, func(ctx context.Context, m *member) (renewal, error) {
		return k.ask(ctx, m, request)
	})
	exceptions, refused := map[int64]*tenurepb.Lease{}, map[int64]bool{}
	for _, exception := range answer.GetExceptions() {
		exceptions[exception.Id] = exception
	}
	for _, id := range answer.GetRefused() {
		refused[id] = true
	}
	for _, l := range leases {
		switch exception := exceptions[int64(l.id)]; {
		case err != nil:
			l.failed(err)
		case refused[int64(l.id)]:
			l.failed(fmt.Errorf("%w: the user may not renew the lease", ErrPermission))
		case exception == nil:
			l.extend(answer.sent, l.ttl)
		case exception.State == tenurepb.State_STATE_UNSPECIFIED:
			l.lose(LeaseEnded, nil)
		case exception.State == tenurepb.State_PENDING && len(exception.Claims) == 0 && !exception.Hidden:
			l.lose(ClaimDeleted, nil)
		default:
			l.extend(answer.sent, millis(exception.RemainingMs))
		}
	}
}

type renewal struct {
	*tenurepb.KeepAliveResponse
	sent time.Duration
}

// renewalStream has at most one request without an answer.
type renewalStream struct {
	tenurepb.Leases_KeepAliveClient
	close context.CancelFunc
}

// ask renews at one member, on an idle stream or a new one.
func (k *keeper) ask(ctx context.Context, m *member, request *tenurepb.KeepAliveRequest) (answer renewal, err error) {
	var stream *renewalStream
	var streamCtx context.Context
	select {
	case stream = <-m.idle:
	default:
		stream = &renewalStream{}
		streamCtx, stream.close = context.WithCancel(k.client.ctx)
	}
	stop := context.AfterFunc(ctx, stream.close)
	defer func() {
		// After a refusal, a new stream logs in again.
		if stop() && err == nil && len(answer.Refused) == 0 {
			select {
			case m.idle <- stream:
				return
			default:
			}
		}
		stream.close()
	}()
	if streamCtx != nil {
		if stream.Leases_KeepAliveClient, err = m.leases.KeepAlive(streamCtx); err != nil {
			return renewal{}, err
		}
	}
	sent := now()
	// After io.EOF, Recv returns the reason.
	if err := stream.Send(request); err != nil && err != io.EOF {
		return renewal{}, err
	}
	response, err := stream.Recv()
	if err == nil && response.Header.GetClusterId() != k.cluster {
		err = errOtherCluster
	}
	return renewal{response, sent}, err
}

func millis(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
