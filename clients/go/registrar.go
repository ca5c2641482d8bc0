// Keeps the key of a registered instance up to date. Each round reads the key and repairs it, by the rules in clients/spec/formats.md.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tenure/tenure/clients/go/internal/items"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	// The owner of a lease acts on these reasons for its revoke.
	reasonDeregistered, reasonReplaced = "deregistered", "replaced by a new registration"
	// roundPause keeps a registrar from flooding the cluster after errors, or in a fight with another writer.
	roundPause = 500 * time.Millisecond
)

var (
	errRival      = errors.New("tenure: another process is listed with the ID of this instance")
	errKeyChanged = errors.New("tenure: the key of the instance has changed during its registration")
)

// role decides which process is listed if several are equally healthy.
type role int

const (
	// newcomer has not been listed yet, so it is newer than the process that is.
	newcomer role = iota
	// incumbent has been listed, and knows of no newer process.
	incumbent
	// standIn is listed only while a newer process is missing or not healthy.
	standIn
)

// registrar is used by one goroutine at a time.
type registrar struct {
	client *Client
	owner  *Registration
	key    string
	spec   Spec

	// lease is also kept while a rival is listed, because a deregistration arrives as its end.
	lease *Lease
	role  role
	// attached is the last lease that was attached to the key, or may have been.
	attached LeaseID
	// written is the revision of the last write that is known to have succeeded.
	written int64
}

// run returns when the context ends, or an operator has deregistered the instance.
func (r *registrar) run(ctx context.Context) {
	for {
		wanted := r.owner.wantedValue()
		revision, err := r.round(ctx, *wanted)
		if ctx.Err() != nil {
			return
		} else if err == nil {
			r.owner.tell(wanted, nil)
			r.awaitChange(ctx, *wanted, revision)
			continue
		}
		if r.owner.tell(nil, err) {
			r.client.log.Warn("an instance may not be listed", "instance", r.spec.Holder, "error", err)
		}
		if err == ErrDeregistered || !sleep(ctx, roundPause) {
			return
		}
	}
}

// awaitChange returns when another round is needed. A restore causes no event, so it repeats the round once for each stream of its watch, and
// regularly while no heartbeats arrive.
func (r *registrar) awaitChange(outer context.Context, value record, revision int64) {
	ctx, cancel := context.WithCancel(outer)
	defer cancel()
	go func() {
		defer cancel()
		// If an error persists, the next round reports it.
		_ = r.client.changed(ctx, revision, []byte(r.key))
		sleep(ctx, roundPause/5)
	}()
	var compared *outbox
	for ticks := time.Tick(comparisonInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-r.owner.reported:
			return
		case <-r.lease.Context().Done():
			return
		case <-ticks:
		}
		stream, _ := r.client.changes.confirmed()
		if stream == nil {
			return
		} else if stream != compared {
			if latest, err := r.round(outer, value); err != nil || latest < revision {
				return
			}
			compared = stream
		}
	}
}

// round returns a revision at which the instance is listed with this value.
func (r *registrar) round(ctx context.Context, value record) (int64, error) {
	read, err := r.client.Get(ctx, r.key)
	if err != nil {
		return 0, err
	}
	// A missing key has the revision 0 and no lease.
	key := &mvccpb.KeyValue{}
	if len(read.Kvs) > 0 {
		key = read.Kvs[0]
	}
	if err := r.checkLease(ctx, key, read.Header.Revision < r.written); err != nil {
		return 0, err
	}
	r.written = min(r.written, read.Header.Revision)

	found := decodeRecord(r.owner.ID(), key.Value)
	// A key from before the last write has come back with a restore.
	hasRival := key.Lease != 0 && LeaseID(key.Lease) != r.attached && key.ModRevision > r.written
	if hasRival {
		if displaces, err := r.displaces(ctx, value, found, key.Lease); err != nil || !displaces {
			return 0, cmp.Or(err, r.ensureLease(ctx), errRival)
		}
	}
	err = r.write(ctx, key, value)
	if err != nil && err != errKeyChanged && !hasRival && key.ModRevision != 0 && found.isHealthy() && !value.isHealthy() {
		// A full store still accepts this. If it fails too, the next round tries again.
		_, _ = r.client.swap(ctx, r.key, key.ModRevision, clientv3.OpDelete(r.key))
	}
	return max(r.written, read.Header.Revision), err
}

