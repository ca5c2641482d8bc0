// Renews the leases that are due, many in one message.

package tenure

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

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

// renewalParams is what the leases in one message have in common. The TTL is part of it, because the server delays a renewal by
// a part of the TTL.
type renewalParams struct {
	cluster uint64
	ttl     time.Duration
	secret  string
	// setsTTL stays set after the first change of the TTL, because a member that hung can apply an older change at any time.
	setsTTL bool
	adapts  bool
}

// scheduledRenewal is the next renewal of a lease. It takes place at due, or from early on together with others. If due is 0,
// it is urgent.
type scheduledRenewal struct {
	lease      *Lease
	early, due time.Duration
	// index is the position in the renewalQueue, or -1 during a renewal and after the loss.
	index int
	// isUrgent asks for another renewal right after the current one.
	isUrgent bool
	// hurry gives the current renewal up if the server may still be delaying it. It can be nil.
	hurry func()
}

// renewalQueue is a heap of scheduled renewals, ordered by due.
type renewalQueue []*scheduledRenewal

func (a renewalQueue) Len() int           { return len(a) }
func (a renewalQueue) Less(i, j int) bool { return a[i].due < a[j].due }

func (a renewalQueue) Swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].index, a[j].index = i, j
}

func (a *renewalQueue) Push(x any) {
	next := x.(*scheduledRenewal)
	next.index = len(*a)
	*a = append(*a, next)
}

func (a *renewalQueue) Pop() any {
	end := len(*a) - 1
	last := (*a)[end]
	last.index = -1
	*a = slices.Delete(*a, end, end+1)
	return last
}

// renewer renews all leases of a client. A lease has at most one renewal on its way.
type renewer struct {
	client *Client
	wake   chan struct{}

	mu           sync.Mutex // also guards the scheduled renewals
	renewalQueue renewalQueue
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

// plan schedules the first renewal of a lease, or the one after a renewal has ended.
func (k *renewer) plan(l *Lease, early, due time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l.ctx.Err() != nil {
		return
	}
	next := &l.next
	if next.isUrgent {
		early, due = 0, 0
	}
	next.early, next.due, next.isUrgent = early, due, false
	next.hurry = nil
	heap.Push(&k.renewalQueue, next)
	if next.index == 0 {
		signal(k.wake)
	}
}

// renewSoon renews a lease as soon as possible.
func (k *renewer) renewSoon(l *Lease) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if next := &l.next; next.index < 0 {
		next.isUrgent = true
		if next.hurry != nil {
			next.hurry()
		}
	} else {
		next.early, next.due = 0, 0
		heap.Fix(&k.renewalQueue, next.index)
		signal(k.wake)
	}
}

func (k *renewer) drop(l *Lease) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l.next.index >= 0 {
		heap.Remove(&k.renewalQueue, l.next.index)
	}
}

func (k *renewer) run() {
	for ctx := k.client.ctx; ctx.Err() == nil; {
		leases, alarm := k.takeDue()
		if len(leases) > 0 {
			k.start(leases)
			// Urgent renewals share a message too.
			sleep(ctx, time.Millisecond)
			continue
		}
		select {
		case <-alarm:
		case <-k.wake:
		case <-ctx.Done():
		}
	}
}

// takeDue returns the leases to renew now, or else when to look again.
func (k *renewer) takeDue() (leases []*Lease, alarm <-chan time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.renewalQueue) == 0 {
		k.renewalQueue = nil
		return nil, nil
	}
	at := now()
	if pause := k.renewalQueue[0].due - at; pause > 0 {
		return nil, time.After(min(pause, clockCheckInterval))
	}
	for len(k.renewalQueue) > 0 && k.renewalQueue[0].early <= at {
		leases = append(leases, heap.Pop(&k.renewalQueue).(*scheduledRenewal).lease)
	}
	return leases, nil
}

