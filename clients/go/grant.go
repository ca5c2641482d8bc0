// Grants leases.

package tenure

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	ttlMin = 100 * time.Millisecond
	// ttlMax is the server's limit, about 285 years.
	ttlMax = 9_000_000_000 * time.Second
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
	// Reserved lets only this user and the role root renew the lease, revoke it, and attach keys. It needs authentication.
	Reserved bool
	// HolderOnly lets only programs with the [Lease.Secret] renew the lease, also without authentication. It needs a TTL.
	HolderOnly bool
	// Secret is the secret of a holder-only lease: random text of 16 to 256 bytes. By default, each call chooses one for its leases.
	Secret string
	// Adapt makes the TTL follow the delays of renewals. The first TTL is still the field TTL.
	Adapt TTLRange
	// Forget does not keep the lease in the table after it ends. Use it for many short leases, which would push out all others.
	Forget bool

	// witness is for one lease only.
	witness *witnessRequest
}

func (s Spec) request() (*tenurepb.NewLease, error) {
	if s.TTL < ttlMin && (s.TTL != 0 || s.Parent == 0) {
		return nil, invalid("the TTL must be at least %v, or 0 for a child, not %v", ttlMin, s.TTL)
	}
	if s.Grace < 0 || s.Lifetime != 0 && s.Lifetime < time.Millisecond {
		return nil, invalid("the grace period and the lifetime must be 0 or at least 1ms, not %v and %v", s.Grace, s.Lifetime)
	}
	if s.Adapt != (TTLRange{}) && (s.TTL == 0 || s.Adapt.Min < ttlMin || s.Adapt.Max < s.Adapt.Min || s.Adapt.Max > ttlMax) {
		return nil, invalid("an adaptive TTL needs a first TTL, and limits with %v <= Min <= Max, not %+v", ttlMin, s.Adapt)
	}
	if s.Secret != "" && (!s.HolderOnly || len(s.Secret) < 16 || checkText("secret", s.Secret) != nil) {
		return nil, invalid("a secret needs HolderOnly, and must be UTF-8 of 16 to %d bytes", textBytesMax)
	}
	request := &tenurepb.NewLease{
		// With its own ID, a client can repeat the request.
		Id:    rand.Int64N(math.MaxInt64) + 1,
		TtlMs: uint64(s.TTL.Milliseconds()), GraceMs: uint64(s.Grace.Milliseconds()), LifetimeMs: uint64(s.Lifetime.Milliseconds()),
		Holder: s.Holder, Parent: int64(s.Parent), Resource: []byte(s.Resource), Value: []byte(s.Value), OnlyIfFree: s.OnlyIfFree,
		Reserved: s.Reserved, HolderOnly: s.HolderOnly, Secret: s.Secret, Forget: s.Forget, ReleaseHash: s.witness.hash(),
	}
	for key, value := range s.Keys {
		request.Keys = append(request.Keys, &tenurepb.KeyValue{Key: []byte(key), Value: []byte(value)})
	}
	return request, errors.Join(checkText("holder", s.Holder), checkValue(s.Value))
}

// Grant returns a lease that renews itself. With a resource, it waits until the lease holds it, and the lease is lost if its claim is
// deleted. The context limits only this call.
func (c *Client) Grant(ctx context.Context, spec Spec) (*Lease, error) {
	var leases []*Lease
	var refusals []error
	err := throughLockWait(ctx, spec.OnlyIfFree, func() (err error) {
		leases, refusals, err = c.grant(ctx, []Spec{spec})
		return err
	})
	if err != nil {
		return nil, err
	}
	l := leases[0]
	if l == nil || l.claim == nil {
		return l, refusals[0]
	}
	revision, err := l.claim.wait(ctx, nil, false)
	if err != nil {
		awaitCleanupAfter(ctx, func() { _ = l.Revoke(c.ctx, "gave up waiting") })
		return nil, err
	}
	go l.claim.guard(l.ctx, revision, l.loseClaim)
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
			go l.claim.guard(l.ctx, l.claim.token, l.loseClaim)
		}
	}
	return leases, errors.Join(refusals...)
}

