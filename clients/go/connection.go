// The connections to one member, and their replacement when they go silent.

package tenure

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/tenure/tenure/clients/go/internal/multiplex"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	// silenceMax is how long a connection has to answer a probe before a new one is tried.
	silenceMax = 500 * time.Millisecond
	// dialTimeout is how long a new connection has to answer. Behind a load balancer, the next one may reach another member.
	dialTimeout = 1500 * time.Millisecond
	// idleStreamsMax limits the unused streams for renewals. Each different TTL may need one at the same time.
	idleStreamsMax = 16
)

// member is an endpoint. It can be passed to the constructor of any gRPC client.
type member struct {
	// link carries all calls except renewals.
	*link
	// renewals is a connection of its own, so that renewals never wait behind other calls.
	renewals *link
	idle     chan *renewalStream
	// suspected is a stream that may be silent. It is used only if no new one can log in, as after a change of the password.
	suspected atomic.Pointer[renewalStream]
	// heartbeatDue is the time at which the next heartbeat is overdue.
	heartbeatDue atomic.Int64

	etcd    clientv3.KV
	kv      pb.KVClient
	watches pb.WatchClient
	leases  tenurepb.LeasesClient
	pools   tenurepb.PoolsClient
}

func newMember(c *Client, endpoint string) (*member, error) {
	calls, err := newLink(c, endpoint)
	if err != nil {
		return nil, err
	}
	renewals, err := newLink(c, endpoint)
	if err != nil {
		calls.close()
		return nil, err
	}
	calls.conn.Load().Connect()
	renewals.redialing = calls.redialing
	m := &member{link: calls, renewals: renewals, idle: make(chan *renewalStream, idleStreamsMax)}
	m.kv, m.watches, m.leases = pb.NewKVClient(m), heartbeatClient{m}, tenurepb.NewLeasesClient(m)
	m.pools = tenurepb.NewPoolsClient(m)
	m.etcd = clientv3.NewKVFromKVClient(m.kv, nil)
	return m, nil
}

// suspect checks both connections in the background.
func (m *member) suspect() {
	m.link.suspect()
	m.renewals.suspect()
	// Behind a proxy, they may all lead to a silent member.
	if stream := m.idleStream(); stream != nil {
		m.replaceSuspected(stream)
	}
	m.closeIdleStreams()
}

// reconnect ends the pause after a failed attempt to connect. gRPC would wait for up to two minutes.
func (m *member) reconnect() {
	for _, conn := range []*connection{m.conn.Load(), m.renewals.conn.Load()} {
		// gRPC reads a map without its mutex here, and writes that map when it begins to connect.
		if conn.GetState() == connectivity.TransientFailure {
			conn.ResetConnectBackoff()
		}
	}
}

func (m *member) close() {
	m.link.close()
	m.renewals.close()
}

// link is a connection to an endpoint. It is replaced if it does not answer while a new connection does.
type link struct {
	client   *Client
	endpoint string
	conn     atomic.Pointer[connection]
	// answers counts the answered calls. It tells a busy connection from a silent one.
	answers     atomic.Uint64
	isSuspected atomic.Bool
	receipts    atomic.Pointer[receipts]
	multiplexer *multiplex.Multiplexer
	// redialing is locked while a new connection is tried. The links of a member share it, so that a stall causes few handshakes.
	redialing *sync.Mutex

	mu       sync.Mutex
	isClosed bool
}

func newLink(c *Client, endpoint string) (*link, error) {
	conn, err := c.dial(endpoint)
	l := &link{client: c, endpoint: endpoint, multiplexer: c.newMultiplexer(), redialing: new(sync.Mutex)}
	l.conn.Store(conn)
	return l, err
}

// anySize accepts responses of any size, as etcd's client does.
var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

func (l *link) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	if id, has := ctx.Value(writeIDKey{}).(string); has {
		var header metadata.MD
		options = append(options, writeIDOption{id: id}, grpc.Header(&header))
		defer func() {
			if r := receiptsIn(header); r.areKept {
				l.receipts.Store(r)
			}
		}()
	}
	conn := l.conn.Load()
	if first := firstAttemptIn(ctx); first != nil && l.client.multiplexes && conn.hasSpareStreams() {
		parts := &responseParts{traffic: conn.traffic, ctx: ctx}
		defer parts.end()
		allow := multiplex.Allow{Multiplexer: l.multiplexer, WaitFor: first.waitFor, OnPart: parts.note}
		options = append(options, allow)
	}
	// gRPC sets the peer only if the call got a stream on a connection.
	var reached peer.Peer
	err := conn.Invoke(ctx, method, request, response, append(options, anySize, grpc.Peer(&reached))...)
	if wasSent, _ := ctx.Value(sentFlag{}).(*atomic.Bool); wasSent != nil && (err == nil || reached.Addr != nil && !isTurnedAway(err)) {
		wasSent.Store(true)
	}
	if !isUnanswered(err) {
		l.answers.Add(1)
	}
	return err
}

func (l *link) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx = context.WithValue(clientv3.WithRequireLeader(ctx), opensStream{}, true)
	return l.conn.Load().NewStream(ctx, desc, method, append(options, anySize)...)
}

func (l *link) state() connectivity.State { return l.conn.Load().GetState() }

// suspect starts a check, unless one is running or the connection is unused.
func (l *link) suspect() {
	if l.state() == connectivity.Idle || l.isSuspected.Swap(true) {
		return
	}
	go func() {
		defer l.isSuspected.Store(false)
		l.replaceIfSilent()
		sleep(l.client.ctx, silenceMax)
	}()
}

func (l *link) replaceIfSilent() {
	c, old, answers := l.client, l.conn.Load(), l.answers.Load()
	works := func(timeout time.Duration) bool { return c.probe(old, timeout) || l.answers.Load() != answers }
	if works(silenceMax) {
		l.answers.Add(1)
		return
	}
	if !l.redialing.TryLock() {
		// If the member has only paused, it is now busy with the new connections of all clients.
		if l.redialing.Lock(); works(silenceMax) {
			l.redialing.Unlock()
			return
		}
	}
	unused, err := c.dial(l.endpoint)
	isBetter := err == nil && c.probe(unused, dialTimeout)
	if l.redialing.Unlock(); err != nil {
		return
	}
	// After a pause or an election, both connections answer. Then the calls on the old one must not be cut off.
	if isBetter && !works(hedgeDelay) {
		l.mu.Lock()
		if !l.isClosed {
			unused = l.conn.Swap(unused)
		}
		l.mu.Unlock()
		c.log.Info("replaced a connection that did not answer", "endpoint", l.endpoint)
	}
	go unused.retire(c.ctx)
}

func (l *link) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isClosed = true
	l.conn.Load().Close()
}

// probe says whether a connection leads to a member that has a leader.
func (c *Client) probe(conn *connection, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(c.ctx), timeout)
	defer cancel()
	return !isUnanswered(ping(ctx, tenurepb.NewLeasesClient(conn)))
}

// ping is a linearizable read that needs no permission.
func ping(ctx context.Context, leases tenurepb.LeasesClient) error {
	_, err := leases.List(withAttempt(ctx, nil), &tenurepb.ListRequest{Ids: []int64{math.MaxInt64}})
	return err
}
