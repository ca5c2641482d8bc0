//go:build linux

// The processes of Tenure or Consul: their requests, CPU time and memory.

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

type system struct {
	url, dns string
	// The agent comes first.
	pids        []int
	usesCatalog bool
}

// Compression would add to Consul's CPU time.
var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1 << 16, DisableCompression: true}}

func (s *system) parse(text string) error {
	words := strings.Fields(text)
	if len(words) < 3 {
		return errors.New("needs two addresses and a process ID")
	}
	s.url, s.dns = "http://"+words[0], words[1]
	for _, word := range words[2:] {
		s.pids = append(s.pids, must(strconv.Atoi(word)))
	}
	return nil
}

func (s system) request(method, path, body string) *http.Request {
	return must(http.NewRequest(method, s.url+path, strings.NewReader(body)))
}

// send reads the response into body.
func send(request *http.Request, body io.Writer) http.Header {
	response := must(client.Do(request))
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		log.Fatalf("%s %s: %s: %s", request.Method, request.URL, response.Status, must(io.ReadAll(response.Body)))
	}
	must(io.Copy(body, response.Body))
	return response.Header
}

// cpuTime includes threads that have ended, and has a finer resolution than the ticks in /proc.
func cpuTime(pids []int) (sum time.Duration) {
	for _, pid := range pids {
		var now unix.Timespec
		// This is the result of clock_getcpuclockid(pid).
		check(unix.ClockGettime(int32(^pid<<3|2), &now))
		sum += time.Duration(now.Nano())
	}
	return sum
}

func (s system) idleCPU() float64 {
	const span = 10 * time.Second // Tenure's TTL, so that it contains all renewals
	before := cpuTime(s.pids)
	time.Sleep(span)
	return (cpuTime(s.pids) - before).Seconds() / span.Seconds() * 1000
}

// memory sums a field of smaps_rollup, in MiB.
func (s system) memory(field string) (sum float64) {
	for _, pid := range s.pids {
		_, rest, _ := bytes.Cut(must(os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))), []byte("\n"+field+":"))
		sum += must(strconv.ParseFloat(string(bytes.Fields(rest)[0]), 64)) / 1024
	}
	return sum
}
