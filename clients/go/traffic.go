// Observes the traffic of a connection, to tell a slow link from a silent one.

package tenure

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/stats"
)

const (
	// bytesPerSecondMin is the rate at which a large request is expected to reach its member.
	bytesPerSecondMin = 64 << 10
	// A message is slow if partBytesMin bytes have arrived, and it is still incomplete after slowAfter. Pings and headers are smaller.
	partBytesMin, slowAfter = 2 << 10, 100 * time.Millisecond
	// gapMax is the longest pause in a message that counts as still arriving.
	gapMax = 1500 * time.Millisecond
)

// traffic is the stats.Handler of one connection.
type traffic struct {
	// callCount counts the open calls and streams. transferCount counts the calls with a large request, or with half a response.
	callCount, transferCount atomic.Int32
	// streamCount counts only the streams, such as watches.
	streamCount atomic.Int32
	// showsBytes stays false if the connection has another dialer, such as the program's own.
	showsBytes atomic.Bool

	mu sync.Mutex
	// heardAt is when the last header or message arrived.
	heardAt time.Duration
	// partBytes counts the bytes since the last complete message. They reached partBytesMin at partSince, and last grew at partAt.
	partBytes         int
	partSince, partAt time.Duration
	// slowAt is the last time at which a slow message is known to have grown. Small messages can arrive between its parts.
	slowAt time.Duration
}

// isReceiving says whether a slow message is arriving. Other bytes do not count: behind a proxy, a single stream can be silent.
func (t *traffic) isReceiving() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.noteSlowPart()
	return t.slowAt != 0 && now()-t.slowAt < gapMax
}

// noteSlowPart needs the mutex.
func (t *traffic) noteSlowPart() {
	if t.partBytes >= partBytesMin && now()-t.partSince >= slowAfter {
		t.slowAt = t.partAt
	}
}

// silence returns the time since the last header or message.
func (t *traffic) silence() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return now() - t.heardAt
}

func (t *traffic) hear(isComplete bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.heardAt = now(); isComplete {
		t.noteSlowPart()
		t.partBytes = 0
	}
}

type countedSocket struct {
	net.Conn
	traffic *traffic
}

func (s countedSocket) Read(buffer []byte) (int, error) {
	n, err := s.Conn.Read(buffer)
	t := s.traffic
	t.showsBytes.Store(true)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.partBytes += n; t.partBytes >= partBytesMin {
		if t.partAt = now(); t.partBytes-n < partBytesMin {
			t.partSince = t.partAt
		}
	}
	return n, err
}

// transfer is what the attempts of one request have sent and received. Their contexts have it under transferKey.
type transfer struct {
	requestBytes atomic.Int64
	// responding is the call whose response has begun, if there is one.
	responding atomic.Pointer[observedCall]
}

type transferKey struct{}

// sendTime is how long the request may take to reach a member.
func (t *transfer) sendTime() time.Duration {
	return time.Duration(t.requestBytes.Load()/bytesPerSecondMin) * time.Second
}

// isArriving says whether the response has begun, and is known to grow.
func (t *transfer) isArriving() bool {
	call := t.responding.Load()
	return call != nil && call.traffic.isReceiving()
}

// observedCall is one call or stream of gRPC. Its context has it under observedCallKey.
type observedCall struct {
	traffic  *traffic
	transfer *transfer

	// A header can arrive while the caller cancels.
	mu                             sync.Mutex
	isStream, isTransfer, hasEnded bool
}

type observedCallKey struct{}

func (t *traffic) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context {
	shared, has := ctx.Value(transferKey{}).(*transfer)
	if !has {
		shared = new(transfer)
	}
	return context.WithValue(ctx, observedCallKey{}, &observedCall{traffic: t, transfer: shared})
}

func (t *traffic) HandleRPC(ctx context.Context, event stats.RPCStats) {
	call, has := ctx.Value(observedCallKey{}).(*observedCall)
	if !has {
		return
	}
	call.mu.Lock()
	defer call.mu.Unlock()
	switch event := event.(type) {
	case *stats.Begin:
		call.isStream = event.IsServerStream
		t.callCount.Add(1)
		if call.isStream {
			t.streamCount.Add(1)
		}
	case *stats.OutPayload:
		if event.WireLength >= bytesPerSecondMin && call.beginTransfer() {
			call.transfer.requestBytes.Store(int64(event.WireLength))
		}
	case *stats.InHeader:
		if t.hear(false); call.beginTransfer() {
			call.transfer.responding.Store(call)
		}
	case *stats.InPayload, *stats.InTrailer:
		t.hear(true)
	case *stats.End:
		if call.hasEnded = true; call.isTransfer {
			t.transferCount.Add(-1)
		}
		t.callCount.Add(-1)
		if call.isStream {
			t.streamCount.Add(-1)
		}
		call.transfer.responding.CompareAndSwap(call, nil)
	}
}

// beginTransfer needs the mutex.
func (c *observedCall) beginTransfer() (isOpenCall bool) {
	isOpenCall = !c.isStream && !c.hasEnded
	if isOpenCall && !c.isTransfer {
		c.isTransfer = true
		c.traffic.transferCount.Add(1)
	}
	return isOpenCall
}

func (*traffic) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*traffic) HandleConn(context.Context, stats.ConnStats)                       {}

// responseParts reports a multiplexed response that comes in parts as if it were one message. gRPC sees only small, complete ones.
type responseParts struct {
	traffic *traffic

	// An interceptor of the program may run the call in other goroutines.
	mu  sync.Mutex
	ctx context.Context
	// firstAt is when the first part arrived, or 0.
	firstAt  time.Duration
	hasEnded bool
}

func (r *responseParts) note() {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch t := r.traffic; {
	case r.hasEnded:
	case r.firstAt == 0:
		r.firstAt = now()
		r.ctx = t.TagRPC(r.ctx, nil)
		t.HandleRPC(r.ctx, &stats.Begin{})
		t.HandleRPC(r.ctx, &stats.InHeader{})
	case now()-r.firstAt >= slowAfter:
		t.mu.Lock()
		defer t.mu.Unlock()
		t.slowAt = now()
	}
}

func (r *responseParts) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hasEnded = true; r.firstAt != 0 {
		r.traffic.HandleRPC(r.ctx, &stats.End{})
	}
}
