// Installs the module as docs/guides/go.md says, outside the checkout, and runs the examples of that page.

package tenure_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

const program = `package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	tenure "github.com/tenure/tenure/clients/go"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	ctx, endpoints := context.Background(), os.Args[1:]
`

func TestTheGuideRunsOutsideTheCheckout(t *testing.T) {
	c, _, _ := start(t, 1)
	guide := string(must(os.ReadFile("../../docs/guides/go.md"))(t))
	blocks := func(language string) (code string) {
		for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(guide, -1) {
			code += block[1]
		}
		return code
	}
	repository, project, home := t.TempDir(), t.TempDir(), t.TempDir()
	ok(t, os.CopyFS(repository+"/clients/go", os.DirFS(".")))
	ok(t, os.WriteFile(project+"/main.go", []byte(program+blocks("go")+"}\n"), 0o644))
	downloads := strings.TrimSpace(string(must(exec.Command("go", "env", "GOMODCACHE").Output())(t))) + "/cache/download"
	run := func(dir, script string) string {
		command := exec.Command("sh", "-ec", script)
		command.Dir = dir
		// The dependencies come from what this machine has downloaded. Nothing uses the network, or changes the user's settings.
		command.Env = append(os.Environ(), "URL=file://"+repository, "GIT_CONFIG_GLOBAL="+home+"/gitconfig", "GIT_ALLOW_PROTOCOL=file",
			"GOMODCACHE="+home+"/modules", "GOPROXY=file://"+downloads, "GOSUMDB=off", "GOFLAGS=-modcacherw -trimpath -mod=mod")
		var stderr strings.Builder
		command.Stderr = &stderr
		output, err := command.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, &stderr)
		}
		return string(output)
	}
	run(repository, "git init -q -b main; git add .; git -c user.name=test -c user.email=test@example.org commit -qm test")
	run(project, "go mod init example.org/shop\n"+blocks("sh"))
	// With -race, Go reuses the packages that it has compiled for these tests.
	equal(t, run(project, "go run -race . "+c.endpoints[0]), "true\n10.0.0.7:9090\n17\n")
}
