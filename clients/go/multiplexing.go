// Decides which calls and connections may use the shared streams of the package multiplex.

package tenure

import (
	"context"
	"os"
	"reflect"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tenure/tenure/clients/go/internal/multiplex"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// WithoutMultiplexing sends each request as an ordinary call of gRPC, as TENURE_MULTIPLEX=0 does. By default, the small requests of a busy
// client share a stream, which is faster. A gRPC proxy always sees each call.
func WithoutMultiplexing() Option {
	return func(c *Client) { c.multiplexes = false }
}

// isOn reads a variable whose default is on. It accepts the same words as the switches of the program tenure. A file of variables
// may add quotes and spaces.
func isOn(variable string) bool {
	value := strings.TrimFunc(os.Getenv(variable), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	return !slices.Contains([]string{"0", "f", "false", "no", "off"}, strings.ToLower(value))
}

// hasSpareStreams is false if a shared stream could take the last stream that ordinary calls need. gRPC does not show the limit of a
// connection. Servers and proxies often allow 100 streams, the minimum that HTTP/2 recommends.
func (c *connection) hasSpareStreams() bool { return c.streamCount.Load() < 90 }

// firstAttempt marks the context of a request's first attempt. Retries, hedged copies and probes lack it, so they do not depend on a stream
// that may be the problem.
type firstAttempt struct {
	waitFor *tenurepb.CallWait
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
	option := func(name string) reflect.Value { return dialOption(conn, "copts", name) }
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

// hasNoUnaryInterceptor checks the options of a program. If gRPC's fields change, the result is false.
func hasNoUnaryInterceptor(options []grpc.DialOption) bool {
	// Only a connection can apply options. This one stays idle, so it opens no socket.
	plain := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	conn, err := grpc.NewClient("passthrough:///unused", slices.Concat(plain, options)...)
	if err != nil {
		return false
	}
	defer conn.Close()
	chain := dialOption(conn, "unaryInt")
	return chain.IsValid() && chain.IsZero()
}

// dialOption returns a private setting of a connection, or an invalid value if gRPC has no such field.
func dialOption(conn *grpc.ClientConn, path ...string) reflect.Value {
	value := reflect.ValueOf(conn).Elem().FieldByName("dopts")
	for _, name := range path {
		if value.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		value = value.FieldByName(name)
	}
	return value
}
