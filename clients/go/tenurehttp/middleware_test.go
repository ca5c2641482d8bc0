// Tests of the middleware for web sessions.

package tenurehttp_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"mime/multipart"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurehttp"
	"github.com/tenure/tenure/clients/go/tenuretest"
)

// browser keeps the cookie between requests.
type browser struct {
	*testing.T
	server   *tenuretest.Server
	client   *tenure.Client
	sessions func(http.Handler) http.Handler
	cookie   *http.Cookie
}

func newBrowser(t *testing.T) *browser {
	t.Parallel()
	b := &browser{T: t, server: tenuretest.Start(t)}
	b.client = b.server.Client(t)
	store, err := b.client.NewWebSessionsIn("shop")
	b.is(err, nil)
	b.sessions, err = tenurehttp.Sessions(store, tenurehttp.Options{Logger: slog.New(slog.DiscardHandler)})
	b.is(err, nil)
	return b
}

func (b *browser) visit(handle func(http.ResponseWriter, *tenurehttp.Session)) *http.Response {
	request, recorder := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
	if b.cookie != nil {
		request.AddCookie(b.cookie)
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(w, tenurehttp.From(r)) })
	b.sessions(handler).ServeHTTP(recorder, request)
	for _, cookie := range recorder.Result().Cookies() {
		b.cookie = cookie
	}
	return recorder.Result()
}

// change makes a request whose change must succeed.
func (b *browser) change(change func(*tenurehttp.Session) error) *http.Response {
	return b.visit(func(_ http.ResponseWriter, s *tenurehttp.Session) { b.is(change(s), nil) })
}

func (b *browser) sees(want string) {
	b.Helper()
	var got string
	b.visit(func(_ http.ResponseWriter, s *tenurehttp.Session) {
		var cart string
		_, err := s.Get("cart", &cart)
		b.is(err, nil)
		got = s.User() + "/" + cart
	})
	b.equal(got, want)
}

func (b *browser) sessionCount() int64 {
	found, err := b.client.Get(b.Context(), "/web-sessions/shop/sessions/", clientv3.WithPrefix())
	b.is(err, nil)
	return found.Count
}

func (b *browser) is(err, want error) {
	b.Helper()
	if !errors.Is(err, want) {
		b.Errorf("got %v, want: %v", err, want)
	}
}

func (b *browser) equal(got, want any) {
	b.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		b.Errorf("got %v, want %v", got, want)
	}
}

func TestOnlyVisitorsWhoStoreSomethingGetASession(t *testing.T) {
	b, ctx := newBrowser(t), t.Context()
	b.sees("/")
	b.change(func(s *tenurehttp.Session) error { return errors.Join(s.Delete(ctx, "cart"), s.SignOut(ctx)) })
	b.equal(b.cookie == nil && b.sessionCount() == 0, true)

	// A token that the visitor has chosen is never used.
	const planted = "AAAAAAAAAAAAAAAAAAAAAA"
	for _, value := range []string{"nonsense", planted} {
		b.cookie = &http.Cookie{Name: "session", Value: value}
		b.sees("/")
	}
	header := b.change(func(s *tenurehttp.Session) error { return s.Set(ctx, "cart", "tea") }).Header
	b.equal(b.cookie.Value != planted, true)
	b.equal(header["Set-Cookie"], "[session="+b.cookie.Value+"; Path=/; HttpOnly; Secure; SameSite=Lax]")
	b.equal(header.Get("Cache-Control")+" "+header.Get("Vary"), "no-store Cookie")
	b.sees("/tea")
	b.equal(strings.Contains(b.server.Run(t, "session", "--namespace=shop", "get", "--", b.cookie.Value), `{"cart":"tea"}`), true)
}

func TestSigningInReplacesTheToken(t *testing.T) {
	b, ctx := newBrowser(t), t.Context()
	b.change(func(s *tenurehttp.Session) error { return s.Set(ctx, "cart", "tea") })
	old := *b
	b.change(func(s *tenurehttp.Session) error { return s.SignIn(ctx, "ann") })
	b.sees("ann/tea")
	old.sees("/")
	b.change(func(s *tenurehttp.Session) error { return s.SignIn(ctx, "bob") })
	b.sees("bob/")
	b.visit(func(_ http.ResponseWriter, s *tenurehttp.Session) {
		b.is(s.SignIn(ctx, ""), tenure.ErrInvalid)
		b.is(s.Change(ctx, func(content *tenure.WebContent) error { content.User = "root"; return nil }), tenure.ErrInvalid)
		b.is(s.SignOut(ctx), nil)
	})
	b.equal(b.cookie.MaxAge < 0 && b.sessionCount() == 0, true)
}

