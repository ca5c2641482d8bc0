// Fills a missing key of a cache, so that only one caller in the cluster computes its value.
//
// That caller first writes a placeholder, the mark, on a lease that expires if the caller crashes. Other callers see the mark and wait. The
// result replaces the mark only if the key has not changed since. So deleting the key also discards a result that is being computed.

package tenure

import (
	"context"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// fillMark is the value of a key that is being filled. Caches treat such keys as missing.
	fillMark = "\x00filling"
	// fillerTTL is how long other callers wait for one that has crashed.
	fillerTTL = 5 * time.Second
)

type fillFunc = func(context.Context) ([]byte, error)

// fillingKey marks the context of the function that computes this key.
type fillingKey struct {
	client *Client
	key    string
}

func isFillMark(kv *mvccpb.KeyValue) bool { return kv != nil && string(kv.Value) == fillMark }

// GetOrFill returns the value of a key. If the key does not exist, one caller in the whole cluster runs fill, and stores the result for the
// time ttl. The others wait for it.
//
// If the key is written or deleted while fill runs, its result may be out of date. It is not stored. Its caller gets the new
// value, or the result if there is none. If fill fails, its caller gets the error, and another one fills the key. The same happens
// if the caller crashes or gives up. If fill asks for the same key with its context, that call fails with [ErrInvalid].
func (c *Cache) GetOrFill(ctx context.Context, key string, ttl time.Duration, fill func(context.Context) ([]byte, error)) ([]byte, error) {
	if ttl < ttlMin {
		return nil, invalid("the TTL must be at least %v, not %v", ttlMin, ttl)
	} else if running, isNested := ctx.Value(fillingKey{c.client, key}).(*atomic.Bool); isNested && running.Load() {
		return nil, invalid("the caller is computing %q, so this call would wait forever", key)
	}
	for {
		if kv, err := c.Get(ctx, key); err != nil || kv != nil {
			return kv.GetValue(), err
		}
		// The goroutines that need the same key wait for each other without asking the cluster.
		filled, isTaken := c.fills.LoadOrStore(key, make(chan struct{}))
		if !isTaken {
			defer close(filled.(chan struct{}))
			defer c.fills.Delete(key)
			return c.awaitOrFill(ctx, key, ttl, fill)
		}
		select {
		case <-filled.(chan struct{}):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (c *Cache) awaitOrFill(ctx context.Context, key string, ttl time.Duration, fill fillFunc) ([]byte, error) {
	for {
		changed := c.Changed()
		switch kv, err := c.getOrMark(ctx, key); {
		case err != nil:
			return nil, err
		// A mark without a lease would never expire.
		case kv == nil, isFillMark(kv) && kv.Lease == 0:
			if value, hasRun, err := c.fill(ctx, key, kv.GetModRevision(), ttl, fill); hasRun || err != nil {
				return value, err
			}
		case !isFillMark(kv):
			return kv.Value, nil
		default:
			select {
			case <-changed:
			case <-c.ctx.Done():
			case <-ctx.Done():
				return nil, context.Cause(ctx)
			case <-time.After(c.client.timeout):
				// If the cluster is unreachable, the next read says so.
			}
		}
	}
}

// fill does not run the function if the key has changed since the revision seen, which is 0 for a missing key.
func (c *Cache) fill(ctx context.Context, key string, seen int64, ttl time.Duration, fill fillFunc) (value []byte, hasRun bool, err error) {
	client := c.client
	filler, err := client.Grant(ctx, Spec{TTL: fillerTTL, Holder: "cache", Forget: true})
	if err != nil {
		return nil, false, err
	}
	// This deletes the mark, unless the result has replaced it.
	defer awaitCleanup(func() { _ = filler.Revoke(client.ctx, "") })
	marked, err := client.swap(ctx, key, seen, clientv3.OpPut(key, fillMark, clientv3.WithLease(filler.ID())))
	if err != nil {
		return nil, false, err
	} else if !marked.Succeeded {
		return nil, false, c.refresh(ctx)
	}

	running := new(atomic.Bool)
	running.Store(true)
	defer running.Store(false)
	if value, err = fill(context.WithValue(ctx, fillingKey{client, key}, running)); err != nil {
		return nil, false, err
	} else if string(value) == fillMark {
		return nil, false, invalid("the value %q is reserved", fillMark)
	}
	lease, err := client.GrantDetached(ctx, Spec{TTL: ttl, Holder: "cache", Forget: true})
	if err != nil {
		return nil, false, err
	}
	stored, err := client.swap(ctx, key, marked.Header.Revision, clientv3.OpPut(key, string(value), clientv3.WithLease(lease)))
	if err != nil {
		return nil, false, err
	} else if !stored.Succeeded {
		// The lease has no keys, so it may as well expire if this fails.
		_ = client.Revoke(ctx, "", lease)
	}
	// Later reads must see the result, or what has prevented it.
	if err := c.refresh(ctx); err != nil || stored.Succeeded {
		return value, true, err
	}
	newer, err := c.Get(ctx, key)
	if newer != nil {
		value = newer.Value
	}
	return value, true, err
}
