// Keeps the list of a service's instances up to date. It watches their keys, their maintenance flags and their leases. A lease is late if
// its TTL has run out, but its grace period has not.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// eventLagMax is how much later than a read the timeline can show a late lease.
const eventLagMax = 500 * time.Millisecond

// InstanceList has the instances of a service in memory. While the cluster is unreachable, it keeps the last list. For up to 15 s after
// an outage, healthy instances that become late or disappear stay healthy, so that they can register again.
type InstanceList struct {
	client            *Client
	service           string
	keys, maintenance *Cache
	cancel            context.CancelFunc

	mu sync.Mutex
	// late has the revision at which each late lease has ended, or the highest one if it has not.
	late map[int64]int64
	// lateAt is when the cluster last confirmed late.
	lateAt time.Duration
	// decoded has the instances of the last list, by the keys that the cache had then.
	decoded  map[*mvccpb.KeyValue]Instance
	changed  chan struct{}
	recovery recovery
}

// FollowService reads the instances of a service, and keeps them up to date until [InstanceList.Close]. The service need not have any
// yet. The context limits only this call. The user must be allowed to read the prefixes /services/NAME/ and /maintenance/NAME/.
func (c *Client) FollowService(ctx context.Context, service string) (*InstanceList, error) {
	if err := checkServiceName(service); err != nil {
		return nil, err
	}
	l := &InstanceList{client: c, service: service, lateAt: now(), changed: make(chan struct{})}
	var err error
	// The leases are read before the keys, because a late lease that ended in between would look healthy.
	if l.late, err = l.readLate(ctx); err != nil {
		return nil, err
	}
	if l.keys, err = c.NewCache(ctx, l.prefix(), math.MaxInt64); err != nil {
		return nil, err
	}
	if l.maintenance, err = c.NewCache(ctx, maintenancePrefix+service+"/", math.MaxInt64); err != nil {
		l.keys.Close()
		return nil, err
	}
	ctx, l.cancel = context.WithCancel(c.ctx)
	go l.followLate(ctx)
	go l.followRecovery(ctx)
	go l.relay(ctx, l.keys, l.keys.Changed())
	go l.relay(ctx, l.maintenance, l.maintenance.Changed())
	return l, nil
}

// Close stops the updates. The last list stays available.
func (l *InstanceList) Close() {
	l.cancel()
	l.keys.Close()
	l.maintenance.Close()
}

// All returns the instances in the order of their IDs. Each call builds a new list, so keep it until [InstanceList.Changed].
func (l *InstanceList) All() []Instance {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.recovery.restore(l.listed())
}

// listed returns the instances as the cluster has them, and the reasons of maintenance by ID.
func (l *InstanceList) listed() ([]Instance, map[string]string) {
	keys, maintenance := l.keys.snapshot(), l.maintenance.snapshot()
	reasons := make(map[string]string, len(maintenance))
	for _, kv := range maintenance {
		reasons[string(kv.Key[len(l.maintenance.prefix):])] = string(kv.Value)
	}
	list, decoded := make([]Instance, 0, len(keys)), make(map[*mvccpb.KeyValue]Instance, len(keys))
	for _, kv := range keys {
		instance, isKnown := l.decoded[kv]
		if !isKnown {
			id := string(kv.Key[len(l.keys.prefix):])
			if checkInstanceID(id) != nil {
				continue
			}
			instance = decodeRecord(id, kv.Value).instance(l.service, id)
		}
		decoded[kv] = instance
		if reason, has := reasons[instance.ID]; has {
			instance.State, instance.Maintenance = InstanceInMaintenance, reason
		}
		if _, isLate := l.late[kv.Lease]; isLate {
			instance.State = InstanceLate
		}
		list = append(list, instance)
	}
	l.decoded = decoded
	return list, reasons
}

// Healthy is like [InstanceList.All], but returns only the instances that can take requests.
func (l *InstanceList) Healthy() []Instance {
	return slices.DeleteFunc(l.All(), func(i Instance) bool { return i.State != InstanceHealthy })
}

// Changed returns a channel that is closed when the list may have changed. Call it before you read, so that you miss no change.
func (l *InstanceList) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// Age returns how old the list may be. While the cluster is reachable, that is a few seconds at most.
func (l *InstanceList) Age() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.keys.Age(), l.maintenance.Age(), now()-l.lateAt)
}

func (l *InstanceList) prefix() string { return instancesPrefix + l.service + "/" }

