// Runs the examples of the documentation for the JSON gateway.

package client

import (
	"bufio"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"tenure-compat/harness"
)

// TestGatewayGuide runs the commands of docs/reference/http.md, and compares their output with the page.
func TestGatewayGuide(t *testing.T) {
	if harness.Kind() != "tenure" {
		t.Skip("the page also shows tenure.v1")
	}
	server, _, ctx := own(t, "--bcrypt-cost=4")
	page := strings.ReplaceAll(string(must(os.ReadFile("../../../docs/reference/http.md"))(t)), "localhost:2379", server.Endpoint)
	// A command with its indented lines, and then its output.
	steps := regexp.MustCompile("(?m)^\\$ (.*(?:\n .*)*)((?:\n[^$`\n].*)*)").FindAllStringSubmatch(page, -1)
	equal(t, "commands", len(steps), strings.Count(page, "\n$ "))
	variables := ""
	for _, step := range steps {
		command, output := step[1], step[2]
		if output == "" {
			variables += command + "\n"
			continue
		}
		shell := exec.CommandContext(ctx, "bash", "-c", variables+command)
		// A watch does not end by itself.
		shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
		lines := bufio.NewScanner(must(shell.StdoutPipe())(t))
		must(0, shell.Start())(t)
		for _, want := range strings.Split(output[1:], "\n") {
			lines.Scan()
			if !regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*") + "$").MatchString(lines.Text()) {
				t.Errorf("%s\n got %s\nwant %s", command, lines.Text(), want)
			}
		}
		shell.Cancel()
		shell.Wait()
	}
}
