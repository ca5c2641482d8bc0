// One stream of Calls.Multiplex. It sends calls, gives them their results, and retires when it is idle or stalled.

package multiplex

import (
	"bytes"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	// messageBytesMax is the server's limit. Calls may take batchBytesMax, and the rest is enough to cancel callCountMax calls.
	messageBytesMax, batchBytesMax, callCountMax = 16 << 10, 12 << 10, 1024
	// callOverheadBytes covers the ID, the framing and the cancellation of a call.
	callOverheadBytes = 32

	idleMax = 2 * time.Second
	// stallMax is how long a call may get no data. Other calls may then reach a better member without this stream.
	stallMax = time.Second
	// checkInterval is the precision of these times.
	checkInterval = 250 * time.Millisecond
	probeTimeout  = 3 * time.Second
)

// declined is the result of a call that the server has certainly not started.
var declined = &tenurepb.CallResult{Declined: true}

type stream struct {
	conn      *grpc.ClientConn
	retiresOn func(error) bool
	transport tenurepb.Calls_MultiplexClient
	ctx       context.Context
	abort     context.CancelFunc
	header    metadata.MD
	peer      *peer.Peer
	capacity  int
	// wake tells the writer that there is something to send.
	wake chan struct{}
	// sendMu is locked from taking a message until it is sent, so that the IDs stay in order.
	sendMu sync.Mutex

	mu sync.Mutex
	// A retired stream only finishes the calls that it has sent.
	isRetired bool
	// pending has the calls without a result, even if their callers have left. The capacity limits it, and so unsent and cancelled.
	pending   map[uint64]*pendingCall
	unsent    []*pendingCall
	cancelled []uint64
	lastID    uint64
	// waiterCount counts the pending calls with WaitFor.
	waiterCount int
	// usedAt is when the last call was added.
	usedAt time.Time
	// missedSince is the dueAt of a call that was cancelled or timed out. It is zero if the member has served a call since.
	missedSince time.Time
}

// pendingCall is guarded by the mutex of its stream.
type pendingCall struct {
	*call
	// updated has a value after a part or the result has arrived.
	updated chan struct{}
	parts   [][]byte
	result  *tenurepb.CallResult
	// dueAt is the time from which the next data is expected.
	dueAt       time.Time
	isAbandoned bool
}

// openStream returns nil unless the endpoint says in time that it is ready.
func openStream(conn *grpc.ClientConn, retiresOn func(error) bool) *stream {
	s := &stream{conn: conn, retiresOn: retiresOn, wake: make(chan struct{}, 1), pending: map[uint64]*pendingCall{}}
	s.ctx, s.abort = context.WithCancel(context.WithValue(context.Background(), streamKey{}, true))
	timeout := time.AfterFunc(probeTimeout, s.abort)
	if isReady := s.probe(); !timeout.Stop() || !isReady {
		s.abort()
		return nil
	}
	s.usedAt = time.Now()
	return s
}

type streamKey struct{}

// IsStream says whether a context belongs to a stream of this package.
func IsStream(ctx context.Context) bool { return ctx.Value(streamKey{}) != nil }

func (s *stream) probe() (isReady bool) {
	// The limits of the program apply to each call instead.
	limits := []grpc.CallOption{grpc.MaxCallSendMsgSize(messageBytesMax), grpc.MaxCallRecvMsgSize(math.MaxInt32)}
	transport, err := tenurepb.NewCallsClient(s.conn).Multiplex(s.ctx, limits...)
	if err != nil || transport.Send(&tenurepb.MultiplexRequest{}) != nil {
		return false
	}
	first, err := transport.Recv()
	if err != nil || first.Closing != nil {
		return false
	}
	// An interceptor or a service config of the program has set this deadline. It would cut off the calls on the stream.
	if _, hasDeadline := transport.Context().Deadline(); hasDeadline {
		return false
	}
	s.transport = transport
	s.capacity = int(min(first.GetReady().GetMaxCalls(), callCountMax))
	s.header, err = transport.Header()
	// Without the peer, callers would conclude that their writes were never sent.
	s.peer, _ = peer.FromContext(transport.Context())
	return err == nil && s.capacity > 0 && s.peer != nil
}

