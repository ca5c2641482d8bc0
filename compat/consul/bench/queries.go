//go:build linux

// Registers the instances, and measures the CPU time of queries.

package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const (
	connectionCount = 16
	sessionCount    = 100
)

// A workload is a kind of request, and the processes whose CPU time counts.
type workload struct {
	pids []int
	// connect returns a function that sends the request with a number, and checks its response.
	connect func() func(number int)
}

// A pair has the CPU time per request of two workloads that ran directly after each other, in µs.
type pair struct{ first, second float64 }

func (p pair) ratio() float64 { return p.first / p.second }

// compare returns a pair for each round, sorted by their ratios. The workloads alternate in starting a round, so that
// a machine that gets slower or faster favors neither.
func compare(first, second workload) []pair {
	// This round only warms up.
	first.measure()
	second.measure()
	pairs := make([]pair, *roundCount)
	for round := range pairs {
		if round%2 == 0 {
			pairs[round] = pair{first: first.measure(), second: second.measure()}
		} else {
			pairs[round] = pair{second: second.measure(), first: first.measure()}
		}
	}
	slices.SortFunc(pairs, func(one, other pair) int { return cmp.Compare(one.ratio(), other.ratio()) })
	return pairs
}

// measure returns the CPU time per request of one round, in µs.
func (load workload) measure() float64 {
	before, end := cpuTime(load.pids), time.Now().Add(*roundTime)
	count := load.run(func(int) bool { return time.Now().Before(end) })
	return (cpuTime(load.pids) - before).Seconds() / float64(count) * 1e6
}

// run sends requests while goesOn accepts their numbers, and returns their count.
func (load workload) run(goesOn func(number int) bool) int {
	var next atomic.Int64
	var workers sync.WaitGroup
	for range connectionCount {
		workers.Go(func() {
			ask := load.connect()
			for number := int(next.Add(1)) - 1; goesOn(number); number = int(next.Add(1)) - 1 {
				ask(number)
			}
		})
	}
	workers.Wait()
	return int(next.Load()) - connectionCount
}

func serviceName(number int) string { return fmt.Sprintf("service-%d", number%*serviceCount) }

func healthPath(number int) string { return "/v1/health/service/" + serviceName(number) + "?passing" }

// registerAll returns the time in seconds until all instances are listed.
func (s system) registerAll() float64 {
	started := time.Now()
	register := workload{connect: func() func(int) { return func(number int) { s.register(number, 8080) } }}
	register.run(func(number int) bool { return number < *serviceCount**perService })
	for service := range *serviceCount {
		for end := time.Now().Add(time.Minute); s.instanceCount(service, new(bytes.Buffer)) < *perService; {
			if time.Now().After(end) {
				log.Fatalf("%s does not list all instances of %s", s.url, serviceName(service))
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	return time.Since(started).Seconds()
}

// Instances have no checks. Each has its own address, so that a DNS answer has a record for each.
func (s system) register(number, port int) {
	body := fmt.Sprintf(`"ID": "instance-%d", "Address": "127.%d.%d.%d", "Port": %d, "Tags": ["http"], "Meta": {"version": "1.2.3"}`,
		number, byte(number>>16)+1, byte(number>>8), byte(number), port)
	if s.usesCatalog {
		body = fmt.Sprintf(`{"Node": "other", "Address": "127.0.0.1", "Service": {"Service": %q, %s}}`, serviceName(number), body)
		send(s.request("PUT", "/v1/catalog/register", body), io.Discard)
	} else {
		send(s.request("PUT", "/v1/agent/service/register", fmt.Sprintf(`{"Name": %q, %s}`, serviceName(number), body)), io.Discard)
	}
}

func (s system) instanceCount(service int, body *bytes.Buffer) int {
	body.Reset()
	send(s.request("GET", healthPath(service), ""), body)
	return bytes.Count(body.Bytes(), []byte(`"Service":{`))
}

func expectAll(count int, source string) {
	if count != *perService {
		log.Fatalf("%s has listed %d instances instead of %d", source, count, *perService)
	}
}

func (s system) httpQueries() workload {
	return workload{s.pids, func() func(int) {
		var body bytes.Buffer
		return func(number int) { expectAll(s.instanceCount(number, &body), s.url) }
	}}
}

func (s system) dnsQueries(kind dnsmessage.Type) workload {
	// Without EDNS, Consul returns at most three records.
	const size = 8192
	edns := dnsmessage.Resource{Body: &dnsmessage.OPTResource{}}
	check(edns.Header.SetEDNS0(size, dnsmessage.RCodeSuccess, false))
	var queries [][]byte
	for service := range *serviceCount {
		name := dnsmessage.MustNewName(serviceName(service) + ".service.consul.")
		question := dnsmessage.Question{Name: name, Type: kind, Class: dnsmessage.ClassINET}
		query := dnsmessage.Message{Questions: []dnsmessage.Question{question}, Additionals: []dnsmessage.Resource{edns}}
		queries = append(queries, must(query.Pack()))
	}
	return workload{s.pids, func() func(int) {
		connection, response := must(net.Dial("udp", s.dns)), make([]byte, size)
		return func(number int) {
			check(connection.SetDeadline(time.Now().Add(time.Minute)))
			must(connection.Write(queries[number%len(queries)]))
			must(connection.Read(response))
			// The count of answers, which is below 256.
			expectAll(int(response[7]), s.dns)
		}
	}}
}

func (s system) healthChecks() workload {
	return workload{s.pids[:1], func() func(int) {
		return func(int) { send(s.request("GET", "/health", ""), io.Discard) }
	}}
}

func (s system) sessionChecks() workload {
	var sessions [sessionCount]struct{ Token string }
	for number := range sessions {
		var body bytes.Buffer
		create := s.request("POST", "/api/v1/namespaces/shop/sessions", fmt.Sprintf(`{"user": "user-%d"}`, number))
		create.Header.Set("Content-Type", "application/json")
		send(create, &body)
		check(json.Unmarshal(body.Bytes(), &sessions[number]))
	}
	return workload{s.pids[:1], func() func(int) {
		return func(number int) {
			request := s.request("GET", "/api/v1/namespaces/shop/session/check", "")
			request.Header.Set("Cookie", "session="+sessions[number%sessionCount].Token)
			send(request, io.Discard)
		}
	}}
}