func TestConcurrentRequestsKeepChangesButNoEndedSession(t *testing.T) {
	b, ctx := newBrowser(t), t.Context()
	b.change(func(s *tenurehttp.Session) error { return s.SignIn(ctx, "ann") })
	b.change(func(slow *tenurehttp.Session) error {
		b.change(func(s *tenurehttp.Session) error { return s.Set(ctx, "cart", "tea") })
		return slow.Set(ctx, "theme", "dark")
	})
	b.sees("ann/tea")
	b.visit(func(_ http.ResponseWriter, slow *tenurehttp.Session) {
		b.server.Run(t, "session", "--namespace=shop", "end", "--user", "ann")
		b.is(slow.Set(ctx, "theme", "light"), tenure.ErrNoWebSession)
	})
	b.equal(b.sessionCount(), 0)
}

func TestRequestsRestartTheIdleTimeout(t *testing.T) {
	b := newBrowser(t)
	token := b.server.Run(t, "session", "--namespace=shop", "create", "ann", "--idle", "1h")
	b.cookie = &http.Cookie{Name: "session", Value: strings.TrimSpace(token)}
	end := func() time.Time {
		leases, err := b.client.List(t.Context(), nil)
		b.is(err, nil)
		return time.Now().Add(time.Duration(leases[0].RemainingMs) * time.Millisecond)
	}
	for time.Until(end()) > time.Hour-300*time.Millisecond {
		time.Sleep(10 * time.Millisecond)
	}
	visited := time.Now()
	b.sees("ann/")
	b.equal(end().After(visited.Add(time.Hour-100*time.Millisecond)), true)
}

func TestAVisitorWithADamagedSessionCanSignInAgain(t *testing.T) {
	b := newBrowser(t)
	signIn := func(s *tenurehttp.Session) error { return s.SignIn(t.Context(), "ann") }
	b.change(signIn)
	found, err := b.client.Get(t.Context(), "/web-sessions/shop/sessions/", clientv3.WithPrefix())
	b.is(err, nil)
	b.server.Run(t, "put", string(found.Kvs[0].Key), "{")
	b.change(signIn)
	b.equal(b.sessionCount(), int64(2))
}

func TestAnOutageIsNoLogout(t *testing.T) {
	b := newBrowser(t)
	b.change(func(s *tenurehttp.Session) error { return s.SignIn(t.Context(), "ann") })
	store, _ := b.server.Client(t, tenure.WithRequestTimeout(100*time.Millisecond)).NewWebSessionsIn("shop")
	b.sessions, _ = tenurehttp.Sessions(store, tenurehttp.Options{Logger: slog.New(slog.DiscardHandler)})
	b.server.Stop()
	response := b.visit(func(http.ResponseWriter, *tenurehttp.Session) { t.Error("the handler has run") })
	b.equal(response.StatusCode == http.StatusServiceUnavailable && len(response.Cookies()) == 0, true)
	b.cookie = nil
	b.sees("/")
}

func TestHandlersCanFlushHijackAndSetDeadlines(t *testing.T) {
	b, ctx := newBrowser(t), t.Context()
	flushed := make(chan struct{})
	site := httptest.NewServer(b.sessions(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hijack" {
			conn, _, err := w.(http.Hijacker).Hijack()
			b.is(err, nil)
			io.WriteString(conn, "HTTP/1.1 418 Teapot\r\nConnection: close\r\n\r\n")
			conn.Close()
			return
		}
		b.is(http.NewResponseController(w).SetWriteDeadline(time.Now().Add(time.Hour)), nil)
		w.WriteHeader(http.StatusEarlyHints)
		b.is(tenurehttp.From(r).Set(ctx, "cart", "tea"), nil)
		w.(http.Flusher).Flush()
		<-flushed
		b.is(tenurehttp.From(r).SignIn(ctx, "ann"), tenurehttp.ErrResponseBegun)
		b.is(tenurehttp.From(r).Set(ctx, "cart", "coffee"), nil)
	})))
	defer site.Close()
	response, err := site.Client().Get(site.URL)
	close(flushed)
	b.is(err, nil)
	io.Copy(io.Discard, response.Body)
	b.cookie = response.Cookies()[0]
	b.sees("/coffee")
	response, err = site.Client().Get(site.URL + "/hijack")
	b.is(err, nil)
	b.equal(response.StatusCode, http.StatusTeapot)
}

