// Registers the benchmark's instances at the server, each with its own lease. Nothing connects to their addresses.

package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// defaultTTL is that of `tenure service register`.
const defaultTTL = 10 * time.Second

type registry struct {
	leases        tenurepb.LeasesClient
	instanceCount int
}

func newRegistry() *registry {
	return &registry{leases: tenurepb.NewLeasesClient(dial(*serverAddress))}
}

// fill adds the instances that stay healthy for the whole run.
func (r *registry) fill(services []string) {
	for _, service := range services {
		r.keepAlive(r.add(service, *perService, defaultTTL, 0), defaultTTL)
	}
}

// add returns the leases of new instances.
func (r *registry) add(service string, count int, ttl, grace time.Duration) (ids []int64) {
	var request tenurepb.GrantRequest
	for range count {
		r.instanceCount++
		n := r.instanceCount
		holder := fmt.Sprintf("%s/instance-%d", service, n)
		value := fmt.Appendf(nil, `{"address":"127.%d.%d.%d","port":8080,"health":"healthy"}`, byte(n>>16), byte(n>>8), byte(n))
		request.Leases = append(request.Leases, &tenurepb.NewLease{
			Holder:  holder,
			TtlMs:   uint64(ttl.Milliseconds()),
			GraceMs: uint64(grace.Milliseconds()),
			Keys:    []*tenurepb.KeyValue{{Key: []byte("/services/" + holder), Value: value}},
		})
	}
	for _, result := range must(r.leases.Grant(context.Background(), &request)).Results {
		if refusal := result.GetRefusal(); refusal != nil {
			log.Fatal("a lease was refused: ", refusal.Message)
		}
		ids = append(ids, result.GetLease().Id)
	}
	return ids
}

// keepAlive renews leases until stop is called. The server has restarted their TTL for the last time between the two results of stop.
func (r *registry) keepAlive(ids []int64, ttl time.Duration) (stop func() (sent, answered time.Time)) {
	stream := must(r.leases.KeepAlive(context.Background()))
	renew := func() {
		check(stream.Send(&tenurepb.KeepAliveRequest{Ids: ids}))
		if exceptions := must(stream.Recv()).Exceptions; len(exceptions) > 0 {
			log.Fatalf("a lease did not get its full TTL of %v, perhaps because the machine is busy: %v", ttl, exceptions[0])
		}
	}
	stopped := make(chan struct{})
	go func() {
		for {
			select {
			case <-time.After(ttl / 3):
				renew()
			case <-stopped:
				return
			}
		}
	}()
	return func() (sent, answered time.Time) {
		stopped <- struct{}{}
		defer func() { check(stream.CloseSend()) }()
		sent = time.Now()
		renew()
		return sent, time.Now()
	}
}
