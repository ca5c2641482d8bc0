// Package tenuretest starts real Tenure servers for tests.
//
// It runs the program that TENURE_BIN names, or else "tenure" from the PATH. It needs a Unix shell.
//
// While a server runs, clients that have read other endpoints from TENURE_ENDPOINTS refuse their calls, so that they cannot change a real
// cluster. [Server.Setenv] points new clients to the server instead.
package tenuretest

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/internal/environment"
)

// startTimeout is generous, because machines that run tests are often busy.
const startTimeout = time.Minute

// supervisor kills the server and deletes its data when its standard input ends. That also happens if the test process is killed.
const supervisor = `trap '' HUP INT QUIT TERM; dir=$1; shift; "$@" </dev/null & exec 2>/dev/null; read -r _; kill -9 $!; wait; rm -rf "$dir"`

// Server is a cluster of one member, on a free port of 127.0.0.1. It starts empty, and never outlives the process that started it.
type Server struct {
	// Endpoint is the URL for clients.
	Endpoint string

	program          string
	kill, unregister func()
}

// Start starts a server that stops at the end of the test. The flags go to "tenure serve".
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	s, err := Launch(flags...)
	if err != nil {
		t.Fatal(err)
	}
	// An outage in the test must not end the protection.
	t.Cleanup(environment.TestServers.Add(s.Endpoint))
	t.Cleanup(s.Stop)
	return s
}

// Launch is like [Start], for TestMain and examples. It returns when the server is ready.
func Launch(flags ...string) (*Server, error) {
	program, err := exec.LookPath(cmp.Or(os.Getenv("TENURE_BIN"), "tenure"))
	if err != nil {
		return nil, fmt.Errorf("tenuretest: install the program tenure in the PATH, or set TENURE_BIN to its file: %w", err)
	}
	dir, err := os.MkdirTemp("", "tenuretest-")
	if err != nil {
		return nil, fmt.Errorf("tenuretest: %w", err)
	}
	command := exec.Command("/bin/sh", slices.Concat([]string{
		"-c", supervisor, "sh", dir, program, "serve", "--data-dir", dir, "--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=",
		"--unsafe-no-fsync", "--wal-segment-bytes=8388608", "--wal-spare-segments=0", "--ballast-bytes=0", "--bcrypt-cost=4",
	}, flags, []string{"--log-format=json", "--log-level=info", "--log-outputs=stderr"})...)
	command.Env = cleanEnvironment()
	input, inputErr := command.StdinPipe()
	log, logErr := command.StderrPipe()
	if err := cmp.Or(inputErr, logErr, command.Start()); err != nil {
		os.RemoveAll(dir)
		return nil, fmt.Errorf("tenuretest: %w", err)
	}
	kill := sync.OnceFunc(func() {
		input.Close()
		// The exit code of the shell says nothing about the server.
		_ = command.Wait()
	})
	defer time.AfterFunc(startTimeout, kill).Stop()
	endpoint, err := awaitEndpoint(log)
	if err != nil {
		kill()
		return nil, fmt.Errorf("tenuretest: %s %w", program, err)
	}
	// A full pipe would block the server.
	go io.Copy(io.Discard, log)
	return &Server{Endpoint: endpoint, program: program, kill: kill, unregister: environment.TestServers.Add(endpoint)}, nil
}

func awaitEndpoint(log io.Reader) (string, error) {
	var seen strings.Builder
	for lines := bufio.NewScanner(log); lines.Scan(); {
		var line struct{ Msg, URL string }
		if json.Unmarshal(lines.Bytes(), &line) == nil && line.Msg == "ready to serve client requests" {
			return line.URL, nil
		}
		fmt.Fprintln(&seen, lines.Text())
	}
	return "", fmt.Errorf("has exited, or was not ready within %v. Its log:\n%s", startTimeout, &seen)
}

// cleanEnvironment leaves out the settings for real clusters.
func cleanEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "TENURE_") || strings.HasPrefix(variable, "ETCD_") || strings.HasPrefix(variable, "ETCDCTL_")
	})
}

// Setenv points TENURE_ENDPOINTS to this server until the test ends, also for child processes. ETCDCTL_ENDPOINTS is replaced too
// if it is set.
//
// Like [testing.T.Setenv], it affects the whole process, so it panics in parallel tests.
func (s *Server) Setenv(t testing.TB) {
	t.Helper()
	t.Setenv(environment.Variable, s.Endpoint)
	// etcdctl refuses --endpoints if this variable is set.
	if os.Getenv("ETCDCTL_ENDPOINTS") != "" {
		t.Setenv("ETCDCTL_ENDPOINTS", s.Endpoint)
	}
}

// Client returns a new client, which is closed at the end of the test.
func (s *Server) Client(t testing.TB, options ...tenure.Option) *tenure.Client {
	t.Helper()
	client, err := tenure.Connect(clientv3.Config{Endpoints: []string{s.Endpoint}}, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// Run runs the program tenure with this server as its endpoint, and returns the output. If the command fails, so does the test.
func (s *Server) Run(t testing.TB, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	command := exec.Command(s.program, args...)
	command.Env, command.Stderr = append(cleanEnvironment(), "TENURE_ENDPOINTS="+s.Endpoint), &stderr
	output, err := command.Output()
	if err != nil {
		t.Fatalf("tenure %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(output)
}

// Stop kills the server, and deletes its data. A test can call it to cause an outage. Further calls do nothing.
func (s *Server) Stop() {
	s.kill()
	s.unregister()
}
