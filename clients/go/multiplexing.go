// Decides which calls and connections may use the shared streams of the package multiplex.

package tenure

import (
	"context"
	"os"
	"reflect"

	"google.golang.org/grpc"

	"github.com/tenure/tenure/clients/go/internal/multiplex"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// WithoutMultiplexing sends each request as an ordinary call of gRPC, as TENURE_MULTIPLEX=0 does. By default, the small requests of a busy
// client share a stream, which is faster. Use this option if a proxy must see each call.
func WithoutMultiplexing() Option {
	return func(c *Client) { c.multiplexes = false }
}

func multiplexesByDefault() bool { return os.Getenv("TENURE_MULTIPLEX") != "0" }

// firstAttempt marks the context of a request's first attempt. Retries, hedged copies and probes lack it, so they do not depend on a stream
// that may be the problem.
type firstAttempt struct {
	isRepeatable bool
	waitFor      *tenurepb.CallWait
}

type firstAttemptKey struct{}

// withAttempt removes the mark if first is nil.
func withAttempt(ctx context.Context, first *firstAttempt) context.Context {
	return context.WithValue(ctx, firstAttemptKey{}, first)
}

func firstAttemptIn(ctx context.Context) *firstAttempt {
	first, _ := ctx.Value(firstAttemptKey{}).(*firstAttempt)
	return first
}

func (c *Client) newMultiplexer() *multiplex.Multiplexer {
	// A stream keeps the token with which it was opened.
	return &multiplex.Multiplexer{Accepts: c.hasOnlyOwnHooks, RetiresOn: needsLogin}
}

// hasOnlyOwnHooks is false if the program has added credentials or a stats handler. gRPC runs them below all interceptors, so they would
// miss multiplexed calls, which could then run as another user. gRPC has no API for this question. If its fields change, the result
// is false.
func (c *Client) hasOnlyOwnHooks(conn *grpc.ClientConn) bool {
	option := func(name string) reflect.Value {
		value := reflect.ValueOf(conn).Elem()
		for _, name := range []string{"dopts", "copts", name} {
			if value.Kind() != reflect.Struct {
				return reflect.Value{}
			}
			value = value.FieldByName(name)
		}
		return value
	}
	has := func(name string, count int) bool {
		return option(name).Kind() == reflect.Slice && option(name).Len() == count
	}
	tokenCount := 0
	if c.login.tokens != nil {
		tokenCount = 1
	}
	bundle := option("CredsBundle")
	return has("StatsHandlers", 1) && has("PerRPCCredentials", tokenCount) && bundle.IsValid() && bundle.IsZero()
}