func (k *renewer) start(leases []*Lease) {
	slices.SortFunc(leases, func(a, b *Lease) int { return cmp.Compare(a.id, b.id) })
	groups, shortest, at := map[renewalParams][]*Lease{}, map[renewalParams]time.Duration{}, now()
	for _, l := range leases {
		if t, lastRemaining, isHeld := l.beginRenewal(at); isHeld {
			groups[t] = append(groups[t], l)
			shortest[t] = min(cmp.Or(shortest[t], lastRemaining), lastRemaining)
		}
	}
	for t, group := range groups {
		for batch := range slices.Chunk(group, batchMax) {
			go k.renew(batch, t, shortest[t])
		}
	}
}

// renew sends one message. lastRemaining is the shortest time that one of the leases got with its last answer.
func (k *renewer) renew(leases []*Lease, t renewalParams, lastRemaining time.Duration) {
	c, ids := k.client, make([]int64, len(leases))
	for i, l := range leases {
		ids[i] = int64(l.id)
	}
	timeout := min(max(lastRemaining/2, t.ttl/3, 100*time.Millisecond), 5*time.Second)
	if t.adapts {
		// The TTL grows only if the slow answer is awaited.
		timeout = max(timeout, lastRemaining)
	}
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	delay := k.allowDelay(leases, serverDelay(min(t.ttl, lastRemaining)), cancel)
	answer, err := c.renew(ctx, t, ids, lastRemaining, timeout, delay)
	isCancelled := err != nil && ctx.Err() != nil
	if err != nil && !isCancelled {
		// A logger that blocks must not delay the next attempt.
		defer c.log.Warn("a renewal failed", "lease_count", len(leases), "error", err)
	}
	exceptions, refused, at := map[int64]*tenurepb.Lease{}, map[int64]bool{}, now()
	for _, exception := range answer.GetExceptions() {
		exceptions[exception.Id] = exception
	}
	for _, id := range answer.GetRefused() {
		refused[id] = true
	}
	for _, l := range leases {
		switch exception := exceptions[int64(l.id)]; {
		case isCancelled:
			k.plan(l, 0, 0)
		case err != nil:
			l.failed(err)
		case refused[int64(l.id)]:
			l.failed(errRenewalRefused)
		case exception == nil:
			l.renewed(t.ttl, answer.sent, at, t.ttl)
		case exception.State == tenurepb.State_STATE_UNSPECIFIED:
			l.lose(LeaseEnded, nil)
		case l.claim != nil && exception.State == tenurepb.State_PENDING && len(exception.Claims) == 0 && !exception.Hidden:
			l.lose(ClaimDeleted, nil)
		default:
			l.renewed(t.ttl, answer.sent, at, millis(exception.RemainingMs))
		}
	}
}

