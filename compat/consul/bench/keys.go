//go:build linux

// Measures the CPU time of reads and writes of keys, and of lock handovers.

package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

const (
	keyCount       = 1000
	valueSize      = 100
	contenderCount = 4
	// If the lock is free again before a contender has seen who won, api.Lock assumes a lock delay and waits for 5 s.
	holdTime = 20 * time.Millisecond
)

func keyPath(number int) string { return fmt.Sprintf("/v1/kv/bench/key-%d", number%keyCount) }

func keyValue(number int) string { return fmt.Sprintf("%0*d", valueSize, number) }

func (s system) put(key, value int, body *bytes.Buffer) {
	body.Reset()
	send(s.request("PUT", keyPath(key), keyValue(value)), body)
	if !bytes.HasPrefix(body.Bytes(), []byte("true")) {
		log.Fatalf("%s has refused a write: %s", s.url, body)
	}
}

func (s system) keyReads() workload {
	fill := workload{connect: func() func(int) { return func(key int) { s.put(key, key, new(bytes.Buffer)) } }}
	fill.run(func(key int) bool { return key < keyCount })
	var encoded [keyCount][]byte
	for key := range encoded {
		encoded[key] = base64.StdEncoding.AppendEncode(nil, []byte(keyValue(key)))
	}
	return workload{s.pids, func() func(int) {
		var body bytes.Buffer
		return func(number int) {
			body.Reset()
			send(s.request("GET", keyPath(number), ""), &body)
			if !bytes.Contains(body.Bytes(), encoded[number%keyCount]) {
				log.Fatalf("%s has returned a wrong value for %s: %s", s.url, keyPath(number), &body)
			}
		}
	}}
}

// Each value is new, because a write of the same value does not change the key.
func (s system) keyWrites() workload {
	var writes atomic.Int64
	return workload{s.pids, func() func(int) {
		var body bytes.Buffer
		return func(number int) { s.put(number, keyCount+int(writes.Add(1)), &body) }
	}}
}

// A handover is all that api.Lock sends between two holders: the release, the reads and attempts of the waiting
// contenders, and the new holder's watch. Each connection is a contender with its own session.
func (s system) lockHandovers() workload {
	consul := must(api.NewClient(&api.Config{Address: s.url, HttpClient: client}))
	var locks [connectionCount]*api.Lock
	var held [connectionCount / contenderCount]atomic.Bool
	for number := range locks {
		session, _, err := consul.Session().Create(nil, nil)
		check(err)
		locks[number] = must(consul.LockOpts(&api.LockOptions{Key: fmt.Sprintf("bench/lock-%d", number/contenderCount), Session: session}))
	}
	var connections atomic.Int64
	return workload{s.pids, func() func(int) {
		number := connections.Add(1) % connectionCount
		lock, isHeld := locks[number], &held[number/contenderCount]
		return func(int) {
			must(lock.Lock(nil))
			if isHeld.Swap(true) {
				log.Fatalf("%s has given a lock to two contenders", s.url)
			}
			time.Sleep(holdTime)
			isHeld.Store(false)
			check(lock.Unlock())
			// Another contender gets the lock meanwhile.
			time.Sleep(holdTime)
		}
	}}
}
