//go:build linux

// Measures how a change reaches blocked queries.

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// No response tells that a query is blocked. The agent gets this much time after the last one was sent.
const settleTime = 500 * time.Millisecond

type delays struct {
	sorted []time.Duration
	// How many queries for other services have returned.
	woken int64
}

func (d delays) percentile(rank int) float64 {
	return d.sorted[(len(d.sorted)*rank+99)/100-1].Seconds() * 1000
}

// changes moves an instance of the first service to other ports, while one query is blocked on each other service.
func (s system) changes() (result delays) {
	others, cancel := context.WithCancel(context.Background())
	defer client.CloseIdleConnections()
	defer cancel()
	var sent sync.WaitGroup
	var woken atomic.Int64
	for service := 1; service < *serviceCount; service++ {
		request := blocking(others, s.request("GET", s.blockingPath(service), ""), &sent)
		go func() {
			response, err := client.Do(request)
			if others.Err() == nil {
				check(err)
				check(response.Body.Close())
				woken.Add(1)
			}
		}()
	}
	sent.Wait()
	for change := range *changeCount {
		result.sorted = append(result.sorted, s.change(9000+change)...)
	}
	time.Sleep(settleTime)
	slices.Sort(result.sorted)
	result.woken = woken.Load()
	return result
}

// change returns the times from the start of the registration to the end of each response.
func (s system) change(port int) []time.Duration {
	path, mark := s.blockingPath(0), fmt.Appendf(nil, `"Port":%d`, port)
	ends := make([]time.Time, *waiterCount)
	var sent, answered sync.WaitGroup
	for waiter := range ends {
		request := blocking(context.Background(), s.request("GET", path, ""), &sent)
		body := bytes.NewBuffer(make([]byte, 0, 2048**perService))
		answered.Go(func() {
			send(request, body)
			ends[waiter] = time.Now()
			if !bytes.Contains(body.Bytes(), mark) {
				log.Fatalf("%s has ended a blocked query without the change: %s", s.url, body)
			}
		})
	}
	sent.Wait()
	time.Sleep(settleTime)
	started := time.Now()
	s.register(0, port)
	answered.Wait()
	var times []time.Duration
	for _, end := range ends {
		times = append(times, end.Sub(started))
	}
	return times
}

func (s system) blockingPath(service int) string {
	index := send(s.request("GET", healthPath(service), ""), io.Discard).Get("X-Consul-Index")
	return healthPath(service) + "&wait=10m&index=" + index
}

// blocking makes sent wait until the request is written.
func blocking(ctx context.Context, request *http.Request, sent *sync.WaitGroup) *http.Request {
	sent.Add(1)
	done := sync.OnceFunc(sent.Done)
	trace := &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { done() }}
	return request.WithContext(httptrace.WithClientTrace(ctx, trace))
}
