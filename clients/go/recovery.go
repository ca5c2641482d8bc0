// Keeps instances in an InstanceList after an outage. Leases can expire during an outage although their instances work. Recovery is the
// time in which they register again. See "Lists of instances" in clients/spec/README.md.

package tenure

import (
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// The cluster confirms a list more often than outdatedAfter while it is available.
	outdatedAfter = 10 * time.Second
	// catchUpTime is the longest recovery.
	catchUpTime = 15 * time.Second
	// keptForMax is how long an instance can stay healthy after the copy has lost it. On a flapping link, the recovery never ends.
	keptForMax = 2 * catchUpTime
	// recoveryCheckEvery is how often a recovery checks whether its time is over.
	recoveryCheckEvery = time.Second
)

type recovery struct {
	endsAt time.Duration
	// protected has the instances that stay healthy if they are late or missing. It is empty except during an outage and its recovery.
	protected map[string]Instance
	// keptSince has when each of them was first late or missing.
	keptSince map[string]time.Duration
}

func (r *recovery) lookForOutage(age, at time.Duration) {
	if age >= outdatedAfter {
		r.endsAt = max(r.endsAt, at+min(age, catchUpTime))
	}
}

func (r *recovery) keepsInstances(at time.Duration) bool { return at < r.endsAt }

// update protects the instances that are healthy now, or were and have time left. It returns whether one has lost its protection.
func (r *recovery) update(listed []Instance, reasons map[string]string, at time.Duration) bool {
	protected := map[string]Instance{}
	keptSince := map[string]time.Duration{}
	for id, instance := range r.kept(listed, reasons) {
		since, wasKept := r.keptSince[id]
		if !wasKept {
			since = at
		}
		if at-since < keptForMax {
			protected[id] = instance
			keptSince[id] = since
		}
	}
	for _, instance := range listed {
		if instance.State == InstanceHealthy {
			protected[instance.ID] = instance
		}
	}
	before := r.protected
	r.protected = protected
	r.keptSince = keptSince
	for id := range before {
		if _, is := protected[id]; !is {
			return true
		}
	}
	return false
}

// end returns whether an instance has lost its protection.
func (r *recovery) end() bool {
	hadAny := len(r.protected) > 0
	*r = recovery{}
	return hadAny
}

// restore returns the list with the kept instances.
func (r *recovery) restore(listed []Instance, reasons map[string]string) []Instance {
	kept := r.kept(listed, reasons)
	if len(kept) == 0 {
		return listed
	}
	listed = slices.DeleteFunc(listed, func(i Instance) bool {
		_, isKept := kept[i.ID]
		return isKept
	})
	listed = slices.AppendSeq(listed, maps.Values(kept))
	slices.SortFunc(listed, func(a, b Instance) int { return strings.Compare(a.ID, b.ID) })
	return listed
}

// kept returns the protected instances that are late or missing, and have neither failed nor entered maintenance.
func (r *recovery) kept(listed []Instance, reasons map[string]string) map[string]Instance {
	kept := maps.Clone(r.protected)
	for _, instance := range listed {
		if instance.State != InstanceLate || instance.Health == Critical {
			delete(kept, instance.ID)
		}
	}
	for id := range reasons {
		delete(kept, id)
	}
	return kept
}
