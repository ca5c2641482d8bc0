// Finds out which endpoints support write IDs. The cluster keeps a record, the receipt, of each write with an ID, so that it does not apply
// a retry twice. Each endpoint is asked separately, because it may be a proxy that drops the IDs.

package tenure

import (
	"context"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

const (
	// countAgeMax is how long new IDs use a count. The cluster refuses an ID if it has dropped receipts that are newer than the count.
	countAgeMax = time.Second
	// supportAgeMax is how long the client remembers whether an endpoint keeps receipts.
	supportAgeMax = 10 * time.Second
)

// receipts is what an endpoint has last said about them.
type receipts struct {
	areKept bool
	count   uint64
	at      time.Duration
}

func receiptsIn(header metadata.MD) *receipts {
	r := &receipts{at: now()}
	if values := header.Get("tenure-receipt-count"); len(values) > 0 {
		count, err := strconv.ParseUint(values[0], 10, 64)
		r.count, r.areKept = count, err == nil
	}
	return r
}

func (r *receipts) isNewerThan(age time.Duration) bool { return r != nil && now()-r.at < age }

// askReceipts takes a refusal as a no.
func (m *member) askReceipts(ctx context.Context) (*receipts, error) {
	var header metadata.MD
	ctx = metadata.AppendToOutgoingContext(ctx, "tenure-receipts", "true")
	if _, err := pb.NewMaintenanceClient(m).Status(ctx, &pb.StatusRequest{}, grpc.Header(&header)); m.client.isTransient(err) {
		return nil, err
	}
	r := receiptsIn(header)
	m.receipts.Store(r)
	return r, nil
}

func (m *member) keepsReceipts(ctx context.Context) (_ bool, err error) {
	r := m.receipts.Load()
	if !r.isNewerThan(supportAgeMax) {
		r, err = m.askReceipts(ctx)
	}
	return err == nil && r.areKept, err
}

// receiptsQuery is a request that concurrent writes share.
type receiptsQuery struct {
	done   chan struct{}
	result *receipts
	err    error
}

// currentReceipts returns a recent count from a member that answers, or that this member has none.
func (c *Client) currentReceipts(ctx context.Context) (*receipts, error) {
	m, _ := c.member()
	if r := m.receipts.Load(); r.isNewerThan(countAgeMax) || r.isNewerThan(supportAgeMax) && !r.areKept {
		return r, nil
	}
	for began := now(); ; {
		query := c.queryReceipts()
		select {
		case <-query.done:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		// This caller may have joined the request just before its timeout.
		if !isUnanswered(query.err) || now()-began > c.timeout/2 {
			return query.result, query.err
		}
	}
}

func (c *Client) queryReceipts() *receiptsQuery {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.receiptsQuery == nil {
		query := &receiptsQuery{done: make(chan struct{})}
		c.receiptsQuery = query
		go func() {
			defer close(query.done)
			ask := func(ctx context.Context, m *member) (*receipts, error) { return m.askReceipts(ctx) }
			query.result, query.err = hedged(c.ctx, c, c.defaultTimeouts().hedgeDelay, c.timeout, ask)
			c.mu.Lock()
			defer c.mu.Unlock()
			c.receiptsQuery = nil
		}()
	}
	return c.receiptsQuery
}

func (c *Client) forgetReceipts() {
	members, _ := c.connect()
	for _, m := range members {
		m.receipts.Store(nil)
	}
}
