// Grants, revokes and lists leases.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	ttlMin = 100 * time.Millisecond
	// textBytesMax is the server's limit for holders and reasons.
	textBytesMax = 256
)

// Spec describes a new lease. Times are rounded down to milliseconds.
type Spec struct {
	// TTL is at least 100 ms, or 0 for a child that ends with its parent and needs no renewals. This client must hold that parent.
	TTL time.Duration
	// Holder is a name for people to read, such as "orders-api@node-7".
	Holder string
	// Parent makes the lease end with another one.
	Parent LeaseID
	// Grace keeps the keys for this time after the TTL has run out.
	Grace time.Duration
	// Lifetime ends the lease this long after the grant, even if it is renewed.
	Lifetime time.Duration
	// Resource is a name that only one lease holds at a time. It has the same queue as the lock of this name.
	Resource string
	// Value is stored in the claim on the resource.
	Value string
	// OnlyIfFree fails with a [LockedError] instead of waiting for the resource.
	OnlyIfFree bool
	// Keys are written with the grant, and deleted with the lease.
	Keys map[string]string
}

func (s Spec) request() (*tenurepb.NewLease, error) {
	if s.TTL < ttlMin && (s.TTL != 0 || s.Parent == 0) {
		return nil, invalid("the TTL must be at least %v, or 0 for a child, not %v", ttlMin, s.TTL)
	}
	if s.Grace < 0 || s.Lifetime != 0 && s.Lifetime < time.Millisecond {
		return nil, invalid("the grace period and the lifetime must be 0 or at least 1ms, not %v and %v", s.Grace, s.Lifetime)
	}
	request := &tenurepb.NewLease{
		// With its own ID, a client can repeat the request.
		Id:    rand.Int64N(math.MaxInt64) + 1,
		TtlMs: uint64(s.TTL.Milliseconds()), GraceMs: uint64(s.Grace.Milliseconds()), LifetimeMs: uint64(s.Lifetime.Milliseconds()),
		Holder: s.Holder, Parent: int64(s.Parent), Resource: []byte(s.Resource), Value: []byte(s.Value), OnlyIfFree: s.OnlyIfFree,
	}
	for key, value := range s.Keys {
		request.Keys = append(request.Keys, &tenurepb.KeyValue{Key: []byte(key), Value: []byte(value)})
	}
	return request, errors.Join(checkText("holder", s.Holder), checkValue(s.Value))
}

// Grant returns a lease that renews itself. With a resource, it waits until the lease holds it, and the lease is lost if its claim is
// deleted. The context limits only this call.
func (c *Client) Grant(ctx context.Context, spec Spec) (*Lease, error) {
	leases, refusals, err := c.grant(ctx, []Spec{spec})
	if err != nil {
		return nil, err
	}
	l := leases[0]
	if l == nil || l.claim == nil {
		return l, refusals[0]
	}
	revision, err := l.claim.wait(ctx, nil, false)
	if err != nil {
		briefly(func() { _ = l.Revoke(c.ctx, "gave up waiting") })
		return nil, err
	}
	go l.claim.guard(l.ctx, revision, func() { l.lose(ClaimDeleted, nil) })
	return l, nil
}

// GrantBatch grants up to 10,000 leases in one request. Some may be refused: their places in the result are nil, and the error joins
// the reasons. A batch never waits for a resource, as with [Spec.OnlyIfFree]. It notices deleted claims at the next renewal.
func (c *Client) GrantBatch(ctx context.Context, specs []Spec) ([]*Lease, error) {
	if len(specs) > batchMax {
		return nil, invalid("a batch has at most %d leases, not %d", batchMax, len(specs))
	}
	specs = slices.Clone(specs)
	for i := range specs {
		specs[i].OnlyIfFree = specs[i].Resource != ""
	}
	leases, refusals, err := c.grant(ctx, specs)
	if err != nil {
		return nil, err
	}
	for i, refusal := range refusals {
		if refusal != nil {
			refusals[i] = fmt.Errorf("lease %d of the batch: %w", i, refusal)
		} else if l := leases[i]; l.follows && l.claim != nil {
			// It has no renewals that would show this.
			go l.claim.guard(l.ctx, l.claim.token, func() { l.lose(ClaimDeleted, nil) })
		}
	}
	return leases, errors.Join(refusals...)
}

func (c *Client) grant(ctx context.Context, specs []Spec) (leases []*Lease, refusals []error, err error) {
	request := &tenurepb.GrantRequest{Leases: make([]*tenurepb.NewLease, len(specs))}
	for i, spec := range specs {
		if request.Leases[i], err = spec.request(); err != nil {
			return nil, nil, err
		}
		// The server does not say when others renew the parent, so the child would have no deadline.
		if spec.TTL == 0 && c.held(spec.Parent) == nil {
			return nil, nil, invalid("this client does not hold the parent %x, or has lost it; give the child a TTL", spec.Parent)
		}
	}
	if len(specs) == 0 {
		return nil, nil, nil
	}
	type granted struct {
		*tenurepb.GrantResponse
		sent time.Duration
	}
	// A slow grant uses up the TTL, so short leases ask the other members earlier.
	headStart := min(headStart, c.timeout/4)
	if ttl := specs[0].TTL; ttl > 0 {
		headStart = min(headStart, ttl/4)
	}
	answer, err := race(ctx, c, headStart, c.timeout, func(ctx context.Context, m *member) (granted, error) {
		sent := now()
		response, err := m.leases.Grant(ctx, request)
		return granted{response, sent}, err
	})
	if err != nil {
		if ctx.Err() != nil || errors.Is(err, ErrUnavailable) {
			go c.abandon(request)
		}
		return nil, nil, err
	}
	if len(answer.Results) != len(specs) {
		return nil, nil, fmt.Errorf("tenure: the server has answered %d grants with %d results", len(specs), len(answer.Results))
	}
	leases, refusals = make([]*Lease, len(specs)), make([]error, len(specs))
	for i, result := range answer.Results {
		if refusal := result.GetRefusal(); refusal != nil {
			refusals[i] = refused(specs[i], refusal)
			continue
		}
		l := c.hold(specs[i], result.GetLease(), answer.Header.GetClusterId(), answer.sent)
		if refusals[i] = l.Err(); refusals[i] == nil {
			leases[i] = l
		}
	}
	return leases, refusals, nil
}