// GrantDetached grants a lease that this client does not renew. The lease and its keys outlive the program, and end after the TTL or
// with the parent. It never waits for a resource. A grant with keys or a resource, or without a TTL, is applied at most
// once: if no member answers in time, the error is [ErrUnknownOutcome].
func (c *Client) GrantDetached(ctx context.Context, spec Spec) (LeaseID, error) {
	if spec.Adapt != (TTLRange{}) || spec.HolderOnly && spec.Secret == "" {
		return 0, invalid("a detached lease cannot adapt its TTL, and needs a Secret if it is holder-only")
	}
	spec.OnlyIfFree = spec.Resource != ""
	lease, err := spec.request()
	if err = cmp.Or(err, context.Cause(ctx)); err != nil {
		return 0, err
	}
	answer, err := c.sendUnheldGrant(ctx, lease)
	if err != nil {
		return 0, err
	} else if refusal := answer.Results[0].GetRefusal(); refusal != nil {
		return 0, refused(spec, refusal)
	}
	return LeaseID(lease.Id), nil
}

// PutWithTTL writes a key that outlives the program, and expires after the TTL. It returns the key's new lease, as [Client.GrantDetached]
// does.
func (c *Client) PutWithTTL(ctx context.Context, key, value string, ttl time.Duration) (LeaseID, error) {
	return c.GrantDetached(ctx, Spec{TTL: ttl, Keys: map[string]string{key: value}})
}

func (c *Client) grant(ctx context.Context, specs []Spec) (leases []*Lease, refusals []error, err error) {
	// A parent can be lost before the answer arrives.
	requests, parents := make([]*tenurepb.NewLease, len(specs)), make([]*Lease, len(specs))
	// Leases with the same secret are renewed in one message.
	secret := cryptorand.Text()
	for i := range specs {
		spec := &specs[i]
		if spec.HolderOnly {
			spec.Secret = cmp.Or(spec.Secret, secret)
		}
		if spec.Resource != "" && c.releasesOnExit {
			spec.witness = newWitnessRequest("")
		}
		if requests[i], err = spec.request(); err != nil {
			return nil, nil, err
		}
		// The server does not say when others renew the parent, so the child would have no deadline.
		if parents[i] = c.held(spec.Parent); spec.TTL == 0 && parents[i] == nil {
			return nil, nil, invalid("this client does not hold the parent %x, or has lost it; give the child a TTL", spec.Parent)
		}
	}
	if len(specs) == 0 {
		return nil, nil, nil
	}
	pending := new(pendingAttempts)
	answer, err := c.sendGrant(ctx, pending, requests...)
	if err != nil {
		if ctx.Err() != nil || errors.Is(err, ErrUnavailable) || !pending.isSettled() {
			go c.abandon(pending, requests...)
		}
		return nil, nil, err
	}
	leases, refusals = make([]*Lease, len(specs)), make([]error, len(specs))
	for i, result := range answer.Results {
		if refusal := result.GetRefusal(); refusal != nil {
			refusals[i] = refused(specs[i], refusal)
			continue
		}
		l := c.hold(specs[i], parents[i], result.GetLease(), answer.Header.GetClusterId(), answer.sent)
		if refusals[i] = l.Err(); refusals[i] == nil {
			leases[i] = l
		} else {
			c.revoker.add(revocation{reason: "lost before its grant was answered", release: true, secret: l.Secret()}, int64(l.id))
		}
	}
	c.leaseMonitor.addOrphans(pending, requests...)
	return leases, refusals, nil
}

type grantAnswer struct {
	*tenurepb.GrantResponse
	sent time.Duration
}

// sendGrant asks other members too if one does not answer.
func (c *Client) sendGrant(ctx context.Context, pending *pendingAttempts, leases ...*tenurepb.NewLease) (grantAnswer, error) {
	p := c.defaultTimeouts()
	if ttl := millis(leases[0].TtlMs); ttl > 0 {
		// A slow grant uses up the TTL, so short leases ask the other members earlier.
		p.hedgeDelay, p.hedgeDelayMax = min(p.hedgeDelay, ttl/4), min(p.hedgeDelayMax, ttl/4)
	}
	attempt := grantAttempt(leases...)
	// The claim of a child without a TTL is like that of a lock: if it arrives late, the lease monitor removes it.
	needsID := func(lease *tenurepb.NewLease) bool {
		return len(lease.Keys) > 0 || len(lease.Resource) > 0 && lease.TtlMs > 0
	}
	if slices.ContainsFunc(leases, needsID) {
		w := writeWithID[grantAnswer]{client: c, callTimeouts: p, pendingAttempts: pending, attempt: attempt}
		if answer, err := w.send(ctx); w.isUnknown && ctx.Err() == nil && c.ctx.Err() == nil && !errors.Is(err, ErrUnavailable) {
			// After this error, the caller revokes the leases.
			return answer, fmt.Errorf("%w: %w", ErrUnavailable, err)
		} else if err != errNoReceipts {
			return answer, err
		}
	}
	return callAt(ctx, c, p, tracked(pending, attempt))
}