func TestBadOptionsAreRefused(t *testing.T) {
	for _, bad := range []tenurehttp.Options{
		{Idle: 30}, {Lifetime: -time.Hour}, {CookieName: "a b"}, {Domain: "a b"}, {SameSite: http.SameSiteNoneMode, Insecure: true},
		{CookieName: "__Host-s", Path: "/shop"}, {CookieName: "__Secure-s", Insecure: true},
	} {
		if _, err := tenurehttp.Sessions(&tenure.WebSessions{}, bad); !errors.Is(err, tenure.ErrInvalid) {
			t.Errorf("%+v: got %v", bad, err)
		}
	}
}

func TestVaryOutlastsTheHandlersOwn(t *testing.T) {
	b := newBrowser(t)
	b.equal(b.visit(func(http.ResponseWriter, *tenurehttp.Session) {}).Header["Vary"], "[Cookie]")
	b.equal(b.visit(func(w http.ResponseWriter, _ *tenurehttp.Session) { w.Header().Set("Vary", "Accept") }).Header["Vary"], "[Accept Cookie]")
}

func TestTheFirstCookieWithASessionCounts(t *testing.T) {
	b := newBrowser(t)
	b.change(func(s *tenurehttp.Session) error { return s.SignIn(t.Context(), "ann") })
	request := httptest.NewRequest("GET", "/", nil)
	request.Header.Set("Cookie", "session=foreign; session=AAAAAAAAAAAAAAAAAAAAAA; session="+b.cookie.Value)
	handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { b.equal(tenurehttp.From(r).User(), "ann") })
	b.sessions(handler).ServeHTTP(httptest.NewRecorder(), request)
}

func TestTheFilesOfAFormAreRemoved(t *testing.T) {
	b := newBrowser(t)
	body := "--b\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\ncontent\r\n--b--\r\n"
	request := httptest.NewRequest("POST", "/", strings.NewReader(body))
	request.Header.Set("Content-Type", "multipart/form-data; boundary=b")
	var upload *multipart.FileHeader
	b.sessions(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		b.is(r.ParseMultipartForm(0), nil)
		upload = r.MultipartForm.File["f"][0]
	})).ServeHTTP(httptest.NewRecorder(), request)
	_, err := upload.Open()
	b.is(err, fs.ErrNotExist)
}

func TestAHijackedResponseHasTheNewCookie(t *testing.T) {
	b := newBrowser(t)
	const answer = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nHTTP/\n"
	for user, write := range map[string]func(net.Conn, *bufio.ReadWriter){
		"direct":   func(conn net.Conn, _ *bufio.ReadWriter) { io.WriteString(conn, answer) },
		"buffered": func(_ net.Conn, buffer *bufio.ReadWriter) { buffer.WriteString(answer); buffer.Flush() },
		"bytewise": func(conn net.Conn, _ *bufio.ReadWriter) {
			io.Copy(conn, iotest.OneByteReader(strings.NewReader(answer)))
		},
	} {
		site := httptest.NewServer(b.sessions(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			b.is(tenurehttp.From(r).SignIn(r.Context(), user), nil)
			conn, buffer, err := http.NewResponseController(w).Hijack()
			b.is(err, nil)
			write(conn, buffer)
			conn.Close()
		})))
		defer site.Close()
		response, err := site.Client().Get(site.URL)
		if err != nil || len(response.Cookies()) != 1 {
			t.Fatal(user, response, err)
		}
		rest, _ := io.ReadAll(response.Body)
		response.Body.Close()
		b.equal(string(rest), "HTTP/\n")
		b.cookie = response.Cookies()[0]
		b.sees(user + "/")
	}
}
