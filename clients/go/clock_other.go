//go:build !linux

// The clock for deadlines on other systems than Linux.

package tenure

import "time"

var started = time.Now()

// now is Go's monotonic time. On some systems, it stops while the machine is suspended.
func now() time.Duration { return time.Since(started) }