// sendUnheldGrant needs a write ID to repeat a grant, unless the lease is empty and expires. A late attempt could bring back keys
// that were deleted since.
func (c *Client) sendUnheldGrant(ctx context.Context, lease *tenurepb.NewLease) (grantAnswer, error) {
	if lease.TtlMs > 0 && len(lease.Keys) == 0 && len(lease.Resource) == 0 {
		return c.sendGrant(ctx, new(pendingAttempts), lease)
	}
	return write(ctx, c, grantAttempt(lease))
}

// grantAttempt returns one result for each lease.
func grantAttempt(leases ...*tenurepb.NewLease) attemptFunc[grantAnswer] {
	firstSent := sync.OnceValue(now)
	return func(ctx context.Context, m *member) (grantAnswer, error) {
		// The first renewal must not wait for its connection.
		m.renewals.conn.Load().Connect()
		sent := now()
		if ctx.Value(writeIDKey{}) != nil {
			// The response may be that of the first attempt, with the time that remained then.
			sent = firstSent()
		}
		response, err := m.leases.Grant(ctx, &tenurepb.GrantRequest{Leases: leases})
		if err == nil && len(response.Results) != len(leases) {
			err = fmt.Errorf("tenure: the server has answered %d grants with %d results", len(leases), len(response.Results))
		}
		return grantAnswer{response, sent}, lockedIfRestored(string(leases[0].Resource), err)
	}
}

func (c *Client) held(id LeaseID) *Lease {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leases[id]
}

func refused(spec Spec, refusal *tenurepb.Refusal) error {
	err := status.Error(codes.Code(refusal.Code), refusal.Message)
	switch {
	case refusal.Reason == "RESOURCE_HELD":
		// HeldBy is missing if the holder has just ended, or is a key without a lease.
		return &LockedError{Name: spec.Resource, Holder: refusal.HeldBy.GetHolder()}
	case code(err) == codes.NotFound && spec.Parent != 0:
		return &LostError{Lease: spec.Parent, Loss: LeaseEnded, Detail: err}
	}
	return typed(err)
}

// hold starts to renew a lease that was just granted.
func (c *Client) hold(spec Spec, parent *Lease, granted *tenurepb.Lease, cluster uint64, sent time.Duration) *Lease {
	spec.Keys = nil
	ttl := millis(granted.GetTtlMs())
	l := &Lease{client: c, id: LeaseID(granted.GetId()), cluster: cluster, spec: spec, risk: make(chan struct{}), slowest: ttl / delaysPerTTL}
	l.renewalParams = renewalParams{cluster: cluster, ttl: ttl, secret: spec.Secret, adapts: spec.Adapt != TTLRange{}}
	l.next = scheduledRenewal{lease: l, index: -1}
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	for _, claimed := range granted.GetClaims() {
		if string(claimed.Resource) == spec.Resource {
			l.claim = newClaim(l, l.id, spec.Resource)
			l.claim.token = claimed.Token
		}
	}

	l.parent, l.witnessed = parent, c.tellWitness(spec.witness, granted)
	l.follows = l.parent != nil && spec.TTL == 0
	if spec.TTL != 0 {
		l.renewed(ttl, sent, sent, millis(granted.GetRemainingMs()))
	} else if l.follows && l.claim == nil {
		c.leaseMonitor.add(l)
	}
	c.mu.Lock()
	// forget runs after the context has ended, and may have run already.
	if l.ctx.Err() == nil {
		c.leases[l.id] = l
	}
	c.mu.Unlock()

	if parent != nil {
		parent.mu.Lock()
		if parent.children == nil {
			parent.children = map[*Lease]struct{}{}
		}
		if l.ctx.Err() == nil {
			parent.children[l] = struct{}{}
		}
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

// checkText also keeps gRPC from failing with an error that looks like a broken connection.
func checkText(what, text string) error {
	if len(text) > textBytesMax || !utf8.ValidString(text) {
		return invalid("the %s must be UTF-8 of at most %d bytes", what, textBytesMax)
	}
	return nil
}