// allowDelay returns the delay, or 0 if one of the leases cannot wait. If one becomes urgent during the delay, cancel is called.
func (k *renewer) allowDelay(leases []*Lease, delay time.Duration, cancel func()) time.Duration {
	at := now()
	if slices.ContainsFunc(leases, func(l *Lease) bool { return l.isOverdue(at) }) {
		return 0
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if slices.ContainsFunc(leases, func(l *Lease) bool { return l.next.due == 0 || l.next.isUrgent }) {
		return 0
	}
	hurry := func() {
		if now() < at+delay {
			cancel()
		}
	}
	for _, l := range leases {
		l.next.hurry = hurry
	}
	return delay
}

var errRenewalRefused = fmt.Errorf("%w: the user may not renew the lease", ErrPermission)

type renewal struct {
	*tenurepb.KeepAliveResponse
	sent time.Duration
}

// renew returns the first answer of a member. The shorter lastRemaining is, the earlier the other members are asked.
func (c *Client) renew(ctx context.Context, t renewalParams, ids []int64, lastRemaining, timeout, delay time.Duration) (renewal, error) {
	request := &tenurepb.KeepAliveRequest{Ids: ids, Secret: t.secret, ExpectedTtlMs: uint64(t.ttl.Milliseconds())}
	if t.setsTTL {
		request.TtlMs = request.ExpectedTtlMs
	}
	hedgeDelay := max(min(lastRemaining/18, time.Second)+delay, renewalPauseMin)
	firstFailed := make(chan struct{})
	return hedged(ctx, c, hedgeDelay, timeout, func(ctx context.Context, m *member) (renewal, error) {
		answer, err := m.renew(ctx, request, delay)
		if err == nil && answer.Header.GetClusterId() != t.cluster {
			err = errOtherCluster
		}
		if err != nil && firstAttemptIn(ctx) != nil {
			close(firstFailed)
		} else if errors.Is(typed(err), ErrPermission) {
			// After a change of the password, a copy cannot log in. The open stream of the first attempt still works.
			select {
			case <-firstFailed:
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		return answer, err
	})
}

// serverDelay is how long the server may delay a renewal, to combine it with others.
func serverDelay(ttl time.Duration) time.Duration { return min(ttl/50, 200*time.Millisecond) }

// renewalStream has at most one request without an answer.
type renewalStream struct {
	tenurepb.Leases_KeepAliveClient
	close context.CancelFunc
}

// renew uses an idle stream, or a new one. The server may delay only the first attempt.
func (m *member) renew(ctx context.Context, request *tenurepb.KeepAliveRequest, delay time.Duration) (renewal, error) {
	if firstAttemptIn(ctx) == nil {
		delay = 0
	}
	request = proto.CloneOf(request)
	request.MaxDelayMs = new(uint32(delay.Milliseconds()))
	idle := m.idleStream()
	answer, err := m.renewOn(ctx, idle, request)
	if errors.Is(typed(err), ErrPermission) && ctx.Err() == nil {
		if stream := m.suspected.Swap(nil); stream != nil {
			return m.renewOn(ctx, stream, request)
		}
	} else if idle == nil && err == nil {
		m.replaceSuspected(nil)
	}
	return answer, err
}

// renewOn opens a stream if it gets none. A stream that works is idle afterwards.
func (m *member) renewOn(ctx context.Context, stream *renewalStream, request *tenurepb.KeepAliveRequest) (answer renewal, err error) {
	var streamCtx context.Context
	if stream == nil {
		stream = &renewalStream{}
		streamCtx, stream.close = context.WithCancel(m.client.ctx)
	}
	stop := context.AfterFunc(ctx, stream.close)
	defer func() {
		if len(answer.GetRefused()) > 0 {
			// The token of the stream may be the cause.
			m.client.login.expire()
		} else if stop() && err == nil {
			select {
			case m.idle <- stream:
				return
			default:
			}
		}
		stream.close()
	}()
	if streamCtx != nil {
		if stream.Leases_KeepAliveClient, err = tenurepb.NewLeasesClient(m.renewals).KeepAlive(streamCtx); err != nil {
			return renewal{}, err
		}
	}
	sent := now()
	// After io.EOF, Recv returns the reason.
	if err := stream.Send(request); err != nil && err != io.EOF {
		return renewal{}, err
	}
	response, err := stream.Recv()
	if isNew := streamCtx != nil; err != nil && ctx.Err() == nil && !(isNew && needsLogin(err)) {
		// The idle streams have the same connection and token. Each would cost an attempt and a pause. However, they outlast their token.
		m.closeIdleStreams()
	}
	return renewal{response, sent}, err
}

func (m *member) replaceSuspected(stream *renewalStream) {
	if old := m.suspected.Swap(stream); old != nil {
		old.close()
	}
}

func (m *member) closeIdleStreams() {
	for idle := m.idleStream(); idle != nil; idle = m.idleStream() {
		idle.close()
	}
}

func (m *member) idleStream() *renewalStream {
	select {
	case stream := <-m.idle:
		return stream
	default:
		return nil
	}
}

func millis(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
