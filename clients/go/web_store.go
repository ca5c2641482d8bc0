// Creates, reads, changes and ends web sessions. Each is a lease with two keys: its content, and an entry in the index by user.

package tenure

import (
	"context"
	"errors"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// readsPerTxn is below the default limit for the operations in a transaction.
const readsPerTxn = 100

// ErrNoWebSession means that a web session has ended, or never existed. No other error means that the visitor is signed out.
var ErrNoWebSession = errors.New("tenure: the web session has ended, or never existed")

// WebSessions stores what a website knows about its visitors. It always reads from the cluster, so it never returns an ended session.
// The package tenurehttp has middleware for it.
type WebSessions struct {
	client  *Client
	keys    webKeys
	touches *touches
}

// NewWebSessionsIn returns the store of one application. Its tokens are valid only in this namespace. The name has 1 to 64 characters of
// A-Za-z0-9._- and starts with a letter or digit.
//
// Use one store for the whole program, because it batches renewals. The user must be allowed to read and write the prefix
// /web-sessions/NAMESPACE/.
func (c *Client) NewWebSessionsIn(namespace string) (*WebSessions, error) {
	keys, err := webKeysIn(namespace)
	if err != nil {
		return nil, err
	}
	return &WebSessions{client: c, keys: keys, touches: newTouches(c)}, nil
}

// Create creates a session. Unless the lifetime is 0, the session ends after that time even if it is in use.
func (w *WebSessions) Create(ctx context.Context, content WebContent, lifetime time.Duration) (WebToken, *WebSession, error) {
	token := newWebToken()
	s := &WebSession{ID: token.ID(), WebContent: content, keys: w.keys}
	if lifetime != 0 && lifetime < webTimeMin {
		return WebToken{}, nil, invalid("the lifetime of a session must be 0 or at least %v, not %v", webTimeMin, lifetime)
	} else if err := s.normalize(); err != nil {
		return WebToken{}, nil, err
	}
	granted, err := w.grant(ctx, s.Idle, lifetime, s.entries())
	if err != nil {
		return WebToken{}, nil, err
	}
	s.lease = LeaseID(granted.Id)
	return token, s, nil
}

// Get returns a session, or [ErrNoWebSession]. It does not restart the idle timeout.
func (w *WebSessions) Get(ctx context.Context, id WebSessionID) (*WebSession, error) {
	found, err := w.client.Get(ctx, w.keys.session(id))
	if err != nil {
		return nil, err
	} else if len(found.Kvs) == 0 {
		return nil, ErrNoWebSession
	}
	return parseWebSession(w.keys, id, found.Kvs[0])
}

// Touch restarts the idle timeout, because the session is in use. It does not show whether the session still exists.
//
// Renewals are collected for a tenth of the idle timeout. If less than a fifth may be left, Touch renews the session before it returns.
// [Client.Close] sends the collected renewals.
func (w *WebSessions) Touch(ctx context.Context, session *WebSession) error {
	if session == nil || session.lease == 0 {
		return invalid("pass a session that the store has returned")
	} else if session.keys != w.keys {
		return invalid("the session belongs to another namespace")
	}
	return w.touches.touch(ctx, session.lease, session.Idle)
}

// Change passes the current content to change, and stores the result. If another request has changed the session meanwhile, change is
// called again, so no change is lost. If it returns an error, nothing is stored.
//
// The changes of one client to one session run in turn, so each costs one write. If change blocks, the others continue without it.
func (w *WebSessions) Change(ctx context.Context, id WebSessionID, change func(*WebContent) error) (*WebSession, error) {
	return w.replace(ctx, id, id, change)
}

// Rotate gives a session a new token. The old one is invalid at once. Do this before you set the user, so that a token that someone else
// has planted is useless.
func (w *WebSessions) Rotate(ctx context.Context, id WebSessionID) (WebToken, *WebSession, error) {
	token := newWebToken()
	s, err := w.replace(ctx, id, token.ID(), func(*WebContent) error { return nil })
	if err != nil {
		return WebToken{}, nil, err
	}
	return token, s, nil
}

// leaseFor returns a lease whose TTL is the new idle timeout. The server never shortens the remaining time, so that needs a new lease.
func (w *WebSessions) leaseFor(ctx context.Context, lease LeaseID, oldIdle, idle time.Duration) (LeaseID, error) {
	if idle == oldIdle {
		return lease, nil
	} else if idle > oldIdle {
		return lease, w.touches.renew(ctx, []int64{int64(lease)}, idle, 0, true)
	}
	old, err := w.client.List(ctx, &tenurepb.ListRequest{Ids: []int64{int64(lease)}})
	if len(old) == 0 {
		return lease, err
	}
	lifetime := millis(old[0].LifetimeMs)
	if lifetime != 0 {
		// The date of a grant shows the server's clock, which may differ from that of this machine.
		clock, err := w.grant(ctx, webTimeMin, 0, nil)
		if err != nil {
			return 0, err
		}
		lifetime = max(lifetime-millis(uint64(max(clock.GrantedAtUnixMs-old[0].GrantedAtUnixMs, 0))), ttlMin)
	}
	granted, err := w.grant(ctx, idle, lifetime, nil)
	return LeaseID(granted.GetId()), err
}

func (w *WebSessions) grant(ctx context.Context, idle, lifetime time.Duration, keys map[string]string) (unheld, error) {
	request := &tenurepb.NewLease{TtlMs: uint64(idle.Milliseconds()), LifetimeMs: uint64(lifetime.Milliseconds()), Forget: true}
	for key, value := range keys {
		request.Keys = append(request.Keys, &tenurepb.KeyValue{Key: []byte(key), Value: []byte(value)})
	}
	granted, err := w.client.grantUnheld(ctx, request)
	if err == nil {
		w.touches.know(granted.Id, granted.deadline)
	}
	return granted, err
}

// OfUser returns the sessions of a user, in the order of their IDs.
func (w *WebSessions) OfUser(ctx context.Context, user string) ([]*WebSession, error) {
	index, err := w.client.Get(ctx, w.keys.index(user), clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	var sessions []*WebSession
	for entries := range slices.Chunk(index.Kvs, readsPerTxn) {
		var ids []WebSessionID
		var reads []clientv3.Op
		for _, entry := range entries {
			if id, err := ParseWebSessionID(string(entry.Key[len(w.keys.index(user)):])); err == nil {
				ids, reads = append(ids, id), append(reads, clientv3.OpGet(w.keys.session(id)))
			}
		}
		found, _, err := w.client.readTogether(ctx, reads)
		if err != nil {
			return nil, err
		}
		for i, keys := range found {
			// It may have ended since the index was read.
			for _, kv := range keys {
				s, err := parseWebSession(w.keys, ids[i], kv)
				if err != nil {
					return nil, err
				}
				sessions = append(sessions, s)
			}
		}
	}
	return sessions, nil
}

// End ends a session. It is no error if it has already ended. Afterwards, no strict cache has it.
func (w *WebSessions) End(ctx context.Context, id WebSessionID) error {
	_, err := w.end(ctx, w.keys.session(id))
	return err
}

// EndAll ends all sessions that a user has now, for example after a change of the password. It returns how many there were.
func (w *WebSessions) EndAll(ctx context.Context, user string) (int, error) {
	if user == "" {
		return 0, invalid("the user must not be empty")
	}
	return w.end(ctx, w.keys.index(user), clientv3.WithPrefix())
}

// end revokes the leases of the keys that it finds first, until these keys are gone. Concurrent changes may move them to other leases.
func (w *WebSessions) end(ctx context.Context, key string, options ...clientv3.OpOption) (int, error) {
	first := map[string]bool{}
	for isFirst := true; ; isFirst = false {
		found, err := w.client.Get(ctx, key, options...)
		if err != nil {
			return 0, err
		}
		var leases []LeaseID
		for _, kv := range found.Kvs {
			if kv.Lease != 0 && (isFirst || first[string(kv.Key)]) {
				first[string(kv.Key)], leases = true, append(leases, LeaseID(kv.Lease))
			}
		}
		if len(leases) == 0 {
			return len(first), w.awaitCaches(ctx)
		} else if err := w.client.Revoke(ctx, "", leases...); err != nil {
			return 0, err
		}
	}
}

// awaitCaches sends a write that changes nothing. Another request may have ended a session that a strict cache still has, and only the
// response to a write waits for the caches.
func (w *WebSessions) awaitCaches(ctx context.Context) error {
	_, err := call(ctx, w.client, func(ctx context.Context, m *member) (*clientv3.DeleteResponse, error) {
		return m.etcd.Delete(ctx, w.keys.sessions())
	})
	if isDenied(err) {
		// This user cannot end any session.
		return nil
	}
	return err
}