// run returns the result of a call, with its whole response.
func (s *stream) run(ctx context.Context, c *call) *tenurepb.CallResult {
	var err error
	// newCall has computed the size.
	if c.wire.Request, err = (proto.MarshalOptions{UseCachedSize: true}).Marshal(c.request); err != nil {
		return declined
	}
	p, isAlone := s.add(c)
	if p == nil {
		return declined
	}
	// The server has read all earlier calls, so flow control cannot block the caller.
	if isAlone && s.sendMu.TryLock() {
		s.sendNext()
		s.sendMu.Unlock()
	} else {
		signal(s.wake)
	}
	return s.await(ctx, p)
}

// add returns nil if the stream does not take the call.
func (s *stream) add(c *call) (p *pendingCall, isAlone bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	// After a pause of the process, callers can run before supervise does.
	if s.hasExpired(now) {
		s.retire()
	}
	if !s.hasRoom(c.WaitFor != nil) {
		return nil, false
	}
	s.lastID++
	s.usedAt = now
	c.wire.Id = s.lastID
	p = &pendingCall{call: c, updated: make(chan struct{}, 1), dueAt: s.usedAt}
	if c.WaitFor != nil {
		s.waiterCount++
		p.dueAt = p.dueAt.Add(time.Duration(c.WaitFor.TimeoutMs) * time.Millisecond)
	}
	s.pending[s.lastID] = p
	s.unsent = append(s.unsent, p)
	return p, len(s.pending) == 1
}

// hasRoom needs the mutex.
func (s *stream) hasRoom(isWaiter bool) bool {
	return !s.isRetired && len(s.pending) < s.capacity && (!isWaiter || s.waiterCount < s.capacity/2)
}

func (s *stream) canWait() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasRoom(true)
}

func (s *stream) hasRetired() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isRetired
}

func (s *stream) await(ctx context.Context, p *pendingCall) *tenurepb.CallResult {
	for {
		select {
		case <-ctx.Done():
			return s.abandon(p, status.FromContextError(ctx.Err()))
		case <-p.updated:
		}
		s.mu.Lock()
		result := p.result
		s.mu.Unlock()
		if result == nil {
			p.OnPart()
			continue
		}
		if len(p.parts) > 0 && !result.Declined {
			result.Response = bytes.Join(append(p.parts, result.Response), nil)
		}
		return result
	}
}

// abandon declines a call that was never sent. gRPC then refuses it in the usual way, because its context has ended.
func (s *stream) abandon(p *pendingCall, reason *status.Status) *tenurepb.CallResult {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index := slices.Index(s.unsent, p); index >= 0 {
		s.unsent = slices.Delete(s.unsent, index, index+1)
		s.complete(p, declined)
	} else if p.result == nil {
		p.isAbandoned = true
		p.parts = nil
		s.cancelled = append(s.cancelled, p.wire.Id)
		signal(s.wake)
	}
	if p.result.GetDeclined() {
		return declined
	}
	return &tenurepb.CallResult{Code: uint32(reason.Code()), Message: reason.Message()}
}

// complete needs the mutex.
func (s *stream) complete(p *pendingCall, result *tenurepb.CallResult) {
	delete(s.pending, p.wire.Id)
	if p.WaitFor != nil {
		s.waiterCount--
	}
	p.result = result
	signal(p.updated)
}

// write sends what callers do not send themselves, and half-closes the stream when it is retired.
func (s *stream) write() {
	for !s.hasRetired() {
		<-s.wake
		s.sendMu.Lock()
		for s.sendNext() {
		}
		s.sendMu.Unlock()
	}
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	_ = s.transport.CloseSend()
}

// sendNext needs sendMu. It returns false if there was nothing to send.
func (s *stream) sendNext() bool {
	message := s.takeMessage()
	if message != nil {
		// The reader gets the error too.
		_ = s.transport.Send(message)
	}
	return message != nil
}