func (l *InstanceList) relay(ctx context.Context, cache *Cache, changed <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
		changed = cache.Changed()
		l.mu.Lock()
		announce(&l.changed)
		l.mu.Unlock()
	}
}

// followRecovery first protects the instances during the outage, so readers never see a removal before its protection.
func (l *InstanceList) followRecovery(ctx context.Context) {
	for ctx.Err() == nil {
		age := l.Age()
		if changed := l.updateRecovery(age); changed == nil {
			sleep(ctx, outdatedAfter-age)
		} else {
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(recoveryCheckEvery):
			}
		}
	}
}

// updateRecovery returns the channel for the next change, or nil if there is no recovery.
func (l *InstanceList) updateRecovery(age time.Duration) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := now()
	l.recovery.lookForOutage(age, at)
	if !l.recovery.keepsInstances(at) {
		if l.recovery.end() {
			announce(&l.changed)
		}
		return nil
	}
	if listed, reasons := l.listed(); l.recovery.update(listed, reasons, at) {
		announce(&l.changed)
	}
	return l.changed
}

func (l *InstanceList) readLate(ctx context.Context) (map[int64]int64, error) {
	leases, err := l.client.List(ctx, &tenurepb.ListRequest{KeyPrefix: []byte(l.prefix()), State: tenurepb.State_LATE})
	late := map[int64]int64{}
	for _, lease := range leases {
		late[lease.Id] = math.MaxInt64
	}
	return late, err
}

func (l *InstanceList) followLate(ctx context.Context) {
	for ctx.Err() == nil {
		if err := l.watchLeases(ctx); !errors.Is(err, context.Canceled) && sleep(ctx, jittered(time.Second)) && !errors.Is(err, ErrUnavailable) {
			l.client.log.Warn("cannot follow the leases of a service", "service", l.service, "error", err)
		}
	}
}

// watchLeases returns context.Canceled if the watch is behind, and must start again.
func (l *InstanceList) watchLeases(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	isFirst := true
	for changes, err := range l.client.watchLeases(ctx, &tenurepb.WatchRequest{KeyPrefix: []byte(l.prefix())}) {
		if err != nil {
			return err
		} else if !isFirst && !changes.HistoryLost && !changes.Reconnected {
			l.changeLate(func() { l.noteLeases(changes.Leases) })
			continue
		}
		sent := now()
		late, err := l.readLate(ctx)
		// The copy must have lost the keys of the late leases that have ended.
		if err := cmp.Or(err, l.keys.refresh(ctx)); err != nil {
			return err
		}
		l.changeLate(func() { l.late, l.lateAt = late, sent })
		if isFirst {
			go func() {
				defer cancel()
				l.confirmLate(ctx)
			}()
		}
		isFirst = false
	}
	return nil
}

// confirmLate returns when a read differs from the copy. The watch of leases does not show how far it has got. So this reads the late
// leases, unless heartbeats say that none has changed since the last read.
func (l *InstanceList) confirmLate(ctx context.Context) {
	var beforeRead *heartbeat
	for isSame := true; isSame && sleep(ctx, comparisonInterval); {
		sent, beat := now(), l.keys.recentHeartbeat()
		if beat != nil && beforeRead != nil && beat.lastEvent == beforeRead.lastEvent {
			l.mu.Lock()
			l.lateAt = max(l.lateAt, beat.confirmedAt-eventLagMax)
			l.mu.Unlock()
			continue
		}
		late, err := l.readLate(ctx)
		if err != nil {
			continue
		}
		beforeRead = beat
		l.mu.Lock()
		known := maps.Clone(l.late)
		maps.DeleteFunc(known, func(_, end int64) bool { return end != math.MaxInt64 })
		if isSame = maps.Equal(known, late); isSame {
			l.lateAt = max(l.lateAt, sent)
		}
		l.mu.Unlock()
	}
}

func (l *InstanceList) noteLeases(leases []*tenurepb.Lease) {
	for _, lease := range leases {
		if _, wasLate := l.late[lease.Id]; lease.State == tenurepb.State_LATE {
			l.late[lease.Id] = math.MaxInt64
		} else if wasLate && lease.End != nil {
			l.late[lease.Id] = lease.End.Revision
		} else {
			delete(l.late, lease.Id)
		}
	}
}

// changeLate also forgets the ended leases whose keys the copy has lost.
func (l *InstanceList) changeLate(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	reached := l.keys.reached()
	maps.DeleteFunc(l.late, func(_, end int64) bool { return end <= reached })
	announce(&l.changed)
}
