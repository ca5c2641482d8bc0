// The lease that lets a strict cache answer from memory. A strict cache never returns an old value after a write was acknowledged: while it
// holds this lease, the cluster delays the response to each write until the cache has confirmed the write.
//
// The cluster waits only for the time that the lease had left at the write. So a renewal counts only once the cache has all changes that
// came before it. See "Strict caches" in clients/spec/README.md.

package tenure

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	strictTTLDefault, strictTTLMax = 2 * time.Second, 4 * time.Second
	// strictGrantPause is the pause after a grant has failed.
	strictGrantPause = 500 * time.Millisecond
)

// StrictOptions configures a strict cache. The zero value has the defaults.
type StrictOptions struct {
	// Holder is the name that people see in the lease table, and in the server's log if writes wait. The default is PROGRAM@HOST.
	Holder string
	// TTL is how long writes wait if this program crashes or hangs: from 100 ms to 4 s. The default is 2 s. With a short one, more reads
	// ask the cluster when it is slow.
	TTL time.Duration
}

// strictLease lets a strict cache answer from its copy.
type strictLease struct {
	id        int64
	cluster   uint64
	secret    string
	witnessed *witnessed
	// since is when the grant was answered. An earlier copy may be of data that a restore has replaced.
	since time.Duration
	// needsConfirm means that there may be something to confirm.
	needsConfirm chan struct{}

	// The last grant or renewal offers a deadline to a copy that has reached the needed revision. Cache.mu guards these fields.
	deadline, offered time.Duration
	needed            int64
}

// AllowCaches allows strict caches of a prefix, like "tenure cache allow". It needs write permission for the whole prefix.
func (c *Client) AllowCaches(ctx context.Context, prefix string) error {
	_, err := call(ctx, c, func(ctx context.Context, m *member) (*tenurepb.AllowResponse, error) {
		return tenurepb.NewCachesClient(m).Allow(ctx, &tenurepb.AllowRequest{Prefix: []byte(prefix)})
	})
	return err
}

// DisallowCaches undoes [Client.AllowCaches]. Strict caches of the prefix then ask the cluster for each read.
func (c *Client) DisallowCaches(ctx context.Context, prefix string) error {
	_, err := call(ctx, c, func(ctx context.Context, m *member) (*tenurepb.AllowResponse, error) {
		return tenurepb.NewCachesClient(m).Disallow(ctx, &tenurepb.AllowRequest{Prefix: []byte(prefix)})
	})
	return err
}

// NewStrictCache is like [Client.NewCache], but the cache returns no older value once a write is acknowledged, whichever client sent it.
// Exactly this prefix must allow that; see [Client.AllowCaches].
//
// Reads come from memory while the cache holds its lease. Otherwise they ask the cluster, and fail if it does not answer. Close the
// cache or the client before the program exits, or writes to the prefix wait for the TTL.
func (c *Client) NewStrictCache(ctx context.Context, prefix string, options StrictOptions) (*Cache, error) {
	options.Holder, options.TTL = cmp.Or(options.Holder, programAtHost()), cmp.Or(options.TTL, strictTTLDefault)
	if prefix == "" {
		return nil, invalid("a strict cache needs a prefix that is not empty")
	} else if options.TTL < ttlMin || options.TTL > strictTTLMax {
		return nil, invalid("the TTL of a strict cache must be from %v to %v, not %v", ttlMin, strictTTLMax, options.TTL)
	} else if err := checkText("holder", options.Holder); err != nil {
		return nil, err
	}
	cache := c.emptyCache(prefix)
	// The age only sets how often the cache checks that its watch advances.
	cache.isStrict, cache.maxAge = true, 10*time.Second
	c.releases.add(cache)
	lease, err := cache.grant(ctx, options)
	// A full store still answers reads.
	if err == nil || errors.Is(err, ErrStoreFull) {
		go cache.hold(lease, options)
		err = cache.load(ctx)
	}
	if err != nil {
		cache.Close()
		return nil, err
	}
	go cache.run()
	return cache, nil
}

func programAtHost() string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%.30s@%.100s", filepath.Base(os.Args[0]), host)
}

// grant gets a lease, which counts for copies that are loaded from now on.
func (c *Cache) grant(ctx context.Context, options StrictOptions) (*strictLease, error) {
	secret := rand.Text()
	request := &tenurepb.NewLease{TtlMs: uint64(options.TTL.Milliseconds()), Holder: options.Holder, Secret: secret}
	witness := newWitnessRequest("")
	request.CachePrefix, request.HolderOnly, request.ReleaseHash = []byte(c.prefix), true, witness.hash()
	granted, err := c.client.grantUnheld(ctx, request)
	if err != nil {
		return nil, err
	}
	lease := &strictLease{id: granted.Id, cluster: granted.cluster, secret: secret, since: now(), needsConfirm: make(chan struct{}, 1)}
	lease.offered, lease.needed = granted.deadline, granted.CacheRevision
	lease.witnessed = c.client.tellWitness(witness, granted.Lease)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		go c.release(lease)
		return nil, ErrClosed
	}
	c.lease = lease
	return lease, nil
}

