// Adds the cookie to a response that a handler writes to the connection itself, as libraries for websockets do.

package tenurehttp

import (
	"bytes"
	"net"
	"net/http"
	"sync"
)

const statusLineStart = "HTTP/"

// hijacked inserts header fields after the status line. It leaves other protocols alone.
type hijacked struct {
	net.Conn

	mu sync.Mutex
	// fields is nil once there is nothing left to insert.
	fields []byte
	// start has the first bytes that were written, up to the length of statusLineStart.
	start string
}

func withCookie(conn net.Conn, cookie *http.Cookie) net.Conn {
	return &hijacked{Conn: conn, fields: []byte("Set-Cookie: " + cookie.String() + "\r\nCache-Control: no-store\r\n")}
}

func (h *hijacked) Write(data []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.start += string(data[:min(len(data), len(statusLineStart)-len(h.start))])
	end := bytes.IndexByte(data, '\n') + 1
	if h.fields == nil || end == 0 {
		return h.Conn.Write(data)
	}
	fields := h.fields
	h.fields = nil
	if h.start != statusLineStart {
		return h.Conn.Write(data)
	}
	count, err := h.Conn.Write(bytes.Join([][]byte{data[:end], data[end:]}, fields))
	// The caller counts only its own bytes.
	return max(min(count, end), count-len(fields)), err
}
