// Tests the recovery of a list of instances with given times. The shared scenarios test it with a real outage.

package tenure

import (
	"strings"
	"testing"
	"time"
)

// recoveryStep does what InstanceList.followRecovery does, and compares the list that readers then get.
func recoveryStep(t *testing.T, r *recovery, at, age time.Duration, reasons map[string]string, want string, listed ...Instance) bool {
	t.Helper()
	var hasChanged bool
	if r.lookForOutage(age*time.Second, at*time.Second); r.keepsInstances(at * time.Second) {
		hasChanged = r.update(listed, reasons, at*time.Second)
	} else {
		hasChanged = r.end()
	}
	var texts []string
	for _, instance := range r.restore(listed, reasons) {
		texts = append(texts, instance.ID+" "+string(instance.State))
	}
	if got := strings.Join(texts, ", "); got != want {
		t.Fatalf("at %d s, the list is %q instead of %q", at, got, want)
	}
	return hasChanged
}

func passing(id string, state InstanceState) Instance {
	return Instance{ID: id, State: state, Health: Passing}
}

func TestARecoveryLastsAsLongAsItsOutageButAtMost15Seconds(t *testing.T) {
	for age, length := range map[time.Duration]time.Duration{12: 12, 60: 15} {
		r := &recovery{}
		recoveryStep(t, r, 100, age, nil, "a healthy, b healthy", passing("a", InstanceHealthy), passing("b", InstanceHealthy))
		recoveryStep(t, r, 99+length, 0, nil, "a healthy, b healthy", passing("b", InstanceLate))
		if !recoveryStep(t, r, 100+length, 0, nil, "b late", passing("b", InstanceLate)) {
			t.Fatal("the end is not announced")
		}
	}
}

func TestNoInstanceIsKeptWithoutAnOutage(t *testing.T) {
	r := &recovery{}
	recoveryStep(t, r, 100, 9, nil, "a healthy", passing("a", InstanceHealthy))
	recoveryStep(t, r, 101, 0, nil, "")
}

func TestFailedChecksAndMaintenanceCountDuringARecovery(t *testing.T) {
	r := &recovery{}
	recoveryStep(t, r, 100, 60, nil, "a healthy, b healthy, c late",
		passing("a", InstanceHealthy), passing("b", InstanceHealthy), passing("c", InstanceLate))
	recoveryStep(t, r, 101, 0, map[string]string{"b": ""}, "a late", Instance{ID: "a", State: InstanceLate, Health: Critical})
	recoveryStep(t, r, 102, 0, nil, "")
}

func TestAFlappingLinkKeepsAnInstanceForAtMost30Seconds(t *testing.T) {
	r := &recovery{}
	recoveryStep(t, r, 100, 60, nil, "a healthy", passing("a", InstanceHealthy))
	recoveryStep(t, r, 101, 0, nil, "a healthy")
	recoveryStep(t, r, 130, 29, nil, "a healthy")
	if !recoveryStep(t, r, 131, 30, nil, "") {
		t.Fatal("the removal is not announced")
	}
}