// checkLease gets a late lease back, or forgets one that has ended.
func (r *registrar) checkLease(ctx context.Context, key *mvccpb.KeyValue, wasRestored bool) error {
	if r.lease == nil {
		return nil
	}
	hasEnded := false
	if lost := r.lease.Err(); lost != nil {
		r.owner.tell(nil, lost)
		recovered, err := r.lease.Recover(ctx)
		if hasEnded = errors.Is(err, ErrLost); err == nil {
			r.lease = recovered
		} else if !hasEnded {
			return err
		}
	}
	if !hasEnded && LeaseID(key.Lease) == r.lease.ID() {
		return nil
	}
	end, err := r.lease.End(ctx)
	if err != nil || end == nil && !hasEnded {
		return err
	}
	r.lease.lose(LeaseEnded, nil)
	r.lease = nil
	if end.GetReason() == reasonDeregistered && !wasRestored {
		return ErrDeregistered
	} else if end.GetReason() == reasonReplaced {
		r.role = standIn
	}
	return nil
}

// displaces says whether this process takes the key from a rival.
func (r *registrar) displaces(ctx context.Context, value, rival record, lease int64) (bool, error) {
	rows, err := r.client.List(ctx, &tenurepb.ListRequest{Ids: []int64{lease}})
	if err != nil {
		return false, err
	}
	if r.role == incumbent && !rival.IsStandIn {
		r.role = standIn
	}
	if isRivalHealthy := rival.isHealthy() && len(rows) > 0 && rows[0].State != tenurepb.State_LATE; isRivalHealthy != value.isHealthy() {
		return value.isHealthy(), nil
	}
	return r.role != standIn, nil
}

func (r *registrar) ensureLease(ctx context.Context) (err error) {
	if r.lease == nil {
		spec := r.spec
		// The workers of a server can outlive its process, so its port must be closed too.
		if service := r.owner.service; service.Port != 0 {
			spec.witness = newWitnessRequest(Instance{Address: service.Address, Port: service.Port}.Endpoint())
		}
		r.lease, err = r.client.Grant(ctx, spec)
	}
	return err
}

func (r *registrar) write(ctx context.Context, key *mvccpb.KeyValue, value record) error {
	if err := r.ensureLease(ctx); err != nil {
		return err
	}
	value.IsStandIn = r.role == standIn
	// Strings and numbers are always valid JSON.
	text, _ := items.Encode(value)
	previous, revision := LeaseID(key.Lease), key.ModRevision
	if r.attached = r.lease.ID(); previous != r.attached || string(key.Value) != string(text) {
		written, err := r.client.swap(ctx, r.key, revision, clientv3.OpPut(r.key, string(text), clientv3.WithLease(r.attached)))
		if isLeaseNotFound(err) {
			r.lease.lose(LeaseEnded, nil)
		}
		if err != nil {
			return err
		} else if !written.Succeeded {
			return errKeyChanged
		}
		revision = written.Header.Revision
	}
	r.written, r.role = revision, max(r.role, incumbent)
	if previous != 0 && previous != r.attached && value.isHealthy() && r.role != standIn {
		// Other programs may attach more keys to a lease. After an error, the lease expires when its process has ended.
		if rows, _ := r.client.List(ctx, &tenurepb.ListRequest{Ids: []int64{int64(previous)}}); len(rows) > 0 && rows[0].KeyCount == 0 {
			_ = r.client.sendRevocation(ctx, revocation{reason: reasonReplaced}, []int64{int64(previous)})
		}
	}
	return nil
}