// abandon revokes what a request without an answer may have granted. If that fails, the leases expire or end with their parents.
func (c *Client) abandon(request *tenurepb.GrantRequest) {
	var ids []LeaseID
	for _, lease := range request.Leases {
		ids = append(ids, LeaseID(lease.Id))
	}
	_ = c.Revoke(c.ctx, "the grant got no answer", ids...)
}

func (c *Client) held(id LeaseID) *Lease {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leases[id]
}

func refused(spec Spec, refusal *tenurepb.Refusal) error {
	err := status.Error(codes.Code(refusal.Code), refusal.Message)
	switch {
	case isHeld(refusal):
		return &LockedError{Name: spec.Resource, Holder: refusal.HeldBy.GetHolder()}
	case code(err) == codes.NotFound && spec.Parent != 0:
		return &LostError{Lease: spec.Parent, Loss: LeaseEnded, Detail: err}
	}
	return typed(err)
}

// hold starts to renew a lease that was just granted.
func (c *Client) hold(spec Spec, granted *tenurepb.Lease, cluster uint64, sent time.Duration) *Lease {
	l := &Lease{client: c, id: LeaseID(granted.GetId()), cluster: cluster, ttl: millis(granted.GetTtlMs()), risk: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	remaining := millis(granted.GetRemainingMs())
	l.margin = remaining / 3
	for _, claimed := range granted.GetClaims() {
		if string(claimed.Resource) == spec.Resource {
			l.claim = newClaim(l, spec.Resource)
			l.claim.token = claimed.Token
		}
	}

	c.mu.Lock()
	l.parent = c.leases[spec.Parent]
	l.follows = l.parent != nil && spec.TTL == 0
	if spec.TTL != 0 {
		l.keeper = c.keeperFor(keeperKey{cluster, l.ttl})
		l.keeper.leases[l] = struct{}{}
		l.extend(sent, remaining)
		l.keeper.wakeUp()
	}
	c.leases[l.id] = l
	c.mu.Unlock()

	if parent := l.parent; parent != nil {
		parent.mu.Lock()
		if parent.children == nil {
			parent.children = map[*Lease]struct{}{}
		}
		parent.children[l] = struct{}{}
		parent.mu.Unlock()
	}
	switch {
	case c.ctx.Err() != nil:
		l.lose(Released, ErrClosed)
	case l.parent == nil && spec.TTL == 0:
		l.lose(ParentLost, nil)
	case l.parent != nil && l.parent.Err() != nil:
		l.lose(ParentLost, l.parent.Err())
	case granted.GetState() == tenurepb.State_STATE_UNSPECIFIED:
		l.lose(LeaseEnded, nil)
	case spec.Resource != "" && l.claim == nil:
		l.lose(ClaimDeleted, nil)
	}
	return l
}

// Revoke revokes leases of any holder, with their children. Leases that have already ended are no error.
func (c *Client) Revoke(ctx context.Context, reason string, ids ...LeaseID) error {
	if err := checkText("reason", reason); err != nil {
		return err
	}
	var all []int64
	for _, id := range ids {
		if l := c.held(id); l != nil {
			l.lose(Released, nil)
		}
		all = append(all, int64(id))
	}
	for batch := range slices.Chunk(all, batchMax) {
		_, err := call(ctx, c, func(ctx context.Context, m *member) (*tenurepb.RevokeResponse, error) {
			return m.leases.Revoke(ctx, &tenurepb.RevokeRequest{Ids: batch, Reason: reason})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// List returns the matching leases of all pages of the lease table.
func (c *Client) List(ctx context.Context, filter *tenurepb.ListRequest) ([]*tenurepb.Lease, error) {
	var leases []*tenurepb.Lease
	for page := filter.GetPage(); ; {
		request := &tenurepb.ListRequest{}
		proto.Merge(request, filter)
		request.Page = page
		response, err := call(ctx, c, func(ctx context.Context, m *member) (*tenurepb.ListResponse, error) {
			return m.leases.List(ctx, request)
		})
		if err != nil {
			return nil, err
		}
		leases = append(leases, response.Leases...)
		if page = response.NextPage; len(page) == 0 {
			return leases, nil
		}
	}
}

// checkText also keeps gRPC from failing with an error that looks like a broken connection.
func checkText(what, text string) error {
	if len(text) > textBytesMax || !utf8.ValidString(text) {
		return invalid("the %s must be UTF-8 of at most %d bytes", what, textBytesMax)
	}
	return nil
}

// briefly runs a cleanup in the background, and waits for it unless the cluster is slow.
func briefly(cleanUp func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		cleanUp()
	}()
	select {
	case <-done:
	case <-time.After(time.Second):
	}
}
