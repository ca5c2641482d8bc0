// Hedges a slow request: decides when a copy is sent, and to which member. The earlier attempts stay open, and the first response wins.

package tenure

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"
)

// repeatAfter is when an endpoint gets a second attempt. It may be a proxy that has passed the first one to a silent member.
const repeatAfter = time.Second

// hedgedCall belongs to a request whose hedge delay is over.
type hedgedCall struct {
	callTimeouts
	transfer *transfer
	first    *member
	// answers is the count of the first member when it was last compared.
	answers uint64
	// askOthers starts the attempts at all other members. repeat makes one more attempt.
	askOthers func()
	repeat    func(*member)

	began time.Time
}

// run returns when the request has ended, or must time out.
func (h *hedgedCall) run(ctx context.Context) {
	c := h.first.client
	h.began = time.Now().Add(-h.hedgeDelay)
	for h.isSlow() || h.elapsed() < h.sendTime() || h.isQueued() {
		if !h.wait(ctx, h.hedgeDelay) {
			return
		}
	}
	h.askOthers()
	h.first.suspect()
	delay := min(repeatAfter, h.timeout/4)
	due := max(delay+h.sendTime(), h.hedgeDelay+delay/2)
	for round := 0; h.wait(ctx, min(hedgeDelay, due-h.elapsed())); {
		if h.isSlow() {
			due = h.elapsed() + delay
			continue
		}
		members, _ := c.connect()
		for _, m := range members {
			m.suspect()
		}
		if h.elapsed() < due || h.isBulk && round > 0 {
			continue
		}
		// The pauses grow, and only one member is asked each time, so that a slow cluster is not flooded.
		due = h.elapsed() + max(delay/2, h.elapsed()/3) + h.sendTime()
		members = slices.DeleteFunc(members, func(m *member) bool { return m.state() == connectivity.TransientFailure })
		// A burst is not repeated while the member answers nothing.
		if len(members) > 0 && (len(c.calls) < callsMax || h.answersOthers()) {
			slices.SortFunc(members, func(a, b *member) int { return cmp.Compare(a.endpoint, b.endpoint) })
			go h.sendCopies(ctx, members[round%len(members)], h.elapsed() >= 2*delay)
			round++
		}
	}
}

// sendCopies sends a pair if the request is overdue, unless that is costly. A proxy with round robin passes a pair to different members.
// Single copies can fall in step with other calls, such as the probes of suspect, and all reach the silent member.
func (h *hedgedCall) sendCopies(ctx context.Context, m *member, isOverdue bool) {
	if isOverdue && h.sendTime() == 0 && !h.isInBurst() {
		// The probes that have just started must not come between the two.
		if !sleep(ctx, retryPause) {
			return
		}
		go h.repeat(m)
	}
	h.repeat(m)
}

func (h *hedgedCall) isInBurst() bool { return len(h.first.client.calls) >= callsMax/2 }

func (h *hedgedCall) elapsed() time.Duration { return time.Since(h.began) }

// sendTime leaves half of the timeout for other members.
func (h *hedgedCall) sendTime() time.Duration { return min(h.transfer.sendTime(), h.timeout/2) }

// isSlow says whether the response has begun, and has not stopped as far as the client can see.
func (h *hedgedCall) isSlow() bool {
	call := h.transfer.responding.Load()
	if call == nil {
		return false
	} else if !call.traffic.showsBytes.Load() {
		return h.elapsed() < h.timeout/2
	}
	return h.elapsed() < min(repeatAfter, h.timeout/2) || call.traffic.isReceiving()
}

// isQueued says whether the request probably waits behind others. Only a burst explains a long wait.
func (h *hedgedCall) isQueued() bool {
	return h.elapsed() < h.hedgeDelayMax && (h.isInBurst() || h.elapsed()+h.hedgeDelay < repeatAfter) && h.answersOthers()
}

func (h *hedgedCall) answersOthers() bool {
	before := h.answers
	h.answers = h.first.answers.Load()
	return h.answers != before
}

// wait returns false after the timeout, unless the response is arriving. A retry would fetch it again, and time out again.
func (h *hedgedCall) wait(ctx context.Context, pause time.Duration) bool {
	if left := h.timeout - h.elapsed(); !h.transfer.isArriving() {
		pause = min(pause, left)
	}
	return sleep(ctx, pause) && (h.elapsed() < h.timeout || h.transfer.isArriving())
}
