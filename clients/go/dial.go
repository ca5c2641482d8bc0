// Opens connections with the settings of etcd's client.

package tenure

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/tenure/tenure/clients/go/internal/multiplex"
	"github.com/tenure/tenure/clients/go/internal/reason"
)

// newEtcd is like clientv3.New, but starts again while a login gets no answer. The earlier attempts stay open.
func newEtcd(config clientv3.Config) (*clientv3.Client, error) {
	if config.Password == "" {
		return clientv3.New(config)
	}
	type result struct {
		etcd *clientv3.Client
		err  error
	}
	results, done := make(chan result), make(chan struct{})
	defer close(done)
	for began := now(); ; {
		go func() {
			etcd, err := clientv3.New(config)
			select {
			case results <- result{etcd, err}:
			case <-done:
				if err == nil {
					etcd.Close()
				}
			}
		}()
		select {
		case first := <-results:
			return first.etcd, first.err
		case <-time.After(max(repeatAfter, (now()-began)/3)):
		}
	}
}

// dialerWith returns a shallow copy of etcd's client with another Auth. Only Dial can open connections with the client's private
// settings, and the original must not change, because the program may be using it.
//
// Dial takes no options, so they go into the copy's private configuration. They come before and after the program's own options.
// Without such a field, they are left out: no write is repeated, but slow transfers look silent, no calls are multiplexed, and it takes
// longer to leave a member that cannot keep up.
func dialerWith(etcd *clientv3.Client, auth clientv3.Auth, before, after []grpc.DialOption) *clientv3.Client {
	dialer := new(clientv3.Client)
	reflect.ValueOf(dialer).Elem().Set(reflect.ValueOf(etcd).Elem())
	dialer.Auth = auth
	if config := privateField[clientv3.Config](dialer); config != nil {
		config.DialOptions = slices.Concat(before, config.DialOptions, after)
	}
	return dialer
}

// privateField finds a field by its type, so the pointer is valid with any version of etcd's client. It is nil if there is no such field.
func privateField[T any](etcd *clientv3.Client) *T {
	for _, field := range reflect.ValueOf(etcd).Elem().Fields() {
		if field.Type() == reflect.TypeFor[T]() {
			return (*T)(field.Addr().UnsafePointer())
		}
	}
	return nil
}

// connection is a connection of gRPC with its traffic.
type connection struct {
	*grpc.ClientConn
	*traffic
}

func (c *Client) dial(endpoint string) (*connection, error) {
	t := &traffic{heardAt: now()}
	options := []grpc.DialOption{grpc.WithStatsHandler(t), grpc.WithChainUnaryInterceptor(hideUnanswered, addWriteID)}
	if isDirectTCP(endpoint) {
		options = append(options, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			// As in gRPC, the system chooses the times for keepalives.
			dialer := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: -1, Interval: -1, Count: -1}}
			socket, err := dialer.DialContext(ctx, "tcp", address)
			if err != nil {
				return nil, err
			}
			return countedSocket{socket, t}, nil
		}))
	}
	innermost := []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(multiplex.Intercept, addCapabilities, keepReason),
		grpc.WithChainStreamInterceptor(addStreamCapabilities), grpc.WithMaxHeaderListSize(multiplex.DirectHeaderListBytes),
	}
	conn, err := dialerWith(c.dialer, c.login, options, innermost).Dial(endpoint)
	return &connection{conn, t}, err
}

// withCapabilities tells the server what this package supports. Calls of etcd's client must not say so: its locks rely on the server to
// hold them back after a restore.
func withCapabilities(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "tenure-capabilities", "refused-renewals,lock-wait")
}

// writeIDOption carries the ID past the interceptor of etcd's client. That logs in again with the metadata of the call, and the server
// refuses a login with a write ID.
type writeIDOption struct {
	grpc.EmptyCallOption
	id string
}

func addWriteID(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	others := make([]grpc.CallOption, 0, len(options))
	for _, option := range options {
		if write, isID := option.(writeIDOption); isID {
			ctx = metadata.AppendToOutgoingContext(ctx, "tenure-write-id", write.id)
		} else {
			others = append(others, option)
		}
	}
	return invoke(ctx, method, request, response, conn, others...)
}

func keepReason(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	var trailer metadata.MD
	err := invoke(ctx, method, request, response, conn, append(slices.Clip(options), grpc.Trailer(&trailer))...)
	return reason.Attach(err, trailer.Get(reason.Trailer))
}

// addCapabilities sees only ordinary calls. Multiplexed ones inherit the capabilities of their stream.
func addCapabilities(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	return invoke(withCapabilities(ctx), method, request, response, conn, options...)
}

func addStreamCapabilities(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return open(withCapabilities(ctx), desc, conn, method, options...)
}

// isDirectTCP is false for Unix sockets and for HTTPS_PROXY, which need gRPC's own dialer.
func isDirectTCP(endpoint string) bool {
	host := endpoint
	if parsed, err := url.Parse(endpoint); err == nil && parsed.Host != "" {
		host = parsed.Host
	}
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: host}})
	return proxy == nil && err == nil && !strings.HasPrefix(endpoint, "unix:") && !strings.HasPrefix(endpoint, "unixs:")
}

// hidden is an error that etcd's client does not recognize. That client would retry a refusal 100 times at the same member, and would
// repeat a write whose stream a proxy has cancelled.
type hidden struct{ err error }

func (h hidden) Error() string { return "no answer: " + h.err.Error() }

func hideUnanswered(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, response, conn, options...)
	if isUnanswered(err) {
		return hidden{err}
	}
	return err
}

func (c *connection) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	if ctx.Value(sentFlag{}) != nil {
		// That a write is sent once must not depend on hideUnanswered, which dialerWith may be unable to install.
		var stopRetries context.CancelFunc
		ctx, stopRetries = context.WithCancel(ctx)
		defer stopRetries()
		options = append(options, grpc.OnFinish(func(err error) {
			if code(err) == codes.Canceled || code(err) == codes.DeadlineExceeded {
				stopRetries()
			}
		}))
	}
	err := c.ClientConn.Invoke(ctx, method, request, response, options...)
	if h, isHidden := errors.AsType[hidden](err); isHidden {
		return h.err
	}
	return err
}

// retire closes a connection that was replaced. If it is only busy with a large message, its calls and streams may finish first.
func (c *connection) retire(ctx context.Context) {
	if c.transferCount.Load() > 0 || c.isReceiving() {
		for c.callCount.Load() > 0 && sleep(ctx, time.Second) {
		}
	}
	c.Close()
}
