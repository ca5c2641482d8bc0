// Connections to the members, and requests that go to other members if one does not answer.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	// headStart is how long the current member has to answer before the others are asked too.
	headStart = 300 * time.Millisecond
	// retryPause is the first pause after an error. For one request, it doubles up to the head start.
	retryPause = 25 * time.Millisecond
	// idleStreamsMax limits the unused streams for renewals. Each different TTL may need one at the same time.
	idleStreamsMax = 16
)

var errOtherCluster = errors.New("the member belongs to another cluster than the lease")

type member struct {
	endpoint string
	conn     *grpc.ClientConn
	etcd     clientv3.KV
	kv       pb.KVClient
	watches  pb.WatchClient
	leases   tenurepb.LeasesClient
	idle     chan *renewalStream
}

var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// Invoke and NewStream accept responses of any size, as etcd's client does.
func (m *member) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	return m.conn.Invoke(ctx, method, request, response, append(options, anySize)...)
}

func (m *member) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return m.conn.NewStream(clientv3.WithRequireLeader(ctx), desc, method, append(options, anySize)...)
}

// connect returns a member for each endpoint of etcd's client, whose list can change.
func (c *Client) connect() ([]*member, error) {
	endpoints := c.etcd.Endpoints()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return nil, ErrClosed
	}
	if c.members == nil {
		c.members = map[string]*member{}
	}
	for _, endpoint := range endpoints {
		if c.members[endpoint] != nil {
			continue
		}
		conn, err := c.etcd.Dial(endpoint)
		if err != nil {
			return slices.Collect(maps.Values(c.members)), invalid("endpoint %q: %v", endpoint, err)
		}
		conn.Connect()
		m := &member{endpoint: endpoint, conn: conn, idle: make(chan *renewalStream, idleStreamsMax)}
		m.kv, m.watches, m.leases = pb.NewKVClient(m), pb.NewWatchClient(m), tenurepb.NewLeasesClient(m)
		m.etcd = clientv3.NewKVFromKVClient(m.kv, nil)
		c.members[endpoint] = m
		if c.current == nil {
			c.current = m
			c.stay, c.move = context.WithCancel(c.ctx)
		}
	}
	for endpoint, m := range c.members {
		if m != c.current && !slices.Contains(endpoints, endpoint) {
			m.conn.Close()
			delete(c.members, endpoint)
		}
	}
	return slices.Collect(maps.Values(c.members)), nil
}

// member returns the member that is asked first, and a context that ends when this changes.
func (c *Client) member() (*member, context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current, c.stay
}

func (c *Client) prefer(m *member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current != m {
		c.move()
		c.current = m
		c.stay, c.move = context.WithCancel(c.ctx)
	}
}

// call is race with the usual time limits.
func call[T any](ctx context.Context, c *Client, attempt func(context.Context, *member) (T, error)) (T, error) {
	return race(ctx, c, min(headStart, c.timeout/4), c.timeout, attempt)
}

// race returns the first answer to a request that is safe to repeat. It asks the current member, and after the head start or an error
// also all others. Attempts run concurrently, and may outlast the call.
func race[T any](outer context.Context, c *Client, headStart, timeout time.Duration, attempt func(context.Context, *member) (T, error)) (T, error) {
	ctx, cancel := context.WithCancel(outer)
	defer cancel()
	var (
		mu      sync.Mutex
		winner  *member
		value   T
		lastErr error
	)
	persist := func(m *member, failed func()) {
		for pause := retryPause; ctx.Err() == nil && c.ctx.Err() == nil; pause = min(2*pause, headStart) {
			v, err := attempt(ctx, m)
			isAnswer := !c.isTransient(err)
			mu.Lock()
			if winner == nil && isAnswer {
				winner, value, lastErr = m, v, err
				cancel()
			} else if winner == nil && !hasEnded(ctx) {
				lastErr = fmt.Errorf("%s: %w", m.endpoint, err)
			}
			mu.Unlock()
			if ctx.Err() != nil {
				return
			}
			failed()
			sleep(ctx, min(pause, headStart))
			// gRPC would wait for up to two minutes before it connects again.
			m.conn.ResetConnectBackoff()
		}
	}
	first, _ := c.member()
	askOthers := sync.OnceFunc(func() {
		// If a new endpoint is invalid, the others are still returned.
		members, _ := c.connect()
		for _, m := range members {
			if m != first {
				go persist(m, func() {})
			}
		}
	})
	// A request that is answered in time costs only one timer.
	defer time.AfterFunc(min(headStart, timeout), func() {
		askOthers()
		sleep(ctx, timeout-headStart)
		cancel()
	}).Stop()
	persist(first, askOthers)

	mu.Lock()
	defer mu.Unlock()
	switch {
	case winner != nil:
		if winner != first {
			c.prefer(winner)
		}
		return value, typed(lastErr)
	case c.ctx.Err() != nil:
		return value, ErrClosed
	case outer.Err() != nil && lastErr == nil:
		return value, context.Cause(outer)
	case outer.Err() != nil:
		return value, fmt.Errorf("%w: %w: %v", context.Cause(outer), ErrUnavailable, lastErr)
	case lastErr == nil:
		return value, fmt.Errorf("%w: no answer from %v within %v", ErrUnavailable, c.etcd.Endpoints(), timeout)
	}
	return value, fmt.Errorf("%w: %v", ErrUnavailable, lastErr)
}

// hasEnded also notices a deadline whose timer has not fired yet. gRPC refuses requests from the deadline on.
func hasEnded(ctx context.Context) bool {
	deadline, has := ctx.Deadline()
	return ctx.Err() != nil || has && time.Until(deadline) <= 0
}

// isUnanswered says whether the request may not have reached the cluster, or its answer was lost.
func isUnanswered(err error) bool {
	switch code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, io.EOF)
}

// isTransient says whether another attempt may succeed.
func (c *Client) isTransient(err error) bool {
	if err == nil {
		return false
	}
	// etcd's client logs in again when a stream is opened.
	return isUnanswered(err) || needsLogin(err) && c.etcd.Password != "" || errors.Is(err, errOtherCluster) || isDeclined(err)
}

// subscribe opens a stream at a member that answers, and passes it to read. open must wait for the first response. The stream is
// cancelled when the client moves to another member. subscribe returns nil if the stream should be opened again.
func subscribe[S any](ctx context.Context, c *Client, open func(context.Context, *member) (S, error), read func(context.Context, S) error) error {
	streams, cancel := context.WithCancel(ctx)
	defer cancel()
	type opened struct {
		stream S
		member *member
	}
	o, err := call(ctx, c, func(attempt context.Context, m *member) (opened, error) {
		ctx, cancel := context.WithCancel(streams)
		defer context.AfterFunc(attempt, cancel)()
		stream, err := open(ctx, m)
		if err != nil {
			cancel()
		}
		return opened{stream, m}, err
	})
	if current, stay := c.member(); err == nil && current == o.member {
		defer context.AfterFunc(stay, cancel)()
		err = read(streams, o.stream)
	}
	switch {
	case errors.Is(err, errEnough):
		return err
	case c.ctx.Err() != nil:
		return ErrClosed
	case err != nil && !c.isTransient(err) && !errors.Is(err, ErrUnavailable) && ctx.Err() == nil:
		if errors.Is(err, ErrPermission) {
			return err
		}
		return typed(err)
	case !sleep(ctx, retryPause):
		return context.Cause(ctx)
	}
	return nil
}
