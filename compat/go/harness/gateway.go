// Sends requests to the JSON gateway, and matches the responses against patterns.

package harness

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Gateway is a client of the JSON gateway. Its methods take the expected JSON as a pattern:
//
//   - "?" matches any value.
//   - "$name" matches any string, and stores it. Later requests can use it as $name.
//   - @3 is a response header with revision 3, @? has any revision, and @0 has none.
type Gateway struct {
	T        *testing.T
	Endpoint string
	Header   http.Header
	Client   *http.Client
	Stored   map[string]string
}

func NewGateway(t *testing.T, endpoint string) *Gateway {
	return &Gateway{t, endpoint, http.Header{}, &http.Client{Timeout: WaitTimeout}, map[string]string{}}
}

// With returns a client that also sends this header.
func (g Gateway) With(name, value string) *Gateway {
	g.Header = g.Header.Clone()
	g.Header.Set(name, g.fill(value))
	return &g
}

// Send returns the status and the body of the response.
func (g *Gateway) Send(method, path, body string) (int, string) {
	g.T.Helper()
	request, err := http.NewRequest(method, g.Endpoint+path, strings.NewReader(g.fill(body)))
	g.check(err)
	request.Header = g.Header
	response, err := g.Client.Do(request)
	g.check(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	g.check(err)
	return response.StatusCode, string(text)
}

// Post expects a response with this status and this JSON.
func (g *Gateway) Post(path, body string, status int, want string) {
	g.T.Helper()
	got, text := g.Send(http.MethodPost, path, body)
	if got != status {
		g.T.Errorf("%s %.200s: got status %d, want %d", path, body, got, status)
	}
	g.Match(fmt.Sprintf("%s %.200s", path, body), text, want)
}

// OK expects a successful response.
func (g *Gateway) OK(path, body, want string) {
	g.T.Helper()
	g.Post(path, body, http.StatusOK, want)
}

// Fails expects the error of a unary call.
func (g *Gateway) Fails(path, body string, status, code int, message string) {
	g.T.Helper()
	old := Pick(g.T, "gateway-old-error-fields", "", fmt.Sprintf(`"error":%q,`, message))
	g.Post(path, body, status, fmt.Sprintf(`{%s"code":%d,"message":%q}`, old, code, message))
}

// StreamError is the pattern for the error of a stream.
func (g *Gateway) StreamError(status, code int, message string) string {
	old := fmt.Sprintf(`"grpc_code":%d,"http_code":%d,"http_status":%q,`, code, status, http.StatusText(status))
	return fmt.Sprintf(`{"error":{%s"code":%d,"message":%q}}`, Pick(g.T, "gateway-old-error-fields", "", old), code, message)
}

// Stream is a response whose HTTP chunks are read one by one.
type Stream struct {
	g      *Gateway
	path   string
	reader *bufio.Reader
}

// Stream sends a request, and expects a successful response in chunks.
func (g *Gateway) Stream(path, body string) *Stream {
	g.T.Helper()
	request, err := http.NewRequest(http.MethodPost, g.Endpoint+path, strings.NewReader(g.fill(body)))
	g.check(err)
	request.Header = g.Header
	conn, err := net.Dial("tcp", request.Host)
	g.check(err)
	g.T.Cleanup(func() { conn.Close() })
	g.check(conn.SetDeadline(time.Now().Add(2 * WaitTimeout)))
	g.check(request.Write(conn))
	reader := bufio.NewReader(conn)
	response, err := http.ReadResponse(reader, request)
	g.check(err)
	if response.StatusCode != http.StatusOK || fmt.Sprint(response.TransferEncoding) != "[chunked]" {
		g.T.Fatalf("%s: status %d, encoding %v", path, response.StatusCode, response.TransferEncoding)
	}
	return &Stream{g, path, reader}
}

// Chunk returns the next chunk, or "" at the end. It must be exactly one line of JSON.
func (s *Stream) Chunk() string {
	s.g.T.Helper()
	line, err := s.reader.ReadString('\n')
	s.g.check(err)
	size, err := strconv.ParseUint(strings.TrimSpace(line), 16, 31)
	s.g.check(err)
	chunk := make([]byte, size+2)
	_, err = io.ReadFull(s.reader, chunk)
	s.g.check(err)
	text := string(chunk[:size])
	if Kind() == "etcd" {
		// After a large message, etcd sends the newline in a chunk of its own.
		if text == "\n" {
			return s.Chunk()
		}
	} else if text != "" && strings.Index(text, "\n") != len(text)-1 {
		s.g.T.Errorf("%s: the chunk is not one line: %.200q", s.path, text)
	}
	return text
}

// Next expects a message.
func (s *Stream) Next(want string) {
	s.g.T.Helper()
	s.g.Match(s.path, s.Chunk(), `{"result":`+want+`}`)
}

// End expects the end of the response.
func (s *Stream) End() {
	s.g.T.Helper()
	if chunk := s.Chunk(); chunk != "" {
		s.g.T.Errorf("%s: got %.200s, want the end", s.path, chunk)
	}
}

var header = regexp.MustCompile(`@(\d+|\?)`)

// Match compares JSON with a pattern.
func (g *Gateway) Match(what, text, pattern string) {
	g.T.Helper()
	full := header.ReplaceAllString(pattern, `"header":{"cluster_id":"?","member_id":"?","revision":"$1","raft_term":"?"}`)
	var got, want any
	g.check(json.Unmarshal([]byte(strings.ReplaceAll(full, `"revision":"0",`, "")), &want))
	if json.Unmarshal([]byte(text), &got) != nil || !g.matches(got, want) {
		g.T.Errorf("%s:\n got %.1000s\nwant %.1000s", what, text, pattern)
	}
}

func (g *Gateway) matches(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, is := got.(map[string]any)
		for name, value := range want {
			is = is && g.matches(object[name], value)
		}
		return is && len(object) == len(want)
	case []any:
		list, is := got.([]any)
		is = is && len(list) == len(want)
		for index, value := range want {
			is = is && g.matches(list[index], value)
		}
		return is
	case string:
		if text, is := got.(string); is && strings.HasPrefix(want, "$") {
			g.Stored[want] = text
			return true
		}
		return got == want || want == "?" && got != nil
	default:
		return got == want
	}
}

func (g *Gateway) fill(text string) string {
	for name, value := range g.Stored {
		text = strings.ReplaceAll(text, name, value)
	}
	return text
}

func (g *Gateway) check(err error) {
	g.T.Helper()
	if err != nil {
		g.T.Fatal(err)
	}
}
