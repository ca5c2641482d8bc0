// Package tenurehttp has middleware that stores the sessions of a website in Tenure.
//
// A visitor gets a session and a cookie only when a handler stores something. Changes are written at once, so handlers see their errors,
// and concurrent requests keep each other's changes.
package tenurehttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	tenure "github.com/tenure/tenure/clients/go"
)

// Options configures [Sessions]. The zero value has safe defaults. The cookie is always HttpOnly.
type Options struct {
	// Idle ends a session that has no requests for this long. The default is 30 minutes.
	Idle time.Duration
	// Lifetime ends a session this long after its start or the last sign-in, even if it is in use. The default is no limit.
	Lifetime time.Duration

	// CookieName is "session" by default, which Tenure's agent reads too.
	CookieName string
	// Domain and Path limit where the browser sends the cookie. By default, it goes to all paths of this host only.
	Domain, Path string
	// SameSite is http.SameSiteLaxMode by default.
	SameSite http.SameSite
	// CookieMaxAge lets the cookie outlast a restart of the browser. By default, it does not.
	CookieMaxAge time.Duration
	// Insecure lets the browser send the cookie without HTTPS. Use it only for development.
	Insecure bool

	// OnError answers a request whose session cannot be read. By default, it logs the error, and answers with the status 503.
	OnError func(http.ResponseWriter, *http.Request, error)
	// Logger is slog.Default() by default.
	Logger *slog.Logger
}

type contextKey struct{}

// Sessions returns middleware that reads the session of each request, and restarts its idle timeout. Handlers get it with [From].
//
// If the cluster does not answer, a request with a cookie goes to [Options.OnError] instead of the handler. So an outage signs nobody out.
func Sessions(store *tenure.WebSessions, options Options) (func(http.Handler) http.Handler, error) {
	options.CookieName, options.Path = cmp.Or(options.CookieName, "session"), cmp.Or(options.Path, "/")
	options.SameSite, options.Logger = cmp.Or(options.SameSite, http.SameSiteLaxMode), cmp.Or(options.Logger, slog.Default())
	if options.OnError == nil {
		options.OnError = func(w http.ResponseWriter, r *http.Request, err error) {
			if !errors.Is(r.Context().Err(), context.Canceled) {
				options.Logger.ErrorContext(r.Context(), "cannot read a web session", "error", err)
			}
			http.Error(w, "Sessions are unavailable. Try again later.", http.StatusServiceUnavailable)
		}
	}
	if store == nil {
		return nil, fmt.Errorf("%w: pass the result of NewWebSessionsIn", tenure.ErrInvalid)
	} else if err := options.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", tenure.ErrInvalid, err)
	}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			varyByCookie(w.Header())
			s := &Session{store: store, options: &options, response: &response{ResponseWriter: w}}
			if err := s.load(r); err != nil {
				options.OnError(w, r, err)
				return
			}
			defer s.response.begin()
			inner := r.WithContext(context.WithValue(r.Context(), contextKey{}, s))
			defer func() {
				// The server removes only the temporary files of the original request.
				if form := inner.MultipartForm; form != nil && form != r.MultipartForm {
					_ = form.RemoveAll()
				}
			}()
			next.ServeHTTP(s.response, inner)
		})
	}, nil
}

// From returns the session of a request. It panics if the request has not passed [Sessions].
func From(r *http.Request) *Session {
	s, has := r.Context().Value(contextKey{}).(*Session)
	if !has {
		panic("tenurehttp: the request has no session; wrap the handler in the middleware from tenurehttp.Sessions")
	}
	return s
}

// check also refuses the cookies that browsers ignore.
func (o *Options) check() error {
	isHostOnly := strings.HasPrefix(o.CookieName, "__Host-")
	for _, limit := range []time.Duration{o.Idle, o.Lifetime, o.CookieMaxAge} {
		if limit != 0 && limit < time.Second {
			return fmt.Errorf("the options Idle, Lifetime and CookieMaxAge must be 0 or at least 1s, not %v", limit)
		}
	}
	switch {
	case o.Insecure && (o.SameSite == http.SameSiteNoneMode || isHostOnly || strings.HasPrefix(o.CookieName, "__Secure-")):
		return errors.New("a cookie with SameSite=None, or the prefix __Host- or __Secure-, must not be Insecure")
	case isHostOnly && (o.Domain != "" || o.Path != "/"):
		return errors.New("a cookie with the prefix __Host- must have no Domain or Path")
	}
	return o.cookie("").Valid()
}

// cookie deletes the browser's cookie if the value is empty.
func (o *Options) cookie(value string) *http.Cookie {
	cookie := &http.Cookie{Name: o.CookieName, Value: value, Domain: o.Domain, Path: o.Path, SameSite: o.SameSite}
	cookie.HttpOnly, cookie.Secure, cookie.MaxAge = true, !o.Insecure, int(o.CookieMaxAge/time.Second)
	if value == "" {
		cookie.MaxAge = -1
	}
	return cookie
}
