// Follows a configuration set, and keeps its last version in a file.

package tenure

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// comparisonInterval is how often keys without events are read again, unless heartbeats confirm them. Without those, a watch
// shows neither an outage nor a restore.
const comparisonInterval = 5 * time.Second

// outageReadTimeout limits the first read if Connect has already waited for the cluster, and there is a saved version.
const outageReadTimeout = time.Second

// endDelay is how long the cluster has to confirm that an override continues, because its lease was renewed.
const endDelay = time.Second

// ConfigReader has the latest version of a configuration set. If the cluster is unreachable, or the set is deleted or damaged, it keeps
// the last good version. Its overrides still end on time.
type ConfigReader struct {
	client *Client
	file   string
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	latest  *Config
	problem error
	// confirmedAt is when the last read was sent that returned this version.
	confirmedAt time.Duration
	changed     chan struct{}
	// ending ends the next override unless a newer version stops it.
	ending *time.Timer
}

// FollowConfig reads a set like [Client.ReadConfig], and keeps it up to date until [ConfigReader.Close]. The context limits only this call.
//
// Unless file is empty, each version is saved there. If the cluster does not answer or refuses the read, the reader starts with this file.
func (c *Client) FollowConfig(ctx context.Context, set, file string) (*ConfigReader, error) {
	if err := checkSetName(set); err != nil {
		return nil, err
	}
	r := &ConfigReader{client: c, file: file, changed: make(chan struct{})}
	r.ctx, r.cancel = context.WithCancel(c.ctx)
	read, err := r.firstUpdate(ctx, set)
	if err != nil {
		if file == "" || !errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrPermission) && !errors.Is(err, context.DeadlineExceeded) {
			r.cancel()
			return nil, err
		}
		saved, age, fileErr := loadConfig(file)
		if fileErr != nil {
			r.cancel()
			return nil, fmt.Errorf("%w; and there is no saved version: %v", err, fileErr)
		}
		c.log.Warn("starting with the saved configuration", "set", set, "file", file, "error", err)
		r.problem, r.confirmedAt, read = err, now()-age, chain{sets: []string{set}}
		r.mu.Lock()
		r.show(saved, 0, time.Now())
		r.mu.Unlock()
	}
	go r.run(read)
	return r, nil
}

func (r *ConfigReader) firstUpdate(ctx context.Context, set string) (chain, error) {
	if r.client.startedInOutage && r.client.login.last.Load() == nil {
		if _, _, err := loadConfig(r.file); err == nil {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeoutCause(ctx, outageReadTimeout, r.client.noAnswer(outageReadTimeout))
			defer cancel()
		}
	}
	return r.update(ctx, []string{set})
}

// Close stops the updates. The last version stays available.
func (r *ConfigReader) Close() { r.cancel() }

// Latest returns the last good version. Read related items from one result, so that they belong together.
func (r *ConfigReader) Latest() *Config {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.latest
}

// Changed returns a channel that is closed when the items change. Call it before [ConfigReader.Latest], so that you miss no change.
func (r *ConfigReader) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// Err says why there may be a newer version, or returns nil. It takes some seconds to notice an outage.
func (r *ConfigReader) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ctx.Err() != nil {
		return ErrClosed
	}
	return r.problem
}

// Age returns how old the latest version may be. While the cluster is reachable, that is a few seconds at most.
func (r *ConfigReader) Age() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now() - r.confirmedAt
}

// run gets a chain without a version if there was none to read.
func (r *ConfigReader) run(read chain) {
	for r.ctx.Err() == nil {
		var err error
		if read.config != nil {
			err = r.awaitChange(read)
		}
		sets := read.sets
		if err == nil {
			read, err = r.update(r.ctx, sets)
		}
		if err != nil && r.ctx.Err() == nil {
			r.mu.Lock()
			isNew := r.problem == nil
			r.problem, read = err, chain{sets: sets}
			r.mu.Unlock()
			if isNew {
				r.client.log.Warn("keeping the last version of a configuration set", "set", sets[0], "error", err)
			}
			sleep(r.ctx, time.Second)
		}
	}
}

// update saves a new version before the program sees it, so that the program never restarts with an older one.
func (r *ConfigReader) update(ctx context.Context, sets []string) (chain, error) {
	sent := now()
	read, err := r.client.readChain(ctx, sets)
	if err == nil {
		err = r.client.readEnds(ctx, read.layers)
	}
	if err != nil {
		return read, err
	}
	r.save(read)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.show(read.layers, read.config.Revision, time.Time{})
	r.problem, r.confirmedAt = nil, sent
	return read, nil
}

// show makes the items that apply at this time the latest version. It needs the mutex.
func (r *ConfigReader) show(all layers, revision int64, at time.Time) {
	shown := &Config{Revision: revision, items: all.items(at)}
	if r.latest != nil && !reflect.DeepEqual(r.latest.items, shown.items) {
		announce(&r.changed)
	}
	if r.latest = shown; r.ending != nil {
		r.ending.Stop()
	}
	if end, exists := all.nextEnd(at); exists {
		r.ending = time.AfterFunc(time.Until(end)+endDelay, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.latest == shown && r.ctx.Err() == nil {
				r.show(all, revision, end)
			}
		})
	}
}

func (r *ConfigReader) awaitChange(read chain) error {
	var keyRanges []keyRange
	for _, set := range read.sets {
		keyRanges = append(keyRanges, keyRange{key: []byte(setKey(set))}, prefixRange(overridesPrefix(set)))
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	changed := make(chan error, 1)
	go func() {
		changed <- r.client.changedIn(ctx, read.config.Revision, keyRanges, func([]byte) bool { return true })
	}()
	var ended <-chan time.Time
	if end, exists := read.layers.nextEnd(time.Time{}); exists {
		ended = time.After(max(time.Until(end), endDelay/2))
	}
	// compared is the stream that was open when the values were last compared.
	var compared *outbox
	for ticks := time.Tick(comparisonInterval); ; {
		select {
		case err := <-changed:
			return err
		case <-ended:
			return nil
		case <-ticks:
		}
		stream, at := r.client.changes.confirmed()
		if stream == nil || stream != compared {
			at = now()
			keys, revision, err := r.client.readSets(ctx, read.sets, clientv3.WithKeysOnly())
			if err != nil || revision < read.config.Revision || !slices.EqualFunc(keys, read.keys, haveSameRevisions) {
				return err
			}
			// Replaced data can have other values with the same revisions.
			if stream = r.client.changes.responding(ctx); stream == nil || stream != compared {
				if keys, _, err = r.client.readSets(ctx, read.sets); err != nil || !slices.EqualFunc(keys, read.keys, haveSameVersions) {
					return err
				}
				compared = stream
			}
		}
		r.mu.Lock()
		r.confirmedAt = max(r.confirmedAt, at)
		r.mu.Unlock()
		r.save(read)
	}
}

func haveSameRevisions(a, b []*mvccpb.KeyValue) bool {
	return slices.EqualFunc(a, b, func(a, b *mvccpb.KeyValue) bool { return a.ModRevision == b.ModRevision })
}

func haveSameVersions(a, b []*mvccpb.KeyValue) bool { return slices.EqualFunc(a, b, isSameVersion) }
