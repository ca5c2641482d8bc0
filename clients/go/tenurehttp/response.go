// Wraps the http.ResponseWriter, to add the session's cookie before the headers are sent.

package tenurehttp

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
)

// response keeps the abilities of the writer that it wraps.
type response struct {
	http.ResponseWriter

	mu       sync.Mutex
	hasBegun bool
	cookie   *http.Cookie
}

// setCookie returns false if it is too late. With nil, it only asks.
func (r *response) setCookie(cookie *http.Cookie) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if cookie != nil {
		r.cookie = cookie
	}
	return !r.hasBegun
}

// begin is called before the header is sent. It returns the cookie if this call has added it.
func (r *response) begin() *http.Cookie {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hasBegun {
		return nil
	}
	r.hasBegun = true
	// The handler may have replaced the field.
	varyByCookie(r.Header())
	if r.cookie != nil {
		http.SetCookie(r.ResponseWriter, r.cookie)
		// No cache may keep the token.
		r.Header().Set("Cache-Control", "no-store")
	}
	return r.cookie
}

// varyByCookie keeps shared caches from giving one visitor's page to another.
func varyByCookie(header http.Header) {
	if !slices.Contains(header.Values("Vary"), "Cookie") {
		header.Add("Vary", "Cookie")
	}
}

func (r *response) WriteHeader(status int) {
	// After an informational status, the header is sent again.
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		r.begin()
	}
	r.ResponseWriter.WriteHeader(status)
}

func (r *response) Write(body []byte) (int, error) {
	r.begin()
	return r.ResponseWriter.Write(body)
}

// ReadFrom lets the server use sendfile.
func (r *response) ReadFrom(body io.Reader) (int64, error) {
	r.begin()
	return io.Copy(r.ResponseWriter, body)
}

func (r *response) Flush() { _ = r.FlushError() }

func (r *response) FlushError() error {
	r.begin()
	return http.NewResponseController(r.ResponseWriter).Flush()
}

func (r *response) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	cookie := r.begin()
	conn, buffer, err := http.NewResponseController(r.ResponseWriter).Hijack()
	if err != nil || cookie == nil {
		return conn, buffer, err
	}
	conn = withCookie(conn, cookie)
	return conn, bufio.NewReadWriter(buffer.Reader, bufio.NewWriter(conn)), nil
}

// Unwrap is for http.ResponseController.
func (r *response) Unwrap() http.ResponseWriter { return r.ResponseWriter }