// hold renews the lease and confirms changes. While there is no lease, it tries to get one.
func (c *Cache) hold(lease *strictLease, options StrictOptions) {
	for {
		if lease != nil {
			ctx, cancel := context.WithCancel(c.ctx)
			go c.confirm(ctx, lease)
			c.renew(lease, options.TTL)
			lease.witnessed.cancel()
			cancel()
			if c.ctx.Err() != nil {
				return
			}
			c.dropLease()
			c.client.log.Warn("a strict cache has lost its lease, and asks the cluster until it has a new one", "prefix", c.prefix)
		}
		// Closing does not cancel the grant, because nobody would release its lease then.
		if lease, _ = c.grant(c.client.ctx, options); lease != nil {
			signal(c.outdated)
		} else if !sleep(c.ctx, strictGrantPause) {
			return
		}
	}
}

// renew returns when the lease has ended, or the cache is closed.
func (c *Cache) renew(lease *strictLease, ttl time.Duration) {
	request := &tenurepb.KeepAliveRequest{Ids: []int64{lease.id}, Secret: lease.secret}
	hasFailed := false
	for _, due := schedule(lease.since, ttl); sleep(c.ctx, max(due-now(), retryPause)); {
		delay := serverDelay(ttl)
		if isAtRisk := now()-due >= ttl/3; isAtRisk || hasFailed {
			delay = 0
		}
		answer, err := c.client.renewUnheld(c.ctx, request, ttl, delay)
		if hasFailed = err != nil; hasFailed {
			continue
		}
		// The lease of a cache is always an exception.
		if len(answer.Exceptions) == 0 || answer.Exceptions[0].State == tenurepb.State_STATE_UNSPECIFIED {
			return
		}
		renewed := answer.Exceptions[0]
		_, due = schedule(answer.sent, ttl)
		c.mu.Lock()
		lease.offered, lease.needed = deadlineOf(answer.sent, millis(renewed.RemainingMs)), renewed.CacheRevision
		if c.revision < lease.needed {
			signal(c.watchdog.progress)
		}
		// This also repeats the confirmation, which a member that has restarted does not know.
		c.settle()
		c.mu.Unlock()
	}
}

// isLeased says whether the copy is of the same data as the lease. The caller has the mutex.
func (c *Cache) isLeased() bool {
	return c.lease != nil && c.loadedAt >= c.lease.since && c.cluster == c.lease.cluster
}

// settle lets the last renewal count if the copy has got far enough, and has the copy confirmed. The caller has the mutex.
func (c *Cache) settle() {
	if !c.isLeased() {
		return
	}
	if c.revision >= c.lease.needed {
		c.lease.deadline = max(c.lease.deadline, c.lease.offered)
	}
	signal(c.lease.needsConfirm)
}

// confirm tells the cluster which revision the readers see, whenever that may have changed.
func (c *Cache) confirm(ctx context.Context, lease *strictLease) {
	send := func(stream tenurepb.Caches_ConfirmClient) error {
		request := &tenurepb.ConfirmRequest{Id: lease.id, Secret: lease.secret}
		c.mu.RLock()
		if c.lease == lease && c.isLeased() {
			request.Revision = c.revision
		}
		c.mu.RUnlock()
		// After io.EOF, Recv returns the reason.
		if err := stream.Send(request); err != nil && err != io.EOF {
			return err
		}
		_, err := stream.Recv()
		return err
	}
	open := func(ctx context.Context, m *member) (tenurepb.Caches_ConfirmClient, error) {
		stream, err := tenurepb.NewCachesClient(m).Confirm(ctx)
		if err == nil {
			err = send(stream)
		}
		return stream, err
	}
	read := func(ctx subscription, stream tenurepb.Caches_ConfirmClient) (err error) {
		for err == nil {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-lease.needsConfirm:
				arrived := ctx.expect(repeatAfter)
				err = send(stream)
				arrived()
			}
		}
		return err
	}
	for ctx.Err() == nil {
		if err := subscribe(ctx, c.client, open, read); err != nil && sleep(ctx, strictGrantPause) {
			c.client.log.Warn("a strict cache cannot confirm changes, so writes wait for it", "prefix", c.prefix, "error", err)
		}
	}
}

// dropLease stops answering from the copy, and returns the lease if there was one.
func (c *Cache) dropLease() *strictLease {
	c.mu.Lock()
	defer c.mu.Unlock()
	lease := c.lease
	c.lease = nil
	return lease
}

func (c *Cache) release(lease *strictLease) {
	defer lease.witnessed.cancel()
	// After an error, this continues in the background.
	_ = c.client.release(c.client.ctx, revocation{release: true, secret: lease.secret}, []int64{lease.id})
}

func (c *Cache) releaseAtClose() { c.Close() }
