// Measures how fast the end of a lease reaches the agent's xDS subscribers. scripts/xds.sh starts a server and an agent, and then this
// program.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

var (
	serverAddress   = flag.String("server", "", "the server's address (set by the script)")
	xdsAddress      = flag.String("xds", "", "the agent's address for xDS (set by the script)")
	agentPID        = flag.Int("agent-pid", 0, "the agent's process ID (set by the script)")
	serviceCount    = flag.Int("services", 500, "how many services there are")
	perService      = flag.Int("per-service", 20, "how many instances each service has")
	subscriberCount = flag.Int("subscribers", 200, "how many subscribers follow all services")
	expiryCount     = flag.Int("expiries", 20, "how many leases run out for each row of the table")
	ttl             = flag.Duration("ttl", 500*time.Millisecond, "the TTL of these leases")
)

// settleTime follows each expiry, so that needless responses are counted too.
const settleTime = 100 * time.Millisecond

// newServiceLead is how long before a deadline a new service registers. The lease then expires while the agent sends all clusters.
const newServiceLead = 10 * time.Millisecond

// A sample describes one expiry.
type sample struct {
	// From the earliest time at which the deadline can be, to the last subscriber.
	delay time.Duration
	// The deadline can be this much later, and the true delay this much shorter.
	uncertainty time.Duration
	received    traffic
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *serverAddress == "" || *xdsAddress == "" || *agentPID == 0 || flag.NArg() > 0 {
		log.Fatal("usage: scripts/xds.sh [OPTION…]; -help lists the options")
	}
	if min(*serviceCount, *perService, *subscriberCount, *expiryCount) < 1 || *ttl < 100*time.Millisecond {
		log.Fatal("all options must be positive, and -ttl at least 100ms")
	}

	services := make([]string, *serviceCount)
	for i := range services {
		services[i] = fmt.Sprintf("service-%04d", i)
	}
	instances := newRegistry()
	instances.fill(services)
	fmt.Printf("%d instances in %d services\n", *serviceCount**perService, *serviceCount)

	// The first subscriber also shows that the agent has read all instances.
	subscribers := newFleet()
	subscribers.grow(1, services)
	fmt.Printf("1 subscriber: the agent has %.1f MiB\n", agentMemory("VmRSS"))
	start := time.Now()
	subscribers.grow(*subscriberCount, services)
	fmt.Printf("%d subscribers: the agent has %.1f MiB; they connect at once, and have all endpoints after %.1f s\n\n",
		*subscriberCount, agentMemory("VmRSS"), time.Since(start).Seconds())

	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "from the deadline to the last subscriber\tmedian, ms\tmax, ms\tuncertainty, ms\tresources\tbytes\tagent, MiB")
	row := func(name string, grace time.Duration, addsService bool) {
		log.Print("measuring: ", name)
		samples := make([]sample, *expiryCount)
		for i := range samples {
			samples[i] = measure(instances, subscribers, services[i%len(services)], grace, addsService)
		}
		fmt.Fprintf(table, "%s\t%s\t%.1f\n", name, summary(samples), agentMemory("VmRSS"))
	}
	row("a lease expires", 0, false)
	subscribeWithoutReading(services)
	row("the same, beside a subscriber that does not read", 0, false)
	row("a lease becomes late, beside that subscriber", time.Hour, false)
	row("a lease expires just after a new service appears", 0, true)
	check(table.Flush())
	fmt.Printf("\nResources and bytes are means for one lease and one subscriber. The agent's peak was %.1f MiB.\n", agentMemory("VmHWM"))
	fmt.Println("Target: at most 100 ms, and 1 resource unless a service appears.")
}

// measure adds an instance to a service, and stops renewing its lease once all subscribers know it.
func measure(instances *registry, subscribers *fleet, service string, grace time.Duration, addsService bool) sample {
	lease := instances.add(service, 1, *ttl, grace)
	stop := instances.keepAlive(lease, *ttl)
	subscribers.await(service, *perService+1)
	sent, answered := stop()
	subscribers.takeTraffic()

	if addsService {
		time.Sleep(time.Until(sent.Add(*ttl - newServiceLead)))
		name := fmt.Sprint("new-", lease[0])
		instances.add(name, 1, time.Hour, 0)
		subscribers.await(name, 1)
	}
	last := subscribers.await(service, *perService)
	time.Sleep(settleTime)
	return sample{delay: last.Sub(sent.Add(*ttl)), uncertainty: answered.Sub(sent), received: subscribers.takeTraffic()}
}

func summary(samples []sample) string {
	var delays []float64
	var uncertainty time.Duration
	var resourceCount, byteCount float64
	for _, s := range samples {
		delays = append(delays, s.delay.Seconds()*1000)
		uncertainty = max(uncertainty, s.uncertainty)
		resourceCount += float64(s.received.resourceCount)
		byteCount += float64(s.received.byteCount)
	}
	slices.Sort(delays)
	if delays[0] < 0 {
		log.Fatalf("an instance was removed %.1f ms before its deadline", -delays[0])
	}
	deliveries := float64(len(samples) * *subscriberCount)
	return fmt.Sprintf("%.1f\t%.1f\t%.1f\t%.2f\t%.0f",
		delays[len(delays)/2], slices.Max(delays), uncertainty.Seconds()*1000, resourceCount/deliveries, byteCount/deliveries)
}

// agentMemory returns a field of Linux's status file, in MiB.
func agentMemory(field string) float64 {
	_, rest, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", *agentPID)))), field+":")
	return must(strconv.ParseFloat(strings.Fields(rest)[0], 64)) / 1024
}

func dial(address string, options ...grpc.DialOption) *grpc.ClientConn {
	return must(grpc.NewClient(address, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...))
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
