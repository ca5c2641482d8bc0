// Package harness starts and stops the servers under test and knows which differences between them are meant.
//
// Every test is written once and runs against each kind of server. The environment says which:
//
//	COMPAT_SERVER      etcd or tenure
//	COMPAT_SERVER_CMD  the command line of a server; {name}, {data}, {client}, {peer}, {cluster} and {state} are filled in
//	COMPAT_MEMBERS     how many members a server of the tests has (default 1); the tests talk to one of them
//	COMPAT_KILLS       1: the other members are killed and started again, one at a time, while a test runs
//	COMPAT_ENDPOINT    a running server for the tests that can share one (else one is started from the command)
//	COMPAT_DIFFERENCES the file of differences on purpose
//	COMPAT_JAVA        the class path of the client in Java
//	COMPAT_TENURE      the program tenure, which some tests use as a client
//	COMPAT_SEEN        the file to which the differences that occurred are appended
package harness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// WaitTimeout is the timeout for everything that a test waits for. It only matters if the server is broken.
const WaitTimeout = 30 * time.Second

// Kind returns the server under test: "etcd" or "tenure".
func Kind() string { return os.Getenv("COMPAT_SERVER") }

// Server is a server process with its own data directory. After Kill, Start restarts it with the same data.
type Server struct {
	Name     string
	Endpoint string // http://127.0.0.1:port
	Peer     string // http://127.0.0.1:port

	killer  *killer // kills the members that the tests do not talk to
	args    []string
	dir     string
	process *exec.Cmd
	exited  chan struct{}
}

// StartServer starts a new server with additional flags, and stops it when the test ends.
func StartServer(t testing.TB, flags ...string) *Server {
	t.Helper()
	members, err := startMembers(Members(), flags)
	if err != nil {
		t.Fatal(err)
	}
	first := members[0]
	first.killer = startKiller(members)
	t.Cleanup(func() { end(t, members, first.killer) })
	return first
}

// end stops the servers of a test. If the test failed, it prints their logs.
func end(t testing.TB, members []*Server, killer *killer) {
	if kills, err := killer.end(); err != nil {
		t.Error(err)
	} else if kills > 0 {
		t.Logf("%d kills", kills)
	}
	for _, s := range members {
		if t.Failed() {
			if log := s.LogTail(); log != "" {
				t.Logf("the last words of %s:\n%s", s.Name, log)
			}
		}
		s.remove()
	}
}

// Members returns the number of members of each test server.
func Members() int {
	if count, err := strconv.Atoi(os.Getenv("COMPAT_MEMBERS")); err == nil {
		return count
	}
	return 1
}

// startMembers starts a new cluster and waits until all members are healthy.
func startMembers(count int, flags []string) ([]*Server, error) {
	var last error
	// Another process may take a free port before the server uses it. Then try again with other ports.
	for range 3 {
		members := make([]*Server, count)
		for i := range members {
			name := "compat"
			if count > 1 {
				name = fmt.Sprintf("n%d", i+1)
			}
			if members[i], last = newMember(name); last != nil {
				return nil, last
			}
		}
		for _, s := range members {
			s.prepare(members, "new", flags)
		}
		// Start all members before waiting, because none is healthy without a majority.
		last = nil
		for _, s := range members {
			last = errors.Join(last, s.launch())
		}
		for _, s := range members {
			if last == nil {
				last = s.await()
			}
		}
		if last == nil {
			return members, nil
		}
		for _, s := range members {
			last = fmt.Errorf("%w\n%s", last, s.LogTail())
			s.remove()
		}
	}
	return nil, last
}

// newMember chooses ports and creates a data directory.
func newMember(name string) (*Server, error) {
	dir, err := os.MkdirTemp("", "compat-")
	if err != nil {
		return nil, err
	}
	return &Server{Name: name, Endpoint: "http://" + FreeAddress(), Peer: "http://" + FreeAddress(), dir: dir}, nil
}

// prepare builds the command line of a member for a cluster with these members.
func (s *Server) prepare(members []*Server, state string, flags []string) {
	var cluster []string
	for _, other := range members {
		cluster = append(cluster, other.Name+"="+other.Peer)
	}
	fill := strings.NewReplacer(
		"{name}", s.Name,
		"{data}", filepath.Join(s.dir, "data"),
		"{client}", s.Endpoint,
		"{peer}", s.Peer,
		"{cluster}", strings.Join(cluster, ","),
		"{state}", state,
	)
	s.args = nil
	for _, word := range append(strings.Fields(os.Getenv("COMPAT_SERVER_CMD")), flags...) {
		s.args = append(s.args, fill.Replace(word))
	}
}

