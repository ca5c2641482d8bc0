// Decides when the callers of a local queue may create their claims. They do so in the order of their calls, so that a reader never
// overtakes an earlier writer. Successive callers that can hold the lock together form a group, whose requests run concurrently.

package tenure

import (
	"container/list"
	"context"
	"sync"
)

type entryOrder struct {
	mu sync.Mutex
	// groups has an *entryGroup for each group that still has callers. Only the first one may enter.
	groups list.List
}

type entryGroup struct {
	mode        mode
	callerCount int
	// first is closed when no earlier group is left.
	first chan struct{}
}

// await returns when the caller may enter. The caller must then call done, at least once.
func (o *entryOrder) await(ctx context.Context, m mode, mayShare bool) (done func(), _ error) {
	place := o.join(m, mayShare)
	select {
	case <-groupAt(place).first:
		return sync.OnceFunc(func() { o.leave(place) }), nil
	case <-ctx.Done():
		o.leave(place)
		return nil, context.Cause(ctx)
	}
}

func (o *entryOrder) join(m mode, mayShare bool) *list.Element {
	o.mu.Lock()
	defer o.mu.Unlock()
	place := o.groups.Back()
	if place == nil || !mayShare || groupAt(place).mode != m {
		place = o.groups.PushBack(&entryGroup{mode: m, first: make(chan struct{})})
		if place == o.groups.Front() {
			close(groupAt(place).first)
		}
	}
	groupAt(place).callerCount++
	return place
}

func (o *entryOrder) leave(place *list.Element) {
	o.mu.Lock()
	defer o.mu.Unlock()
	group := groupAt(place)
	if group.callerCount--; group.callerCount > 0 {
		return
	}
	if place == o.groups.Front() && place.Next() != nil {
		close(groupAt(place.Next()).first)
	}
	o.groups.Remove(place)
}

func groupAt(place *list.Element) *entryGroup { return place.Value.(*entryGroup) }
