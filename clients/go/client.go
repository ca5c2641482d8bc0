// Package tenure has leases, locks, elections, pools, caches and service discovery for Tenure, on top of etcd's client.
//
// A holder keeps a deadline of its own, which passes before the cluster can give its lease to someone else. The contexts of a [Lease],
// a [Session] and a [Lock] end at this deadline at the latest, and [context.Cause] returns a [LostError].
//
// All types are safe for concurrent use. Locks and elections use the same keys as etcd's package concurrency.
//
// On systems other than Linux, the clock for deadlines may stop while the machine is suspended.
package tenure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/tenure/tenure/clients/go/internal/environment"
)

// Client adds Tenure's calls to a client of etcd, whose endpoints, TLS settings and login it uses.
//
// etcd's client sends requests to all members in turn, even to one that hangs. So this client opens its own connections to each member,
// and stays with one that answers. It replaces a connection that has gone silent.
type Client struct {
	etcd    *clientv3.Client
	timeout time.Duration
	ctx     context.Context
	cancel  context.CancelCauseFunc
	log     *slog.Logger
	login   *login
	dialer  *clientv3.Client
	// closeEtcd is nil if the program has passed its own client.
	closeEtcd    func() error
	closeTimeout time.Duration
	multiplexes  bool
	// See WithReleaseOnExit.
	releasesOnExit bool
	// waitsBriefly is false if the program has unary interceptors. They would see each wait for a lock as a slow call, and a limit on
	// concurrent calls would then block the holder's Unlock.
	waitsBriefly bool
	// startedInOutage says that the login of Connect got no answer.
	startedInOutage bool

	terms       *taskSet[*term]
	memberships *taskSet[*membership]
	// touchBatches has a channel for each batch of touches. It is closed when the batch is done.
	touchBatches   *taskSet[chan struct{}]
	releases       *taskSet[releaser]
	changeQueues   changeQueues
	earlierPermits earlierPermits

	// tasks goes to a goroutine that waits for work.
	tasks        chan func()
	renewer      renewer
	leaseMonitor leaseMonitor
	revoker      revoker
	changes      changes

	// calls has a value for each call in progress. answers counts the answered ones.
	calls   chan struct{}
	answers atomic.Uint64
	// streamCount counts the watches and brief waits. While there are any, a goroutine probes a member without heartbeats.
	streamCount atomic.Int64
	// leaseWatchCount counts the program's own watches of leases.
	leaseWatchCount atomic.Int64
	isMonitoring    atomic.Bool
	isChecking      atomic.Bool

	mu      sync.Mutex
	members map[string]*member
	current *member
	// stay ends when another member becomes the current one.
	stay   context.Context
	move   context.CancelFunc
	leases map[LeaseID]*Lease
	// receiptsQuery is set while it has no result.
	receiptsQuery *receiptsQuery
}

// Option configures a [Client].
type Option func(*Client)

// WithRequestTimeout sets how long a request is tried before it fails with [ErrUnavailable]. The default is 5 s. It does not limit the
// wait for a lock, or a large response that is still arriving.
func WithRequestTimeout(timeout time.Duration) Option {
	return func(c *Client) { c.timeout = timeout }
}

// New uses an existing client of etcd. It does not wait for a connection. It does not use wrappers around the client's KV, Watcher or
// Lease, and refuses a KV from etcd's package namespace. Put the prefix into names and keys instead.
func New(etcd *clientv3.Client, options ...Option) (*Client, error) {
	if etcd == nil || len(etcd.Endpoints()) == 0 {
		return nil, invalid("pass a client from clientv3.New")
	}
	// The connections to the members would bypass the prefix, so a lock would not exclude a Mutex of the same client.
	if fmt.Sprintf("%T", etcd.KV) == "*namespace.kvPrefix" {
		return nil, invalid("a client with a namespace is not supported; pass a plain one, and put the prefix into names and keys")
	}
	c, err := newClient(options)
	if err != nil {
		return nil, err
	}
	if config := privateField[clientv3.Config](etcd); config != nil {
		c.waitsBriefly = hasNoUnaryInterceptor(config.DialOptions)
	}
	if err := c.start(etcd); err != nil {
		return nil, err
	}
	return c, nil
}