// start runs the process and waits until it is healthy.
func (s *Server) start() error {
	if err := s.launch(); err != nil {
		return err
	}
	return s.await()
}

func (s *Server) launch() error {
	if len(s.args) == 0 {
		return errors.New("COMPAT_SERVER_CMD is not set; run scripts/compat.sh")
	}
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	s.process = exec.Command(s.args[0], s.args[1:]...)
	s.process.Stdout, s.process.Stderr = log, log
	s.process.SysProcAttr = dieWithParent()
	if err := s.process.Start(); err != nil {
		return err
	}
	process, exited := s.process, make(chan struct{})
	s.exited = exited
	go func() { process.Wait(); close(exited) }()
	return nil
}

// await waits until /health succeeds, which requires a leader.
func (s *Server) await() error {
	process, exited := s.process, s.exited
	deadline := time.Now().Add(WaitTimeout)
	for time.Now().Before(deadline) {
		select {
		case <-exited:
			return fmt.Errorf("%s ended while starting: %v", s.args[0], process.ProcessState)
		default:
		}
		if answer, err := http.Get(s.Endpoint + "/health"); err == nil {
			io.Copy(io.Discard, answer.Body)
			answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return nil
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
	s.signal(syscall.SIGKILL)
	return fmt.Errorf("%s did not become healthy within %v", s.args[0], WaitTimeout)
}

func (s *Server) signal(sig syscall.Signal) {
	if s.process == nil {
		return
	}
	s.process.Process.Signal(sig)
	select {
	case <-s.exited:
	case <-time.After(WaitTimeout):
		s.process.Process.Kill()
		<-s.exited
	}
	s.process = nil
}

// Kill sends SIGKILL. The other members are not killed until this one runs again.
func (s *Server) Kill() {
	s.killer.hold()
	s.signal(syscall.SIGKILL)
}

// Stop sends SIGTERM and waits until the process exits.
func (s *Server) Stop() {
	s.killer.hold()
	s.signal(syscall.SIGTERM)
}

// Start restarts the server with its old data.
func (s *Server) Start(t testing.TB) {
	t.Helper()
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	s.killer.release()
}

// Restart kills the server and starts it again.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.Kill()
	s.Start(t)
}

// LogTail returns the end of the server's log.
func (s *Server) LogTail() string {
	log, err := os.ReadFile(filepath.Join(s.dir, "log"))
	if err != nil {
		return ""
	}
	if len(log) > 4000 {
		log = log[len(log)-4000:]
	}
	return string(log)
}

func (s *Server) remove() {
	s.signal(syscall.SIGKILL)
	os.RemoveAll(s.dir)
}

var shared struct {
	sync.Once
	members  []*Server
	killer   *killer
	endpoint string
	err      error
}

// Shared returns the endpoint of a server that many tests use at the same time. Such a test may use only keys under
// Prefix(t), and must not depend on revisions or other server-wide state.
func Shared(t testing.TB) string {
	t.Helper()
	shared.Do(func() {
		if shared.endpoint = os.Getenv("COMPAT_ENDPOINT"); shared.endpoint != "" {
			return
		}
		if shared.members, shared.err = startMembers(Members(), nil); shared.err == nil {
			shared.endpoint = shared.members[0].Endpoint
			shared.killer = startKiller(shared.members)
		}
	})
	if shared.err != nil {
		t.Fatal(shared.err)
	}
	return shared.endpoint
}

// Main runs the tests of a suite and stops the shared server.
func Main(m *testing.M, suite string) {
	if Kind() != "etcd" && Kind() != "tenure" {
		fmt.Fprintln(os.Stderr, "COMPAT_SERVER must be etcd or tenure; run scripts/compat.sh")
		os.Exit(2)
	}
	if err := loadDifferences(suite); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	code := m.Run()
	if _, err := shared.killer.end(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	for _, s := range shared.members {
		s.remove()
	}
	os.Exit(code)
}

// OneMember skips a test that is only valid for a single member.
func OneMember(t testing.TB, why string) {
	t.Helper()
	if Members() > 1 {
		t.Skip("for one member: " + why)
	}
}

// Prefix returns a key prefix that no other test uses.
func Prefix(t testing.TB) string { return t.Name() + "/" }

// Context returns a context that ends with the test, or after twice the normal timeout.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 2*WaitTimeout)
	t.Cleanup(cancel)
	return ctx
}
