// Tests of the server that users start in their own tests.

package tenuretest_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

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
