// Tests of the states in which a lease allows no delay. They set these states directly, and so need no real time.

package tenure

import (
	"io"
	"testing"
	"time"
)

func TestOneLeaseThatCannotWaitRemovesTheDelayOfItsMessage(t *testing.T) {
	const delay = 200 * time.Millisecond
	held := func() *Lease {
		return &Lease{deadline: now() + 2*time.Hour, margin: time.Hour, next: scheduledRenewal{due: time.Second}}
	}
	for name, test := range map[string]struct {
		change func(*Lease)
		want   time.Duration
	}{
		"held":                    {func(*Lease) {}, delay},
		"at risk":                 {func(l *Lease) { l.deadline = now() + l.margin }, 0},
		"after a failed renewal":  {func(l *Lease) { l.lastErr = io.EOF }, 0},
		"urgent in the queue":     {func(l *Lease) { l.next.due = 0 }, 0},
		"urgent after it was due": {func(l *Lease) { l.next.isUrgent = true }, 0},
	} {
		leases := []*Lease{held(), held()}
		test.change(leases[1])
		if got := new(renewer).allowDelay(leases, delay, func() {}); got != test.want {
			t.Errorf("%s: the delay is %v, want %v", name, got, test.want)
		}
	}
}
