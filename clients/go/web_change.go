// Changes a web session. Concurrent changes of one session wait in a queue of the client, and each starts from the result of the previous
// one. So each costs one write. The queue only saves requests: every write still compares the revision of the session.

package tenure

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// A change function that runs for longer than this lets the next caller start, because it may be waiting for that caller. The time
	// doubles with each call, so that a function that is merely slow is not overtaken forever.
	yieldAfterMin, yieldAfterMax = 100 * time.Millisecond, 2 * time.Second
	// The pause after a conflict with another client is random. Its limit doubles with each conflict.
	conflictPauseMin, conflictPauseMax = 10 * time.Millisecond, 500 * time.Millisecond
)

// changeQueues has a queue for the key of each session that is being changed.
type changeQueues struct {
	mu    sync.Mutex
	byKey map[string]*changeQueue
}

type changeQueue struct {
	callerCount int // guarded by changeQueues.mu
	// mutex has a value while a caller works. It guards the following fields.
	mutex chan struct{}
	// latest is the result of the last read or write, or nil. sentAt is when that request was sent.
	latest *WebSession
	sentAt time.Duration
	// isUnavailable says that the last request has timed out.
	isUnavailable bool
}

func (all *changeQueues) join(key string) *changeQueue {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKey == nil {
		all.byKey = map[string]*changeQueue{}
	}
	if all.byKey[key] == nil {
		all.byKey[key] = &changeQueue{mutex: make(chan struct{}, 1)}
	}
	all.byKey[key].callerCount++
	return all.byKey[key]
}

func (all *changeQueues) leave(key string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byKey[key].callerCount--; all.byKey[key].callerCount == 0 {
		delete(all.byKey, key)
	}
}

// webChange is one call that changes a session, or gives it a new ID.
type webChange struct {
	store             *WebSessions
	queue             *changeQueue
	id, newID         WebSessionID
	change            func(*WebContent) error
	began, yieldAfter time.Duration
	hasMutex          bool
}

func (w *WebSessions) replace(ctx context.Context, id, newID WebSessionID, change func(*WebContent) error) (*WebSession, error) {
	queue := w.client.changeQueues.join(w.keys.session(id))
	defer w.client.changeQueues.leave(w.keys.session(id))
	c := webChange{store: w, queue: queue, id: id, newID: newID, change: change, began: now(), yieldAfter: yieldAfterMin}
	defer c.unlock()
	for pause := conflictPauseMin; ; pause = min(2*pause, conflictPauseMax) {
		old, changed, err := c.prepare(ctx)
		if err != nil {
			return nil, err
		}
		if isStored, err := c.write(ctx, old, changed); err != nil {
			return nil, err
		} else if isStored {
			return changed, nil
		}
		sleep(ctx, rand.N(pause))
	}
}

// prepare applies the change function to the newest known version. Unless it fails, the caller has the mutex afterwards.
func (c *webChange) prepare(ctx context.Context) (old, changed *WebSession, _ error) {
	for {
		latest, err := c.read(ctx)
		if err != nil {
			return nil, nil, err
		} else if old != nil && old.revision == latest.revision {
			return old, changed, nil
		}
		old = latest
		changed = old.clone()
		changed.ID = c.newID
		if err := c.callFunction(&changed.WebContent); err != nil {
			return nil, nil, err
		} else if err := changed.normalize(); err != nil {
			return nil, nil, err
		}
	}
}

// read takes the mutex, and returns a version that was current at some time during this call. An older one could hide a sign-out.
func (c *webChange) read(ctx context.Context) (*WebSession, error) {
	if err := c.lock(ctx); err != nil {
		return nil, err
	} else if c.queue.latest != nil && c.queue.sentAt > c.began {
		return c.queue.latest, nil
	}
	sent := now()
	latest, err := c.store.Get(ctx, c.id)
	c.record(ctx, sent, latest, err)
	return latest, err
}

func (c *webChange) callFunction(content *WebContent) error {
	yield := time.AfterFunc(c.yieldAfter, func() { <-c.queue.mutex })
	defer func() { c.hasMutex = yield.Stop() }()
	c.yieldAfter = min(2*c.yieldAfter, yieldAfterMax)
	return c.change(content)
}

// write returns false after a conflict.
func (c *webChange) write(ctx context.Context, old, changed *WebSession) (isStored bool, err error) {
	if maps.Equal(old.entries(), changed.entries()) {
		return true, nil
	}
	sent := now()
	isStored, err = c.store.swap(ctx, old, changed)
	var latest *WebSession
	if isStored && c.newID == c.id {
		latest = changed.clone()
	}
	c.record(ctx, sent, latest, err)
	return isStored, err
}

// record passes the result of a request on to the next callers.
func (c *webChange) record(ctx context.Context, sent time.Duration, latest *WebSession, err error) {
	c.queue.latest = latest
	c.queue.sentAt = sent
	c.queue.isUnavailable = errors.Is(err, ErrUnavailable) && !hasEnded(ctx)
}

func (c *webChange) lock(ctx context.Context) error {
	if c.hasMutex {
		return nil
	}
	select {
	case c.queue.mutex <- struct{}{}:
		c.hasMutex = true
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// During an outage, the timeouts of the waiting callers must not add up.
	if client := c.store.client; c.queue.isUnavailable && now()-c.began > client.timeout/2 {
		return client.noAnswer(client.timeout)
	}
	return context.Cause(ctx)
}

func (c *webChange) unlock() {
	if c.hasMutex {
		<-c.queue.mutex
	}
}

// swap stores a changed session if the old version is still current. It sets the lease and the revision of the changed one.
func (w *WebSessions) swap(ctx context.Context, old, changed *WebSession) (isStored bool, err error) {
	if changed.lease, err = w.leaseFor(ctx, old.lease, old.Idle, changed.Idle); err != nil {
		return false, err
	}
	before, after, moves := old.entries(), changed.entries(), changed.lease != old.lease
	var writes []clientv3.Op
	for key := range before {
		if _, stays := after[key]; !stays {
			writes = append(writes, clientv3.OpDelete(key))
		}
	}
	for key, value := range after {
		if previous, had := before[key]; !had || previous != value || moves {
			writes = append(writes, clientv3.OpPut(key, value, clientv3.WithLease(changed.lease)))
		}
	}
	written, err := w.client.swap(ctx, w.keys.session(old.ID), old.revision, writes...)
	if err != nil {
		return false, err
	}
	changed.revision = written.Header.Revision
	// A lease without keys may as well expire if its revoke fails.
	if moves && written.Succeeded {
		_ = w.client.Revoke(ctx, "", old.lease)
	} else if moves {
		_ = w.client.Revoke(ctx, "", changed.lease)
	}
	return written.Succeeded, nil
}
