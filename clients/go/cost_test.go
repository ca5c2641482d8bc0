// Benchmarks, and a test that cancelled calls leave nothing behind.

package tenure_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// BenchmarkGrant shows that a grant does not depend on the number of leases that the client holds.
func BenchmarkGrant(b *testing.B) {
	for _, held := range []int{0, 100_000} {
		b.Run(fmt.Sprint(held), func(b *testing.B) {
			_, client, ctx := start(b, 1)
			spec := tenure.Spec{TTL: 10 * time.Minute}
			for range held / 10_000 {
				must(client.GrantBatch(ctx, slices.Repeat([]tenure.Spec{spec}, 10_000)))(b)
			}
			runtime.GC()
			before := cpuTime(b)
			for b.Loop() {
				must(client.Grant(ctx, spec))(b)
			}
			b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
}

// BenchmarkCancelledLocks reports what is left after the calls. Run it with -benchtime 100000x.
func BenchmarkCancelledLocks(b *testing.B) {
	c, client, _ := start(b, 1)
	c.ctx = b.Context()
	idle := func(when string) {
		// Each sleep is the measurement itself, or lets the sweeps of the session end.
		time.Sleep(2 * time.Second)
		runtime.GC()
		runtime.GC()
		var memory runtime.MemStats
		runtime.ReadMemStats(&memory)
		before := cpuTime(b)
		time.Sleep(5 * time.Second)
		b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/5, "idle-µs/s-"+when)
		b.ReportMetric(float64(memory.HeapAlloc>>10), "heap-KiB-"+when)
		b.ReportMetric(float64(runtime.NumGoroutine()), "goroutines-"+when)
	}
	cancelLocks := c.cancelledLocks(client)
	cancelLocks(100)
	idle("before")
	for range b.N / 1000 {
		cancelLocks(1000)
	}
	idle("after")
}

// cancelledLocks returns a function that cancels lock calls at all their stages, and waits until their claims and leases are gone.
func (c *cluster) cancelledLocks(client *tenure.Client) func(count int) {
	holder, session := c.session(client), c.session(client)
	for name := range 8 {
		must(holder.Lock(c.ctx, fmt.Sprint("a/", name)))(c)
	}
	return func(count int) {
		var callers sync.WaitGroup
		for caller := range 20 {
			callers.Go(func() {
				for i := caller; i < count; i += 20 {
					ctx, cancel := context.WithTimeout(c.ctx, 50*time.Microsecond<<(i/20%10))
					if _, err := session.Lock(ctx, fmt.Sprint("a/", caller%8)); !errors.Is(err, context.DeadlineExceeded) {
						c.Errorf("got %v, want a timeout", err)
					}
					cancel()
				}
			})
		}
		callers.Wait()
		c.untilKeys(client, "a/", 8)
		c.until("the children are revoked", func() bool { return len(must(client.List(c.ctx, &tenurepb.ListRequest{}))(c)) == 2 })
	}
}

func cpuTime(t testing.TB) time.Duration {
	var usage syscall.Rusage
	ok(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func TestCancelledLockCallsLeaveNothingBehind(t *testing.T) {
	// Without *testing.T, the test does not run in parallel with others, whose goroutines would count.
	c, client, _ := start(struct{ testing.TB }{t}, 1)
	c.cancelledLocks(client)(400)
	c.until("only the guards of the held locks are left", func() bool {
		all := stacks()
		return strings.Count(all, ".(*claim).guard(") == 8 && !strings.Contains(all, ".(*Session).") && !strings.Contains(all, ".abandon(")
	})
}