func (s *stream) takeMessage() *tenurepb.MultiplexRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A message after the half-close would break the stream.
	if len(s.unsent)+len(s.cancelled) == 0 || s.isRetired {
		return nil
	}
	message, byteCount := &tenurepb.MultiplexRequest{Cancel: s.cancelled}, 0
	for _, p := range s.unsent {
		if byteCount += p.byteCount; byteCount > batchBytesMax {
			break
		}
		message.Calls = append(message.Calls, &p.wire)
	}
	s.unsent = slices.Delete(s.unsent, 0, len(message.Calls))
	s.cancelled = nil
	return message
}

// read returns when the stream has ended.
func (s *stream) read() (isBroken bool) {
	defer s.abort()
	for {
		message, err := s.transport.Recv()
		if err != nil {
			return s.end(err)
		}
		s.receive(message)
	}
}

func (s *stream) receive(message *tenurepb.MultiplexResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, result := range message.Results {
		switch p := s.pending[result.Id]; {
		case p == nil:
		case !result.More:
			s.complete(p, result)
			s.judge(p)
		case !p.isAbandoned:
			p.parts = append(p.parts, result.Response)
			p.dueAt = time.Now()
			signal(p.updated)
		}
	}
	if message.Closing != nil {
		s.retire()
		for id, p := range s.pending {
			if id > message.Closing.LastId {
				s.complete(p, declined)
			}
		}
	}
}

// judge notes what the result of a call says about later ones. It needs the mutex.
func (s *stream) judge(p *pendingCall) {
	switch code := codes.Code(p.result.Code); {
	case code == codes.Canceled, code == codes.DeadlineExceeded:
		// A member whose disk hangs still sends these.
		if s.missedSince.IsZero() && p.WaitFor == nil {
			s.missedSince = p.dueAt
		}
	case code == codes.Unavailable, code != codes.OK && s.retiresOn(status.Error(code, p.result.Message)):
		s.retire()
	case !p.result.Declined:
		s.missedSince = time.Time{}
	}
}

// end fails the calls as a broken connection does. The status of the stream says nothing about their outcomes.
func (s *stream) end(err error) (isBroken bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isBroken = !s.isRetired || s.hasCallers()
	s.retire()
	for _, p := range s.pending {
		p.parts = nil
		s.complete(p, &tenurepb.CallResult{Code: uint32(codes.Unavailable), Message: "the stream of the call has ended: " + err.Error()})
	}
	return isBroken
}

// supervise applies the time limits. The writer cannot do so, because flow control can block it.
func (s *stream) supervise() {
	for ticks := time.Tick(checkInterval); ; {
		select {
		case <-s.ctx.Done():
			return
		case <-ticks:
			s.checkTimes()
		}
	}
}

func (s *stream) checkTimes() {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.isRetired:
		// The server normally ends the stream first. This also cancels the calls that were abandoned after the half-close.
		if !s.hasCallers() && (len(s.pending) > 0 || time.Since(s.usedAt) >= idleMax+stallMax) {
			s.abort()
		}
	case s.hasExpired(time.Now()), s.isStalled():
		s.retire()
	}
}

// hasExpired needs the mutex.
func (s *stream) hasExpired(now time.Time) bool {
	return now.Sub(s.usedAt) >= idleMax
}

// isStalled needs the mutex.
func (s *stream) isStalled() bool {
	for _, p := range s.pending {
		if time.Since(p.dueAt) >= stallMax {
			return true
		}
	}
	return !s.missedSince.IsZero() && time.Since(s.missedSince) >= stallMax
}

// hasCallers needs the mutex.
func (s *stream) hasCallers() bool {
	for _, p := range s.pending {
		if !p.isAbandoned {
			return true
		}
	}
	return false
}

// replace retires a stream that has a successor on another connection.
func (s *stream) replace() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retire()
}

// retire needs the mutex.
func (s *stream) retire() {
	s.isRetired = true
	for _, p := range s.unsent {
		s.complete(p, declined)
	}
	s.unsent = nil
	signal(s.wake)
}

func signal(channel chan<- struct{}) {
	select {
	case channel <- struct{}{}:
	default:
	}
}