// newClient returns a client that has only its settings.
func newClient(options []Option) (*Client, error) {
	c := &Client{timeout: 5 * time.Second, closeTimeout: 10 * time.Second, leases: map[LeaseID]*Lease{}, log: slog.New(defaultHandler{})}
	c.multiplexes = isOn("TENURE_MULTIPLEX")
	for _, option := range options {
		option(c)
	}
	switch {
	case c.timeout <= 0:
		return nil, invalid("the request timeout must be positive, not %v", c.timeout)
	case c.closeTimeout < 0:
		return nil, invalid("the close timeout must not be negative, but is %v", c.closeTimeout)
	case c.log == nil:
		return nil, invalid("the logger must not be nil")
	}
	c.log = recovering(c.log)
	return c, nil
}

func (c *Client) start(etcd *clientv3.Client) error {
	c.etcd = etcd
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	c.terms = newTaskSet[*term](c.ctx)
	c.memberships = newTaskSet[*membership](c.ctx)
	c.touchBatches = newTaskSet[chan struct{}](c.ctx)
	c.releases = newTaskSet[releaser](c.ctx)
	c.login = newLogin(c)
	c.dialer = dialerWith(etcd, c.login, nil, nil)
	c.renewer.client, c.leaseMonitor.client, c.revoker.client, c.changes.client = c, c, c, c
	c.renewer.wake, c.tasks, c.calls = make(chan struct{}, 1), make(chan func()), make(chan struct{}, callsMax)
	if _, err := c.connect(); err != nil {
		c.shutDown()
		return err
	}
	go c.renewer.run()
	go c.work()
	if isOn("TENURE_SPREAD") {
		go c.keepMovingHome()
	}
	stop := context.AfterFunc(etcd.Ctx(), c.shutDown)
	context.AfterFunc(c.ctx, func() { stop() })
	return nil
}

// Connect is like [New], but creates the client of etcd. With a password, it logs in, and waits for up to DialTimeout (default: 5 s). It
// fails if the password is refused. If the login gets no answer, the first request that reaches the cluster repeats it. So a program can
// start during an outage, from the file of [Client.FollowConfig].
//
// If the configuration has no endpoints, it uses those in TENURE_ENDPOINTS, which are separated by commas, with the TLS files in
// TENURE_CACERT, TENURE_CERT and TENURE_CERT_KEY. etcd's client logs nothing unless the configuration has a logger.
func Connect(config clientv3.Config, options ...Option) (*Client, error) {
	c, err := newClient(options)
	if err != nil {
		return nil, err
	}
	c.waitsBriefly = hasNoUnaryInterceptor(config.DialOptions)
	if len(config.Endpoints) == 0 {
		var guards []grpc.DialOption
		config.Endpoints, guards = environment.Endpoints()
		tls, err := tlsOfEnvironment(config)
		if err != nil {
			return nil, err
		}
		config.DialOptions = slices.Concat(tls, config.DialOptions, guards)
	}
	if len(config.Endpoints) == 0 {
		return nil, invalid("set at least one endpoint, such as 127.0.0.1:2379, in Endpoints or in TENURE_ENDPOINTS")
	}
	for _, endpoint := range config.Endpoints {
		if hasPassword(endpoint) {
			return nil, invalid("an endpoint cannot have a user and a password; set Username and Password")
		}
		if !strings.Contains(endpoint, ":") || strings.Contains(endpoint, ",") {
			return nil, invalid("each endpoint must be one address with its port, such as 127.0.0.1:2379, not %q", endpoint)
		}
	}
	if config.Logger == nil && config.LogConfig == nil {
		// By default, etcd's client logs each failed attempt.
		config.Logger = zap.NewNop()
	}
	if (config.Username == "") != (config.Password == "") {
		return nil, invalid("set both Username and Password, or neither")
	}
	if config.DialTimeout == 0 {
		config.DialTimeout = 5 * time.Second
	}
	if config.DialKeepAliveTime == 0 {
		// Without pings, etcd's client would keep its own connections when they go silent.
		config.DialKeepAliveTime, config.DialKeepAliveTimeout = 10*time.Second, cmp.Or(config.DialKeepAliveTimeout, 10*time.Second)
	}
	// With windows of a fixed size, gRPC does not send a ping after each response to measure the bandwidth.
	windows := []grpc.DialOption{grpc.WithStaticStreamWindowSize(4 << 20), grpc.WithStaticConnWindowSize(16 << 20)}
	config.DialOptions = slices.Concat(windows, []grpc.DialOption{grpc.WithUserAgent(userAgent())}, config.DialOptions)
	etcd, err := newEtcd(config)
	if isUnanswered(err) && (config.Context == nil || !hasEnded(config.Context)) {
		c.log.Warn("the login got no answer; the next request will log in", "error", err)
		c.startedInOutage = true
		etcd, err = newEtcdWithoutLogin(config)
	}
	if isUnanswered(err) {
		return nil, fmt.Errorf("%w: logging in at %v: %v", ErrUnavailable, config.Endpoints, err)
	} else if err != nil {
		return nil, typed(err)
	}
	if err := c.start(etcd); err != nil {
		return nil, errors.Join(err, etcd.Close())
	}
	c.closeEtcd = sync.OnceValue(etcd.Close)
	// The context of the configuration can end the client too.
	context.AfterFunc(c.ctx, func() { _ = c.closeEtcd() })
	return c, nil
}

