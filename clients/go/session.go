// Sessions, and how their goroutines take turns at a lock.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// sweepInterval is how often a session looks for claims that a delayed request has created.
const sweepInterval = 500 * time.Millisecond

// Session is a lease for locks and elections. If it is lost, so are they, and the program needs a new session.
type Session struct {
	*Lease

	mu    sync.Mutex
	turns map[string]*turn
	// strays has the names for which a request to enter the queue got no answer, by the key of the claim.
	strays map[string]string
}

// turn lets one goroutine at a time use the session's key for a name.
type turn struct {
	taken chan struct{}
	// users counts those that have or await the turn. contenders counts those of them that hold or want the lock.
	users, contenders int
}

// SessionOption configures a [Session].
type SessionOption func(*Spec)

// WithTTL sets how long others wait after a crash of this program. The default is 10 s, and the minimum is 100 ms.
func WithTTL(ttl time.Duration) SessionOption { return func(s *Spec) { s.TTL = ttl } }

// WithHolder sets the name that people see in the lease table. The default is PROGRAM@HOST.
func WithHolder(holder string) SessionOption { return func(s *Spec) { s.Holder = holder } }

// WithParent makes the session end with another lease.
func WithParent(parent LeaseID) SessionOption { return func(s *Spec) { s.Parent = parent } }

// NewSession grants the lease of a session. The context limits only this call.
func (c *Client) NewSession(ctx context.Context, options ...SessionOption) (*Session, error) {
	host, _ := os.Hostname()
	spec := Spec{TTL: 10 * time.Second, Holder: fmt.Sprintf("%.30s@%.100s", filepath.Base(os.Args[0]), host)}
	for _, option := range options {
		option(&spec)
	}
	lease, err := c.Grant(ctx, spec)
	if err != nil {
		return nil, err
	}
	return &Session{Lease: lease, turns: map[string]*turn{}}, nil
}

// Close ends the contexts of the session and its locks, and then revokes its lease.
func (s *Session) Close() error { return s.Revoke(context.Background(), "") }

// Lock waits for a lock, in the order of arrival. The context limits only the wait. If its deadline passes while someone else holds the
// lock, the error matches both [ErrLocked] and [context.DeadlineExceeded].
//
// Goroutines that share a session exclude each other too. So a holder must use [Lock.Reenter] instead of locking again.
func (s *Session) Lock(ctx context.Context, name string) (*Lock, error) {
	return s.lock(ctx, name, "", false)
}

// TryLock fails with a [LockedError] instead of waiting.
func (s *Session) TryLock(ctx context.Context, name string) (*Lock, error) {
	return s.lock(ctx, name, "", true)
}

func (s *Session) lock(ctx context.Context, name, value string, onlyIfFree bool) (*Lock, error) {
	if err := cmp.Or(checkName(name), checkValue(value), s.Err(), context.Cause(ctx)); err != nil {
		return nil, err
	}
	t, hasRivals := s.join(name, 1)
	if onlyIfFree && hasRivals {
		s.count(name, -1, -1)
		return nil, &LockedError{Name: name}
	}
	select {
	case t.taken <- struct{}{}:
	case <-s.ctx.Done():
		s.count(name, -1, -1)
		return nil, s.Err()
	case <-ctx.Done():
		s.count(name, -1, -1)
		if hasRivals && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return nil, &LockedError{Name: name, Err: ctx.Err()}
		}
		return nil, context.Cause(ctx)
	}

	c := newClaim(s.Lease, name)
	before, isStray, err := c.enter(ctx, value)
	if isStray {
		s.noteStray(c)
	}
	if err == nil {
		var revision int64
		if revision, err = c.wait(ctx, before, onlyIfFree); err == nil {
			return newLock(s, t, c, revision), nil
		}
	}
	s.count(name, 0, -1)
	if c.token == 0 && !isStray {
		s.pass(name, t)
	} else {
		briefly(func() { s.leaveSurely(c, t) })
	}
	return nil, cmp.Or(s.Err(), err)
}

// join adds a user of the turn for a name, and says whether there were contenders before.
func (s *Session) join(name string, contenders int) (t *turn, hasRivals bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t = s.turns[name]; t == nil {
		t = &turn{taken: make(chan struct{}, 1)}
		s.turns[name] = t
	}
	hasRivals = t.contenders > 0
	t.users++
	t.contenders += contenders
	return t, hasRivals
}

func (s *Session) count(name string, users, contenders int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.turns[name]
	t.contenders += contenders
	if t.users += users; t.users == 0 {
		delete(s.turns, name)
	}
}

func (s *Session) pass(name string, t *turn) {
	<-t.taken
	s.count(name, -1, 0)
}

// leaveSurely tries to delete a claim until the session is lost, and then passes the turn on.
func (s *Session) leaveSurely(c *claim, t *turn) {
	for s.Err() == nil && c.leave(s.ctx) != nil {
		sleep(s.ctx, headStart)
	}
	s.pass(c.name, t)
}

func (s *Session) noteStray(c *claim) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.strays == nil {
		s.strays = map[string]string{}
		go s.sweep()
	}
	s.strays[string(c.key)] = c.name
}

// sweep deletes claims that no goroutine has. A member that hung can apply a request to enter a queue long after the lock was
// released. That claim would block the lock as long as the session lives.
func (s *Session) sweep() {
	for sleep(s.ctx, sweepInterval) {
		// After an error, the next round tries again.
		leases, _ := s.client.List(s.ctx, &tenurepb.ListRequest{Ids: []int64{int64(s.id)}, Keys: true})
		for _, lease := range leases {
			for _, key := range lease.Keys {
				s.mu.Lock()
				name, isStray := s.strays[string(key)]
				isStray = isStray && s.turns[name] == nil
				s.mu.Unlock()
				if !isStray {
					continue
				}
				t, _ := s.join(name, 0)
				select {
				case t.taken <- struct{}{}:
					s.leaveSurely(newClaim(s.Lease, name), t)
				default:
					s.count(name, -1, 0)
				}
			}
		}
	}
}
