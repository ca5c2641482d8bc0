// The benchmark's subscribers. Like Envoy, each has its own connection, asks for all clusters and then for their endpoints, and lists
// all names in each acknowledgement.

package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"time"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

const (
	clusterType    = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
	assignmentType = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
	awaitTimeout   = time.Minute
	// Envoy's default for HTTP/2 is at least this large.
	windowBytes = 16 << 20
)

type adsStream = discovery.AggregatedDiscoveryService_StreamAggregatedResourcesClient

type traffic struct{ resourceCount, byteCount int }

// A view is what one subscriber knows of one service.
type view struct {
	healthyCount int
	since        time.Time
}

type fleet struct {
	size int

	mutex sync.Mutex
	// By service and subscriber.
	views    map[string][]view
	received traffic
}

func newFleet() *fleet {
	return &fleet{views: map[string][]view{}}
}

// grow adds subscribers, and waits until they have all endpoints.
func (f *fleet) grow(size int, services []string) {
	for ; f.size < size; f.size++ {
		go f.follow(f.size)
	}
	for _, service := range services {
		f.await(service, *perService)
	}
}

// await returns the time at which the last subscriber learned that a service has this many healthy endpoints.
func (f *fleet) await(service string, healthyCount int) time.Time {
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		count, last := f.informed(service, healthyCount)
		if count == f.size {
			return last
		}
		if time.Since(start) > awaitTimeout {
			log.Fatalf("only %d of %d subscribers have %d healthy endpoints for %s", count, f.size, healthyCount, service)
		}
	}
}

func (f *fleet) informed(service string, healthyCount int) (count int, last time.Time) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	for _, v := range f.views[service] {
		if v.healthyCount == healthyCount {
			count++
		}
		if v.since.After(last) {
			last = v.since
		}
	}
	return count, last
}

// takeTraffic returns what all subscribers have received since the last call.
func (f *fleet) takeTraffic() traffic {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	received := f.received
	f.received = traffic{}
	return received
}

func (f *fleet) follow(subscriber int) {
	stream := subscribeToClusters(fmt.Sprint("subscriber-", subscriber), windowBytes)
	var names []string
	var version, nonce string
	for {
		response := must(stream.Recv())
		f.count(response)
		if response.TypeUrl == clusterType {
			names = clusterNames(response)
			check(stream.Send(&discovery.DiscoveryRequest{TypeUrl: clusterType, VersionInfo: response.VersionInfo, ResponseNonce: response.Nonce}))
		} else {
			version = response.VersionInfo
			nonce = response.Nonce
			for _, resource := range response.Resources {
				var assignment endpoint.ClusterLoadAssignment
				check(resource.UnmarshalTo(&assignment))
				f.record(subscriber, assignment.ClusterName, countHealthy(&assignment))
			}
		}
		check(stream.Send(&discovery.DiscoveryRequest{TypeUrl: assignmentType, ResourceNames: names, VersionInfo: version, ResponseNonce: nonce}))
	}
}

func (f *fleet) count(response *discovery.DiscoveryResponse) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.received.resourceCount += len(response.Resources)
	f.received.byteCount += proto.Size(response)
}

func (f *fleet) record(subscriber int, service string, healthyCount int) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if f.views[service] == nil {
		f.views[service] = make([]view, *subscriberCount)
	}
	if v := &f.views[service][subscriber]; v.healthyCount != healthyCount {
		*v = view{healthyCount, time.Now()}
	}
}

// subscribeWithoutReading uses the smallest window of grpc-go. With the default options, the first responses are several times as large.
func subscribeWithoutReading(services []string) {
	check(subscribeToClusters("stalled", 64<<10).Send(&discovery.DiscoveryRequest{TypeUrl: assignmentType, ResourceNames: services}))
}

func subscribeToClusters(node string, windowBytes int32) adsStream {
	conn := dial(*xdsAddress, grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes))
	stream := must(discovery.NewAggregatedDiscoveryServiceClient(conn).StreamAggregatedResources(context.Background()))
	check(stream.Send(&discovery.DiscoveryRequest{Node: &core.Node{Id: node}, TypeUrl: clusterType}))
	return stream
}

func clusterNames(response *discovery.DiscoveryResponse) (names []string) {
	for _, resource := range response.Resources {
		var c cluster.Cluster
		check(resource.UnmarshalTo(&c))
		names = append(names, c.Name)
	}
	return names
}

func countHealthy(assignment *endpoint.ClusterLoadAssignment) (count int) {
	for _, locality := range assignment.Endpoints {
		for _, e := range locality.LbEndpoints {
			if e.HealthStatus == core.HealthStatus_HEALTHY {
				count++
			}
		}
	}
	return count
}