// Etcd returns the client of etcd, for all other calls. It sends them to all members in turn, even to one that hangs. The calls of this
// package, including [Client.Get], switch to a member that responds.
func (c *Client) Etcd() *clientv3.Client { return c.etcd }

// Get is like Get of etcd's client, but asks other members too if one does not answer.
func (c *Client) Get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return call(ctx, c, func(ctx context.Context, m *member) (*clientv3.GetResponse, error) {
		return m.etcd.Get(ctx, key, options...)
	})
}

// spawn runs a task in another goroutine. A new one would have to grow its stack for gRPC, which slows a lock down measurably.
func (c *Client) spawn(task func()) {
	select {
	case c.tasks <- task:
	default:
		go task()
	}
}

func (c *Client) work() {
	for {
		select {
		case task := <-c.tasks:
			task()
		case <-c.ctx.Done():
			return
		}
	}
}

// within returns a context that also ends with other, and with its cause.
func within(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() { stop(); cancel(nil) }
}

// signal wakes the receiver of a channel with a buffer of one.
func signal(channel chan<- struct{}) {
	select {
	case channel <- struct{}{}:
	default:
	}
}

// awaitCleanup runs a cleanup in the background, and waits for it unless the cluster is slow.
func awaitCleanup(cleanUp func()) { awaitCleanupAfter(context.Background(), cleanUp) }

// awaitCleanupAfter is like awaitCleanup, but waits less if the deadline of the call has passed.
func awaitCleanupAfter(call context.Context, cleanUp func()) {
	limit := time.Second
	if errors.Is(call.Err(), context.DeadlineExceeded) {
		limit = 100 * time.Millisecond
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		cleanUp()
	}()
	select {
	case <-done:
	case <-time.After(limit):
	}
}

// sleep returns false if the context ends first.
func sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pause):
		return true
	}
}

// jittered shortens the pause before a retry by up to a half. Many clients fail at the same moment, and must not come back together.
func jittered(pause time.Duration) time.Duration { return pause - rand.N(pause/2+1) }

// userAgent names this program in `tenure top` and in the logs of servers.
func userAgent() string {
	path, _ := os.Executable()
	return fmt.Sprintf("tenure-go (%.48s)", regexp.MustCompile(`[^ -~]`).ReplaceAllString(filepath.Base(path), "_"))
}

// hasPassword reports whether an endpoint has the form user:password@host. Errors name their endpoint, and would repeat the password.
func hasPassword(endpoint string) bool {
	if strings.HasPrefix(endpoint, "unix:") || strings.HasPrefix(endpoint, "unixs:") {
		return false
	}
	if _, address, found := strings.Cut(endpoint, "://"); found {
		endpoint = address
	}
	login, _, found := strings.Cut(endpoint, "@")
	return found && strings.Contains(login, ":")
}
