// Starts a cluster of several members for one test.

package harness

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// Cluster is a cluster that only its test changes.
type Cluster struct {
	Members []*Server

	t testing.TB
}

// StartCluster starts a fresh cluster and stops it when the test ends.
func StartCluster(t testing.TB, count int) *Cluster {
	t.Helper()
	members, err := startMembers(count, nil)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{members, t}
	t.Cleanup(func() { end(t, c.Members, nil) })
	return c
}

// Join starts a member that was already added.
func (c *Cluster) Join(name string) *Server {
	c.t.Helper()
	s := c.Prepare(name)
	c.Launch(s)
	return s
}

// Prepare chooses the addresses of a new member, before it is added.
func (c *Cluster) Prepare(name string) *Server {
	c.t.Helper()
	s, err := newMember(name)
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

// Launch starts a prepared member after it was added.
func (c *Cluster) Launch(s *Server) {
	c.t.Helper()
	c.Members = append(c.Members, s)
	s.prepare(c.Members, "existing", nil)
	if err := s.start(); err != nil {
		c.t.Fatal(err)
	}
}

// Leave kills the process of a removed member, if it still runs, and deletes its data.
func (c *Cluster) Leave(s *Server) {
	s.remove()
	c.Members = slices.DeleteFunc(c.Members, func(other *Server) bool { return other == s })
}

// Member returns the member with this name.
func (c *Cluster) Member(name string) *Server {
	for _, s := range c.Members {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// Endpoints returns the endpoints of all members, including those that are down.
func (c *Cluster) Endpoints() (all []string) {
	for _, s := range c.Members {
		all = append(all, s.Endpoint)
	}
	return all
}

// Client returns an official client with the endpoints of all members.
func (c *Cluster) Client() *clientv3.Client {
	c.t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), DialTimeout: WaitTimeout, Logger: zap.NewNop()})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { client.Close() })
	return client
}

// Leader waits until there is a leader, and returns it.
func (c *Cluster) Leader() (leader *Server) {
	c.t.Helper()
	Eventually(c.t, "a member leads", func() bool {
		for _, s := range c.Members {
			if s.process != nil && leads(s.Endpoint) {
				leader = s
				return true
			}
		}
		return false
	})
	return leader
}

// leads returns whether a member is the leader. It asks for the metrics, because they need no login.
func leads(endpoint string) bool {
	client := http.Client{Timeout: 5 * time.Second}
	answer, err := client.Get(endpoint + "/metrics")
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	metrics, err := io.ReadAll(answer.Body)
	return err == nil && bytes.Contains(metrics, []byte("\netcd_server_is_leader 1\n"))
}

// killer kills and restarts followers that the test does not talk to, one at a time. A cluster of three tolerates this,
// so clients of the other members must not notice it. Leaders are killed only in tests of leader changes, because
// clients do notice those.
type killer struct {
	victims []*Server
	calm    sync.Mutex // held while a victim is down, or while the test has its own member down
	held    bool
	stop    chan struct{}
	done    chan struct{}
	kills   int
	err     error
}

func startKiller(members []*Server) *killer {
	if len(members) < 3 || os.Getenv("COMPAT_KILLS") != "1" {
		return nil
	}
	k := &killer{victims: members[1:], stop: make(chan struct{}), done: make(chan struct{})}
	go k.run()
	return k
}

func (k *killer) run() {
	defer close(k.done)
	for k.err == nil {
		select {
		case <-k.stop:
			return
		case <-time.After(time.Duration(50+rand.IntN(400)) * time.Millisecond):
		}
		k.calm.Lock()
		victim := k.victims[rand.IntN(len(k.victims))]
		if !leads(victim.Endpoint) {
			victim.signal(9)
			k.kills++
			time.Sleep(time.Duration(rand.IntN(300)) * time.Millisecond)
			if err := victim.start(); err != nil {
				k.err = fmt.Errorf("after a kill: %w\n%s", err, victim.LogTail())
			}
		}
		k.calm.Unlock()
	}
}

// hold stops the kills while the test takes its own member down.
func (k *killer) hold() {
	if k != nil && !k.held {
		k.calm.Lock()
		k.held = true
	}
}

func (k *killer) release() {
	if k != nil && k.held {
		k.held = false
		k.calm.Unlock()
	}
}

// end stops the killer and returns the number of kills.
func (k *killer) end() (int, error) {
	if k == nil {
		return 0, nil
	}
	k.release()
	close(k.stop)
	<-k.done
	return k.kills, k.err
}
