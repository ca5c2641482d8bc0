// The sets of a chain with their overrides. From these, a reader computes the items that apply, also after an override has ended in an
// outage. They are also the format of its file; see "Configuration sets" in clients/spec/formats.md.

package tenure

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/tenure/tenure/clients/go/internal/items"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// newItemMark begins the name of an empty key which says that an override creates its item.
const newItemMark = ".new/"

// layers begins with the set itself, and continues with the set that it extends.
type layers []layer

type layer struct {
	Set string `json:"set"`
	// Items includes those that exist only as long as their overrides.
	Items     items.Items `json:"items"`
	Overrides []*override `json:"overrides"`
}

type override struct {
	Item  string `json:"item"`
	Value any    `json:"value"`
	// IsNew says that the item ends with its override.
	IsNew      bool  `json:"is_new"`
	EndsUnixMs int64 `json:"ends_unix_ms,omitempty"`

	lease int64
	// end is zero if it is unknown. If it comes from the cluster, it has a monotonic reading.
	end time.Time
}

func newLayer(set string, published items.Items, keys []*mvccpb.KeyValue) layer {
	l := layer{Set: set, Items: published, Overrides: []*override{}}
	marks := map[string]int64{}
	for _, kv := range keys {
		name := strings.ToValidUTF8(string(kv.Key[len(overridesPrefix(set)):]), "\ufffd")
		if item, isMark := strings.CutPrefix(name, newItemMark); isMark && len(kv.Value) == 0 {
			marks[item] = kv.Lease
		} else {
			value := items.Typed(strings.ToValidUTF8(string(kv.Value), "\ufffd"))
			l.Overrides = append(l.Overrides, &override{Item: name, Value: value, lease: kv.Lease})
		}
	}
	for _, o := range l.Overrides {
		lease, isMarked := marks[o.Item]
		if _, exists := items.Get(l.Items, o.Item); !exists && isMarked && lease == o.lease {
			l.Items[o.Item], o.IsNew = o.Value, true
		}
	}
	return l
}

// items leaves out the overrides that have ended before this time.
func (ls layers) items(at time.Time) items.Items {
	all := items.Items{}
	hasEnded := func(o *override) bool { return !o.end.IsZero() && !o.end.After(at) }
	for _, l := range slices.Backward(ls) {
		own := items.Clone(l.Items)
		for _, o := range l.Overrides {
			if o.IsNew && hasEnded(o) {
				delete(own, o.Item)
			}
		}
		items.Merge(all, own)
		for _, o := range l.Overrides {
			if !hasEnded(o) {
				items.Override(all, o.Item, items.Clone(o.Value))
			}
		}
	}
	return all
}

func (ls layers) overrides() (all []*override) {
	for _, l := range ls {
		all = append(all, l.Overrides...)
	}
	return all
}

// nextEnd returns the first end of an override after this time.
func (ls layers) nextEnd(after time.Time) (next time.Time, exists bool) {
	for _, o := range ls.overrides() {
		if o.end.After(after) && (!exists || o.end.Before(next)) {
			next, exists = o.end, true
		}
	}
	return next, exists
}

// readEnds asks when the leases of the overrides end. etcd does not tell it.
func (c *Client) readEnds(ctx context.Context, ls layers) error {
	leased := slices.DeleteFunc(ls.overrides(), func(o *override) bool { return o.lease == 0 })
	remaining := map[int64]time.Duration{}
	for _, o := range leased {
		remaining[o.lease] = 0
	}
	for ids := range slices.Chunk(slices.Collect(maps.Keys(remaining)), batchMax) {
		leases, err := c.List(ctx, &tenurepb.ListRequest{Ids: ids})
		if errors.Is(err, ErrUnsupported) {
			return nil
		} else if err != nil {
			return err
		}
		for _, lease := range leases {
			remaining[lease.Id] = millis(lease.RemainingMs)
		}
	}
	for _, o := range leased {
		o.end = time.Now().Add(remaining[o.lease])
		o.EndsUnixMs = o.end.UnixMilli()
	}
	return nil
}
