// A copy of the keys with a prefix, whose answers have a maximum age.

package tenure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// progressPause is the pause before the progress of a watch is requested again. There is no answer while the watch lags behind.
const progressPause = 100 * time.Millisecond

type keyValues map[string]*mvccpb.KeyValue

func (k keyValues) apply(event *clientv3.Event) {
	if event.Type == clientv3.EventTypeDelete {
		delete(k, string(event.Kv.Key))
	} else {
		k[string(event.Kv.Key)] = event.Kv
	}
}

func (c *Client) load(ctx context.Context, prefix string) (keyValues, *pb.ResponseHeader, error) {
	s := prefixSpan(prefix)
	response, err := c.read(ctx, &pb.RangeRequest{Key: s.key, RangeEnd: s.end})
	keys := keyValues{}
	for _, kv := range response.GetKvs() {
		keys[string(kv.Key)] = kv
	}
	return keys, response.GetHeader(), err
}

// Cache answers from memory. An answer includes all changes that were acknowledged longer ago than the maximum age. If the copy may be
// older, the cache asks the cluster first, and fails if that is unreachable. Do not modify the keys and values that it returns.
type Cache struct {
	client   *Client
	prefix   string
	maxAge   time.Duration
	ctx      context.Context
	cancel   context.CancelFunc
	progress chan struct{}

	mu       sync.RWMutex
	keys     keyValues
	cluster  uint64
	revision int64
	// askedAt is when the last linearizable read was sent whose revision the copy has reached.
	askedAt time.Duration
	// These channels are closed and replaced when the revision has advanced, and when keys have changed.
	advanced, changed chan struct{}
}

// NewCache reads all keys with a prefix, and keeps them up to date until [Cache.Close]. The context limits only this call. With a
// maximum age of 0, each read asks the cluster.
func (c *Client) NewCache(ctx context.Context, prefix string, maxAge time.Duration) (*Cache, error) {
	if maxAge < 0 {
		return nil, invalid("the maximum age must not be negative, but is %v", maxAge)
	}
	cache := &Cache{client: c, prefix: prefix, maxAge: maxAge, progress: make(chan struct{}, 1)}
	cache.advanced, cache.changed = make(chan struct{}), make(chan struct{})
	if err := cache.load(ctx); err != nil {
		return nil, err
	}
	cache.ctx, cache.cancel = context.WithCancel(c.ctx)
	go cache.run()
	return cache, nil
}

// Close stops the updates. Reads then fail with [ErrClosed].
func (c *Cache) Close() { c.cancel() }

// Get returns a key with its value, or nil if it does not exist. The key includes the prefix.
func (c *Cache) Get(ctx context.Context, key string) (*mvccpb.KeyValue, error) {
	if err := c.prepare(ctx, key); err != nil {
		return nil, err
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.keys[key], nil
}

// List returns the keys with a prefix in their order, as of one revision. The prefix includes that of the cache.
func (c *Cache) List(ctx context.Context, prefix string) ([]*mvccpb.KeyValue, error) {
	if err := c.prepare(ctx, prefix); err != nil {
		return nil, err
	}
	var list []*mvccpb.KeyValue
	c.mu.RLock()
	for key, kv := range c.keys {
		if strings.HasPrefix(key, prefix) {
			list = append(list, kv)
		}
	}
	c.mu.RUnlock()
	slices.SortFunc(list, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return list, nil
}

// Age returns how old the copy may be.
func (c *Cache) Age() time.Duration {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return now() - c.askedAt
}

// Changed returns a channel that is closed at the next change. Call it before you read, so that you miss none.
func (c *Cache) Changed() <-chan struct{} {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.changed
}

func (c *Cache) prepare(ctx context.Context, key string) error {
	switch {
	case !strings.HasPrefix(key, c.prefix):
		return invalid("this cache has only keys that begin with %q, not %q", c.prefix, key)
	case c.ctx.Err() != nil:
		return ErrClosed
	case c.Age() >= c.maxAge-c.maxAge/100:
		return c.refresh(ctx)
	}
	return nil
}

var errBehind = fmt.Errorf("%w: the cache cannot catch up with it", ErrUnavailable)

// refresh waits until the copy has reached the current revision of the cluster.
func (c *Cache) refresh(ctx context.Context) error {
	c.mu.RLock()
	before := c.revision
	c.mu.RUnlock()
	sent := now()
	newest, err := c.client.revision(ctx, prefixSpan(c.prefix).key)
	if err != nil {
		return err
	}
	for timeout := time.After(c.client.timeout); ; {
		c.mu.Lock()
		isReplaced := newest.ClusterId != c.cluster || newest.Revision < before
		hasReached, advanced := !isReplaced && c.revision >= newest.Revision, c.advanced
		if hasReached {
			c.askedAt = max(c.askedAt, sent)
		}
		c.mu.Unlock()
		if hasReached {
			return nil
		} else if isReplaced {
			return errBehind
		}
		select {
		case c.progress <- struct{}{}:
		default:
		}
		select {
		case <-advanced:
		case <-time.After(progressPause):
		case <-timeout:
			return errBehind
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (c *Cache) load(ctx context.Context) error {
	sent := now()
	keys, header, err := c.client.load(ctx, c.prefix)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keys, c.cluster, c.revision, c.askedAt = keys, header.ClusterId, header.Revision, sent
	announce(&c.advanced)
	announce(&c.changed)
	return nil
}

// run reads all keys again whenever the watch cannot continue, for example after a compaction or a restore.
func (c *Cache) run() {
	for c.ctx.Err() == nil {
		ctx, cancel := context.WithCancel(c.ctx)
		go func() {
			// Two successive attempts may fail before readers must wait.
			for sleep(ctx, min(max(c.maxAge/3, 50*time.Millisecond), 5*time.Second)) {
				if errors.Is(c.refresh(ctx), errBehind) {
					cancel()
				}
			}
		}()
		// If an error persists, readers get it from refresh.
		_ = c.client.watch(ctx, []span{prefixSpan(c.prefix)}, c.revision, c.progress, c.apply)
		cancel()
		for pause := retryPause; sleep(c.ctx, pause) && c.load(c.ctx) != nil; {
			pause = time.Second
		}
	}
}

func (c *Cache) apply(events []*clientv3.Event, revision int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, event := range events {
		c.keys.apply(event)
	}
	c.revision = revision
	announce(&c.advanced)
	if len(events) > 0 {
		announce(&c.changed)
	}
	return true
}

func announce(channel *chan struct{}) {
	close(*channel)
	*channel = make(chan struct{})
}
