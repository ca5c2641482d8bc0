// An in-memory copy of the keys with a prefix, which a watch keeps up to date. If the copy may be older than the maximum age that the
// caller has set, a read asks the cluster first.

package tenure

import (
	"bytes"
	"context"
	"fmt"
	"math"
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

// isSmall says whether even a slow link carries all keys within a second.
func (k keyValues) isSmall() bool {
	size := 0
	for key, kv := range k {
		if size += len(key) + len(kv.Value); size > bytesPerSecondMin {
			return false
		}
	}
	return true
}

// withPrefix leaves out the keys that are being filled. The result is not sorted.
func (k keyValues) withPrefix(prefix string) (list []*mvccpb.KeyValue) {
	for key, kv := range k {
		if strings.HasPrefix(key, prefix) && !isFillMark(kv) {
			list = append(list, kv)
		}
	}
	return list
}

func sortedByKey(list []*mvccpb.KeyValue) []*mvccpb.KeyValue {
	slices.SortFunc(list, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return list
}

func (c *Client) load(ctx context.Context, prefix string) (keyValues, *pb.ResponseHeader, error) {
	return c.loadRange(ctx, prefixRange(prefix))
}

func (c *Client) loadRange(ctx context.Context, s keyRange) (keyValues, *pb.ResponseHeader, error) {
	response, err := c.read(ctx, &pb.RangeRequest{Key: s.key, RangeEnd: s.end})
	keys := keyValues{}
	for _, kv := range response.GetKvs() {
		keys[string(kv.Key)] = kv
	}
	return keys, response.GetHeader(), err
}

// Cache answers from memory. An answer includes all changes that were acknowledged longer ago than the maximum age. If the copy may be
// older, the cache asks the cluster first, and fails if that is unreachable. [Client.NewStrictCache] returns one that is never behind.
//
// Do not modify the keys and values that it returns.
type Cache struct {
	client   *Client
	prefix   string
	maxAge   time.Duration
	ctx      context.Context
	cancel   context.CancelFunc
	isStrict bool
	// fills maps the keys that a goroutine is filling to channels that are closed when it is done.
	fills    sync.Map
	watchdog *watchdog
	// outdated asks for a new copy.
	outdated chan struct{}
	// observe is optional; see newObservedCache.
	observe func(key string, kv *mvccpb.KeyValue)

	mu        sync.RWMutex
	keys      keyValues
	cluster   uint64
	historyID string
	revision  int64
	// The copy has all changes that were acknowledged before askedAt.
	askedAt time.Duration
	// heartbeat is the last one of the watch.
	heartbeat heartbeat
	// loadedAt is when the read of all keys was sent.
	loadedAt time.Duration
	// heardAt is when the last message of the watch arrived.
	heardAt time.Duration
	// lease is set while a strict cache has one.
	lease *strictLease
	// These channels are closed and replaced with each message of the watch, and when keys have changed.
	advanced, changed chan struct{}
}

// NewCache reads all keys with a prefix, and keeps them up to date until [Cache.Close]. The context limits only this call. With a
// maximum age of 0, each read asks the cluster.
func (c *Client) NewCache(ctx context.Context, prefix string, maxAge time.Duration) (*Cache, error) {
	if maxAge < 0 {
		return nil, invalid("the maximum age must not be negative, but is %v", maxAge)
	}
	cache := c.emptyCache(prefix)
	cache.maxAge = maxAge
	return cache.start(ctx)
}

// newObservedCache returns a cache without a maximum age. It calls observe for each key that may have changed, with nil for a deleted one,
// so that its user need not search all keys. It holds its mutex during these calls.
func (c *Client) newObservedCache(ctx context.Context, prefix string, observe func(string, *mvccpb.KeyValue)) (*Cache, error) {
	cache := c.emptyCache(prefix)
	cache.maxAge, cache.observe = math.MaxInt64, observe
	return cache.start(ctx)
}

func (c *Cache) start(ctx context.Context) (*Cache, error) {
	if err := c.load(ctx); err != nil {
		c.Close()
		return nil, err
	}
	go c.run()
	return c, nil
}

func (c *Client) emptyCache(prefix string) *Cache {
	cache := &Cache{client: c, prefix: prefix, watchdog: newWatchdog(), outdated: make(chan struct{}, 1)}
	cache.advanced, cache.changed = make(chan struct{}), make(chan struct{})
	cache.ctx, cache.cancel = context.WithCancel(c.ctx)
	return cache
}

// Close stops the updates. Reads then fail with [ErrClosed]. A strict cache releases its lease, so that writes no longer wait for it.
func (c *Cache) Close() {
	c.cancel()
	c.client.releases.remove(c)
	if lease := c.dropLease(); lease != nil {
		awaitCleanup(func() { c.release(lease) })
	}
}

// Get returns a key with its value, or nil if it does not exist. The key includes the prefix.
func (c *Cache) Get(ctx context.Context, key string) (*mvccpb.KeyValue, error) {
	kv, err := c.getOrMark(ctx, key)
	if isFillMark(kv) {
		return nil, nil
	}
	return kv, err
}

func (c *Cache) getOrMark(ctx context.Context, key string) (kv *mvccpb.KeyValue, err error) {
	err = c.read(ctx, key, false, func(keys keyValues) { kv = keys[key] })
	return kv, err
}

// List returns the keys with a prefix in their order, as of one revision. The prefix includes that of the cache.
func (c *Cache) List(ctx context.Context, prefix string) (list []*mvccpb.KeyValue, err error) {
	err = c.read(ctx, prefix, true, func(keys keyValues) { list = keys.withPrefix(prefix) })
	return sortedByKey(list), err
}

// snapshot returns all keys in their order, however old the copy is.
func (c *Cache) snapshot() []*mvccpb.KeyValue {
	c.mu.RLock()
	list := c.keys.withPrefix("")
	c.mu.RUnlock()
	return sortedByKey(list)
}

// reached returns the revision of the copy.
func (c *Cache) reached() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.revision
}

// Age returns how old the copy may be. For a strict cache, it is 0.
func (c *Cache) Age() time.Duration {
	if c.isStrict {
		return 0
	}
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

// read passes keys that are new enough to look. They include the given key, or all with this prefix.
func (c *Cache) read(ctx context.Context, key string, isPrefix bool, look func(keyValues)) error {
	switch {
	case !strings.HasPrefix(key, c.prefix):
		return invalid("this cache has only keys that begin with %q, not %q", c.prefix, key)
	case c.ctx.Err() != nil:
		return ErrClosed
	case !c.isStrict && c.Age() >= c.maxAge-c.maxAge/100:
		if err := c.refresh(ctx); err != nil {
			return err
		}
	}
	c.mu.RLock()
	if !c.isStrict || c.lease != nil && now() < c.lease.deadline {
		defer c.mu.RUnlock()
		look(c.keys)
		return nil
	}
	c.mu.RUnlock()
	// Without a lease, nothing shows that the copy is still of the same data.
	needed := keyRange{key: []byte(key)}
	if isPrefix {
		needed = prefixRange(key)
	}
	keys, _, err := c.client.loadRange(ctx, needed)
	look(keys)
	return err
}

var errBehind = fmt.Errorf("%w: the cache cannot catch up with it", ErrUnavailable)

// refresh waits until the copy has reached the current revision of the cluster. If the watch does not get there, it asks for a new copy.
func (c *Cache) refresh(ctx context.Context) error {
	c.mu.RLock()
	before, loadedAt, sent := c.revision, c.loadedAt, now()
	c.mu.RUnlock()
	newest, err := c.client.revision(ctx, prefixRange(c.prefix).key)
	if err != nil {
		return err
	}
	for began, wantsCopy := now(), false; ; {
		c.mu.Lock()
		isReplaced := newest.ClusterId != c.cluster || newest.Revision < before && c.loadedAt == loadedAt
		hasReached := !isReplaced && c.revision >= newest.Revision
		// Replaced data can have the same revision. A watch that still responds shows that the data is the same, and so does a lease.
		if hasReached && (c.heardAt >= sent || c.isStrict) {
			c.askedAt = max(c.askedAt, sent)
		}
		isCurrent, advanced := c.askedAt >= sent, c.advanced
		c.mu.Unlock()
		switch waited := now() - began; {
		case isCurrent:
			return nil
		case !wantsCopy && (isReplaced || waited > c.client.timeout && !c.watchdog.isReceiving()):
			began, wantsCopy = now(), true
			signal(c.outdated)
		case waited > c.client.timeout:
			return errBehind
		case hasReached:
			signal(c.watchdog.ping)
		case !isReplaced:
			signal(c.watchdog.progress)
		}
		select {
		case <-advanced:
		case <-time.After(progressPause):
		case <-c.ctx.Done():
			return ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (c *Cache) load(ctx context.Context) error {
	sent := now()
	// It is read first, so that it cannot belong to newer data than the keys.
	historyID, err := c.client.historyID(ctx)
	if err != nil {
		return err
	}
	keys, header, err := c.client.load(ctx, c.prefix)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.observe != nil {
		for _, oldOrNew := range []keyValues{c.keys, keys} {
			for key := range oldOrNew {
				c.observe(key, keys[key])
			}
		}
	}
	c.keys, c.cluster, c.revision, c.askedAt = keys, header.ClusterId, header.Revision, sent
	c.loadedAt, c.historyID = sent, historyID
	// Readers that waited for this copy may have asked for another one. Only a newer lease needs that.
	if c.lease == nil || c.isLeased() {
		select {
		case <-c.outdated:
		default:
		}
	}
	if c.lease != nil {
		c.lease.deadline = 0
	}
	c.settle()
	announce(&c.advanced)
	announce(&c.changed)
	return nil
}

// run reads all keys again whenever the watch cannot continue, for example after a compaction or a restore.
func (c *Cache) run() {
	for c.ctx.Err() == nil {
		ctx, cancel := context.WithCancel(c.ctx)
		go c.keepFresh(ctx)
		go func() {
			select {
			case <-c.outdated:
				cancel()
			case <-ctx.Done():
			}
		}()
		mirror := mirroring{watchdog: c.watchdog, confirm: c.noteHeartbeat}
		// A strict cache loses its lease if the data is replaced.
		if !c.isStrict {
			mirror.keys, mirror.historyID = c.keys, c.historyID
		}
		// If an error persists, readers get it from refresh.
		_ = c.client.watch(ctx, prefixRange(c.prefix), c.cluster, c.reached(), mirror, c.apply)
		cancel()
		for pause := retryPause; sleep(c.ctx, jittered(pause)) && c.load(c.ctx) != nil; {
			pause = min(max(2*pause, time.Second), 4*time.Second)
		}
	}
}

// keepFresh asks the cluster regularly unless heartbeats confirm the copy, so that readers need not wait.
func (c *Cache) keepFresh(ctx context.Context) {
	// Two successive attempts may fail before readers must wait.
	pause := min(max(c.maxAge/3, 50*time.Millisecond), 5*time.Second)
	for sleep(ctx, pause) {
		c.mu.RLock()
		isConfirmed := pause >= heartbeatOverdue && now()-c.askedAt < pause
		c.mu.RUnlock()
		if !isConfirmed {
			// If an error persists, readers get it too.
			_ = c.refresh(ctx)
		}
	}
}

func (c *Cache) noteHeartbeat(beat heartbeat) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.askedAt, c.heartbeat = max(c.askedAt, beat.confirmedAt), beat
}

// recentHeartbeat returns nil if the cluster has not confirmed the copy by a heartbeat lately.
func (c *Cache) recentHeartbeat() *heartbeat {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.heartbeat == (heartbeat{}) || now()-c.heartbeat.confirmedAt > heartbeatOverdue+time.Second {
		return nil
	}
	return new(c.heartbeat)
}

func (c *Cache) apply(events []*clientv3.Event, revision int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, event := range events {
		c.keys.apply(event)
		if c.observe != nil {
			key := string(event.Kv.Key)
			c.observe(key, c.keys[key])
		}
	}
	c.revision, c.heardAt = revision, now()
	announce(&c.advanced)
	if len(events) > 0 {
		announce(&c.changed)
	}
	c.settle()
	return true
}

func announce(channel *chan struct{}) {
	close(*channel)
	*channel = make(chan struct{})
}
