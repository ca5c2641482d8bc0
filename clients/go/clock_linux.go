// The clock for deadlines on Linux.

package tenure

import (
	"time"

	"golang.org/x/sys/unix"
)

// now is the time since boot. Unlike Go's monotonic clock, it keeps running while the machine is suspended.
func now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic("tenure: cannot read CLOCK_BOOTTIME: " + err.Error())
	}
	return time.Duration(t.Nano())
}
