// Compares the locks of this package with etcd's concurrency.Mutex, for docs/internals/benchmarks.md.

package tenure_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const roundCount, runTime = 41, 200 * time.Millisecond

// BenchmarkLocks prints a table. Both servers have one member, and use fsync. Each round runs all candidates in turn, so that the load of
// the machine affects them equally. Rates and ratios are medians of the rounds.
func BenchmarkLocks(b *testing.B) {
	etcd, tenure := startProgram(b, "ETCD_BIN"), startProgram(b, "TENURE_BIN", "serve")
	fmt.Println("| Go | `Mutex` on etcd | `Mutex` on Tenure | our library | to `Mutex` on etcd | to `Mutex` on Tenure |")
	fmt.Println("|---|---|---|---|---|---|")
	printRow := func(workload string, clientCount int) {
		rates := alternate(b, clientCount, etcd.mutexLocker, tenure.mutexLocker, tenure.sessionLocker)
		fmt.Printf("| %s | %.0f | %.0f | %.0f | %.2f | %.2f |\n", workload, median(rates[0]), median(rates[1]), median(rates[2]),
			medianRatio(rates[2], rates[0]), medianRatio(rates[2], rates[1]))
	}
	printRow("uncontended locks a second", 1)
	printRow("handovers a second among 16 clients", 16)
}

// locker locks and unlocks once. Each has its own client and session.
type locker func() error

func (c *cluster) mutexLocker() locker {
	plain := must(clientv3.New(clientv3.Config{Endpoints: c.endpoints, Logger: zap.NewNop()}))(c)
	c.Cleanup(func() { plain.Close() })
	mutex := concurrency.NewMutex(must(concurrency.NewSession(plain))(c), "a")
	return func() error { return errors.Join(mutex.Lock(c.ctx), mutex.Unlock(c.ctx)) }
}

func (c *cluster) sessionLocker() locker {
	session := c.session(c.connect(clientv3.Config{}))
	return func() error {
		lock, err := session.Lock(c.ctx, "b")
		if err != nil {
			return err
		}
		return lock.Unlock(c.ctx)
	}
}

// alternate returns the rate of each candidate in each round.
func alternate(b *testing.B, clientCount int, candidates ...func() locker) [][]float64 {
	lockers, rates := make([][]locker, len(candidates)), make([][]float64, len(candidates))
	for i, newLocker := range candidates {
		for range clientCount {
			lockers[i] = append(lockers[i], newLocker())
		}
	}
	for round := range roundCount {
		for step := range candidates {
			i := (round + step) % len(candidates)
			rates[i] = append(rates[i], lockRate(b, lockers[i]))
		}
	}
	return rates
}

func lockRate(b *testing.B, lockers []locker) float64 {
	var count atomic.Int64
	var clients sync.WaitGroup
	began := time.Now()
	for _, lockOnce := range lockers {
		clients.Go(func() {
			for ; time.Since(began) < runTime; count.Add(1) {
				if err := lockOnce(); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	clients.Wait()
	return float64(count.Load()) / time.Since(began).Seconds()
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func medianRatio(ours, theirs []float64) float64 {
	var ratios []float64
	for i := range ours {
		ratios = append(ratios, ours[i]/theirs[i])
	}
	return median(ratios)
}
