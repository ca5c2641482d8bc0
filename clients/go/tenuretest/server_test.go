// Tests of the server that users start in their own tests.

package tenuretest_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenuretest"
)

func TestServersAreSeparateAndIgnoreTheEnvironment(t *testing.T) {
	t.Setenv("TENURE_QUOTA_BACKEND_BYTES", "nonsense")
	t.Setenv("TENURE_USER", "nobody:secret")
	first, second := tenuretest.Start(t), tenuretest.Start(t)
	first.Run(t, "put", "k", "v")
	for server, want := range map[*tenuretest.Server]int64{first: 1, second: 0} {
		if found, err := server.Client(t).Get(t.Context(), "k"); err != nil || found.Count != want {
			t.Fatalf("got %v, %v, want %d keys", found, err, want)
		}
	}
}

func TestTheProgramIsFoundInThePath(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink(os.Getenv("TENURE_BIN"), filepath.Join(dir, "tenure")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TENURE_BIN", "")
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	tenuretest.Start(t)
}

func TestErrorsNameTheirCause(t *testing.T) {
	fails := func(want string, flags ...string) {
		t.Helper()
		if _, err := tenuretest.Launch(flags...); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want: %s", err, want)
		}
	}
	fails("no-such-flag", "--no-such-flag")
	t.Setenv("TENURE_BIN", "")
	t.Setenv("PATH", t.TempDir())
	fails("set TENURE_BIN")
}

func TestAServerEndsWithAKilledTest(t *testing.T) {
	if os.Getenv("IS_VICTIM") != "" {
		fmt.Println(tenuretest.Start(t).Endpoint)
		io.Copy(io.Discard, os.Stdin)
		return
	}
	dir := t.TempDir()
	victim := exec.Command(os.Args[0], "-test.run", t.Name())
	victim.Env = append(os.Environ(), "IS_VICTIM=1", "TMPDIR="+dir)
	input, _ := victim.StdinPipe()
	defer input.Close()
	output, _ := victim.StdoutPipe()
	if err := victim.Start(); err != nil {
		t.Fatal(err)
	}
	endpoint, _ := bufio.NewReader(output).ReadString('\n')
	isListening := func() bool {
		conn, err := net.Dial("tcp", strings.TrimPrefix(strings.TrimSpace(endpoint), "http://"))
		return err == nil && conn.Close() == nil
	}
	if !isListening() {
		t.Fatalf("no server at %q", endpoint)
	}
	victim.Process.Kill()
	victim.Wait()
	for deadline := time.Now().Add(40 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		if files, _ := os.ReadDir(dir); len(files) == 0 && !isListening() {
			return
		} else if time.Now().After(deadline) {
			t.Fatal("the server or its data is still there")
		}
	}
}

func TestClientsFromTheEnvironmentDoNotReachTheRealCluster(t *testing.T) {
	// This listener stands for the real cluster, and counts its calls.
	var callCount atomic.Int32
	cluster := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		callCount.Add(1)
		return stream.SendMsg(&pb.RangeResponse{})
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	is(t, err, nil)
	go cluster.Serve(listener)
	defer cluster.Stop()
	t.Setenv("TENURE_ENDPOINTS", listener.Addr().String())
	connect := func(t *testing.T, options ...tenure.Option) *tenure.Client {
		client, err := tenure.Connect(clientv3.Config{Context: t.Context()}, append(options, tenure.WithRequestTimeout(time.Minute))...)
		is(t, err, nil)
		return client
	}
	early := connect(t)

	t.Run("with a server", func(t *testing.T) {
		server, ctx := tenuretest.Start(t), t.Context()
		server.Setenv(t)
		_, err := early.PutWithTTL(ctx, "k", "", time.Minute)
		is(t, err, tenure.ErrInvalid)
		for _, err := range early.WatchLeases(ctx, nil) {
			is(t, err, tenure.ErrInvalid)
		}
		if _, err := early.Etcd().Put(ctx, "k", ""); err == nil {
			t.Fatal("etcd's client has written")
		}
		is(t, exec.Command(os.Getenv("TENURE_BIN"), "put", "k", "v").Run(), nil)
		if found, err := connect(t).Get(ctx, "k"); err != nil || found.Count != 1 {
			t.Fatalf("got %v, %v", found, err)
		}
		if server.Stop(); os.Getenv("TENURE_ENDPOINTS") != server.Endpoint {
			t.Fatal("an outage has changed the endpoints")
		}
	})
	if got := os.Getenv("TENURE_ENDPOINTS"); got != listener.Addr().String() || callCount.Load() != 0 {
		t.Fatalf("the endpoints are %s, and the real cluster got %d calls", got, callCount.Load())
	}
	_, err = early.Get(t.Context(), "k")
	is(t, err, nil)

	t.Run("without Setenv", func(t *testing.T) {
		tenuretest.Start(t).Stop()
		for _, client := range []*tenure.Client{early, connect(t)} {
			_, err := client.Get(t.Context(), "k")
			is(t, err, tenure.ErrInvalid)
		}
	})
}

func is(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want: %v", err, want)
	}
}
