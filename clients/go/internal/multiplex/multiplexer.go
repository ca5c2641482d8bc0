// Decides when an endpoint gets a stream: while it is busy, and not soon after a failure. No call waits for a stream to open.

package multiplex

import (
	"sync"
	"time"

	"google.golang.org/grpc"
)

const (
	// An endpoint is busy if it has busyCallCount calls within busyInterval.
	busyCallCount, busyInterval = 5, time.Second
	// The pause after a failed stream doubles from pauseMin to pauseMax.
	pauseMin, pauseMax = 10 * time.Second, time.Hour
)

// Multiplexer has the successive streams to one endpoint. It needs no cleanup, because they end with their connection.
type Multiplexer struct {
	// Accepts says whether a connection may get a stream.
	Accepts func(*grpc.ClientConn) bool
	// RetiresOn says whether later calls on the same stream would get this error too.
	RetiresOn func(error) bool

	mu sync.Mutex
	// current is the latest stream until it ends, or nil.
	current   *stream
	isOpening bool
	// callCount counts the calls since countedSince that would gain from a new stream.
	callCount    int
	countedSince time.Time
	pause        time.Duration
	pausedUntil  time.Time
}

// CanWait says whether a call with [Allow.WaitFor] would use a stream now.
func (m *Multiplexer) CanWait() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current != nil && m.current.canWait()
}

// streamOn returns the stream for a call, or nil.
func (m *Multiplexer) streamOn(conn *grpc.ClientConn) *stream {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current == nil || m.current.conn != conn {
		return nil
	}
	return m.current
}

// noteOrdinaryCall counts a call that has succeeded. So an outage or an expired token starts no probes, and does not extend the pause.
func (m *Multiplexer) noteOrdinaryCall(conn *grpc.ClientConn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current == nil || m.current.conn != conn || m.current.hasRetired() {
		m.openIfBusy(conn)
	}
}

// openIfBusy needs the mutex.
func (m *Multiplexer) openIfBusy(conn *grpc.ClientConn) {
	now := time.Now()
	if m.isOpening || now.Before(m.pausedUntil) {
		return
	}
	if now.Sub(m.countedSince) > busyInterval {
		m.callCount = 0
		m.countedSince = now
	}
	if m.callCount++; m.callCount == busyCallCount && m.Accepts(conn) {
		m.callCount = 0
		m.isOpening = true
		go m.serve(conn)
	}
}

// serve runs one stream from its probe to its end.
func (m *Multiplexer) serve(conn *grpc.ClientConn) {
	s := openStream(conn, m.RetiresOn)
	if m.opened(s); s != nil {
		go s.write()
		go s.supervise()
		m.ended(s, s.read())
	}
}

func (m *Multiplexer) opened(s *stream) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.isOpening = false
	if s == nil {
		m.startPause()
		return
	}
	if m.current != nil {
		m.current.replace()
	}
	m.current = s
}

func (m *Multiplexer) ended(s *stream, isBroken bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current == s {
		m.current = nil
	}
	if isBroken {
		m.startPause()
	} else {
		m.pause = 0
	}
}

// startPause needs the mutex.
func (m *Multiplexer) startPause() {
	m.pause = min(max(2*m.pause, pauseMin), pauseMax)
	m.pausedUntil = time.Now().Add(m.pause)
}
