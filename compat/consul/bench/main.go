//go:build linux

// Measures the agents of Tenure and Consul under the same load. scripts/agent.sh starts both, and then this program.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"text/tabwriter"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

var (
	serviceCount = flag.Int("services", 1000, "how many services there are")
	perService   = flag.Int("per-service", 10, "how many instances each service has")
	waiterCount  = flag.Int("waiters", 1000, "how many queries are blocked on the service that changes")
	changeCount  = flag.Int("changes", 20, "how often that service changes")
	roundCount   = flag.Int("rounds", 11, "how often each kind of query is measured")
	roundTime    = flag.Duration("round", time.Second, "how long a round takes")
	usesCatalog  = flag.Bool("catalog", false, "register in Consul's catalog, which is faster and leaves out its agent's state")
	onlyKeys     = flag.Bool("kv", false, "measure only KV reads, KV writes and lock handovers, without any instances")
)

func main() {
	log.SetFlags(0)
	var tenure, consul system
	flag.Func("tenure", "HTTP_ADDRESS DNS_ADDRESS AGENT_PID SERVER_PID", tenure.parse)
	flag.Func("consul", "HTTP_ADDRESS DNS_ADDRESS PID", consul.parse)
	flag.Parse()
	if tenure.pids == nil || consul.pids == nil || flag.NArg() > 0 {
		log.Fatal("usage: scripts/agent.sh [OPTION…]; -help lists the options")
	}
	if min(*serviceCount, *perService, *waiterCount, *changeCount, *roundCount) < 1 || *roundTime <= 0 || *perService > 30 {
		log.Fatal("all options must be positive, and -per-service at most 30, so that answers fit into a UDP packet")
	}
	consul.usesCatalog = *usesCatalog

	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	row := func(name string, ours, theirs float64, target string) {
		ratio := "-"
		if theirs > 0 {
			ratio = fmt.Sprintf("%.2f", ours/theirs)
		}
		fmt.Fprintf(table, "%s\t%.1f\t%.1f\t%s\t%s\n", name, ours, theirs, ratio, target)
	}
	both := func(name string, measure func(system) float64, target string) {
		log.Print("measuring: ", name)
		row(name, measure(tenure), measure(consul), target)
	}
	// A median would leave out periodic work, such as checkpoints.
	means := func(name string, pairs []pair, target string) {
		var mean pair
		for _, one := range pairs {
			mean.first += one.first / float64(len(pairs))
			mean.second += one.second / float64(len(pairs))
		}
		quarter := len(pairs) / 4
		log.Printf("%s: the middle half of the ratios is from %.2f to %.2f", name, pairs[quarter].ratio(), pairs[len(pairs)-1-quarter].ratio())
		row(name, mean.first, mean.second, target)
	}
	queries := func(name string, ratioMax float64, load func(system) workload) {
		log.Print("measuring: ", name)
		means(name, compare(load(tenure), load(consul)), fmt.Sprint("ratio ≤ ", ratioMax))
	}

	keys := func() {
		queries("CPU per KV read, µs", 0.5, system.keyReads)
		queries("CPU per KV write, µs", 0.33, system.keyWrites)
		queries("CPU per lock handover, µs", 0.5, system.lockHandovers)
	}
	if *onlyKeys {
		fmt.Fprint(table, "no instances\tTenure\tConsul\tratio\ttarget\n")
		keys()
		check(table.Flush())
		return
	}

	// This comes first, because the renewals of instances would add the same time to both figures.
	log.Print("measuring: session checks")
	sessionChecks := compare(tenure.sessionChecks(), tenure.healthChecks())

	fmt.Fprintf(table, "%d instances in %d services\tTenure\tConsul\tratio\ttarget\n", *serviceCount**perService, *serviceCount)
	both("registration of all, s", system.registerAll, "")
	queries("CPU per HTTP query, µs", 0.33, system.httpQueries)
	queries("CPU per DNS query for A, µs", 0.33, func(s system) workload { return s.dnsQueries(dnsmessage.TypeA) })
	queries("CPU per DNS query for SRV, µs", 0.33, func(s system) workload { return s.dnsQueries(dnsmessage.TypeSRV) })
	both("CPU without queries, ms per s", system.idleCPU, "")
	both("memory (RSS), MiB", func(s system) float64 { return s.memory("Rss") }, "ratio ≤ 0.5")
	both("memory (PSS), MiB", func(s system) float64 { return s.memory("Pss") }, "")

	log.Print("measuring: blocked queries")
	ours, theirs := tenure.changes(), consul.changes()
	name := fmt.Sprintf("from a change to %d blocked queries", *waiterCount)
	row(name+", p50, ms", ours.percentile(50), theirs.percentile(50), "")
	row(name+", p99, ms", ours.percentile(99), theirs.percentile(99), "≤ 100 ms")
	row(fmt.Sprintf("woken queries of %d other services", *serviceCount-1), float64(ours.woken), float64(theirs.woken), "0")

	// This comes last, because the history of the keys would add to the memory.
	keys()

	fmt.Fprint(table, "\t\t\t\t\nTenure's agent\tsession/check\t/health\tratio\ttarget\n")
	means("CPU per request, µs", sessionChecks, "ratio ≤ 2")
	check(table.Flush())
}

// check ends the run, because figures with failed requests would mislead.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
