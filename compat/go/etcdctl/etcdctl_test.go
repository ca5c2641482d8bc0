// Runs the scripts with etcdctl, and compares its output with the expected one.

package etcdctl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"tenure-compat/harness"
)

func TestMain(m *testing.M) { harness.Main(m, "etcdctl") }

// TestScripts runs each script against a new server, so that revisions are predictable.
func TestScripts(t *testing.T) {
	paths, err := filepath.Glob("../../etcdctl/*.script")
	if err != nil || len(paths) == 0 {
		t.Fatal("no scripts found", err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".script"), func(t *testing.T) {
			t.Parallel()
			steps, lines, err := parse(path)
			if err != nil {
				t.Fatal(err)
			}
			r := &runner{
				t:          t,
				path:       filepath.Base(path),
				dir:        t.TempDir(),
				kept:       map[string]string{},
				background: map[string]*process{},
			}
			r.kept["dir"] = r.dir
			if len(steps) > 0 && steps[0].verb == "@cluster" {
				r.cluster = harness.StartCluster(t, 3)
				for _, s := range r.cluster.Members {
					r.know(s)
				}
				steps = steps[1:]
			} else {
				r.server = harness.StartServer(t)
				r.kept["endpoint"] = r.server.Endpoint
			}
			t.Cleanup(func() {
				for _, p := range r.background {
					p.command.Process.Kill()
					<-p.exited
				}
			})
			// COMPAT_REWRITE=1 replaces expectations that failed with the actual output, which a person then has to
			// check.
			rewrite := os.Getenv("COMPAT_REWRITE") != ""
			shift := 0
			for _, s := range steps {
				problem := r.run(s)
				if problem == nil {
					continue
				}
				if !rewrite || problem.output == nil {
					t.Fatalf("%s:%d: %s %s\n%s", r.path, s.line, s.verb+s.name, s.text, problem.text)
				}
				for i, line := range problem.output {
					problem.output[i] = generalise(line, r.kept)
				}
				lines = slices.Replace(lines, s.first+shift, s.last+shift, problem.output...)
				shift += len(problem.output) - (s.last - s.first)
			}
			if rewrite {
				if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			t.Logf("%d commands", len(steps))
		})
	}
}

type runner struct {
	t          *testing.T
	path       string
	server     *harness.Server
	cluster    *harness.Cluster // replaces the server in scripts that start with @cluster
	next       *harness.Server  // the member that @member prepared
	dir        string
	kept       map[string]string
	background map[string]*process
}

// process is a background command.
type process struct {
	command *exec.Cmd
	stdin   io.WriteCloser
	stdout  *output
	stderr  *output
	exited  chan struct{}
	read    int // number of stdout lines that the script has already compared
}

// output collects the output of a process.
type output struct {
	sync.Mutex
	bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.Lock()
	defer o.Unlock()
	return o.Buffer.Write(p)
}

// lines returns all complete lines so far. If the process has ended, it includes the unterminated last line.
func (o *output) lines(ended bool) []string {
	o.Lock()
	text := o.Buffer.String()
	o.Unlock()
	rest := !strings.HasSuffix(text, "\n")
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if text == "" || (rest && !ended && len(lines) == 1) {
		return nil
	}
	if rest && !ended {
		lines = lines[:len(lines)-1]
	}
	return lines
}

// problem describes output that differs from the expectation.
type problem struct {
	text   string
	output []string
}

func (r *runner) run(s *step) *problem {
	fail := func(format string, arguments ...any) *problem {
		return &problem{text: fmt.Sprintf(format, arguments...)}
	}
	var patterns []string
	for _, e := range s.expect {
		if e.server != "" && harness.Pick(r.t, e.difference, "etcd", "tenure") != e.server {
			continue
		}
		patterns = append(patterns, e.text)
	}
	matches := matchAll
	if s.verb == "$set" {
		matches = matchSet
	}
	if strings.HasPrefix(s.verb, "@") {
		return r.change(s)
	}
	switch s.verb {
	case "$", "$sort", "$set", "$until":
		var lines []string
		for deadline := time.Now().Add(harness.WaitTimeout); ; time.Sleep(100 * time.Millisecond) {
			p, err := r.start(s)
			if err != nil {
				return fail("%v", err)
			}
			p.stdin.Close()
			select {
			case <-p.exited:
			case <-time.After(harness.WaitTimeout):
				p.command.Process.Kill()
				<-p.exited
				return fail("did not end within %v; it printed:\n%s", harness.WaitTimeout, strings.Join(p.all(), "\n"))
			}
			lines = p.all()
			if s.verb == "$sort" {
				slices.Sort(lines)
			}
			if matches(patterns, lines, r.kept) {
				return nil
			}
			if s.verb != "$until" || time.Now().After(deadline) {
				break
			}
		}
		return mismatch(patterns, lines)
	case "&":
		p, err := r.start(s)
		if err != nil {
			return fail("%v", err)
		}
		r.background[s.name] = p
		return r.await(p, patterns)
	}
	p := r.background[s.name]
	if p == nil {
		return fail("no process of this name")
	}
	switch s.verb {
	case ">":
		text, err := r.fill(s.text)
		if err != nil {
			return fail("%v", err)
		}
		if _, err := io.WriteString(p.stdin, text+"\n"); err != nil {
			return fail("%v", err)
		}
		return r.await(p, patterns)
	case "=":
		return r.await(p, patterns)
	case "!":
		if s.text == "end" { // wait until it exits by itself
		} else if err := p.command.Process.Signal(syscall.SIGINT); err != nil {
			return fail("%v", err)
		}
		select {
		case <-p.exited:
		case <-time.After(harness.WaitTimeout):
			return fail("did not end within %v", harness.WaitTimeout)
		}
		delete(r.background, s.name)
		if lines := p.all()[p.read:]; !matchAll(patterns, lines, r.kept) {
			return mismatch(patterns, lines)
		}
		return nil
	}
	return fail("unknown verb")
}

// change starts, stops or restarts servers.
func (r *runner) change(s *step) *problem {
	server := r.server
	if r.cluster != nil {
		if server = r.cluster.Member(s.text); server == nil && s.verb != "@member" && s.verb != "@launch" {
			return &problem{text: "no member of this name"}
		}
	}
	switch s.verb {
	case "@restart":
		server.Restart(r.t)
	case "@stop":
		server.Kill()
	case "@start":
		server.Start(r.t)
	case "@member":
		r.next = r.cluster.Prepare(s.text)
		r.know(r.next)
	case "@launch":
		r.cluster.Launch(r.next)
	case "@leave":
		r.cluster.Leave(server)
	default:
		return &problem{text: "@cluster is not the first step"}
	}
	return nil
}

// know stores the addresses of a member for placeholders.
func (r *runner) know(s *harness.Server) {
	r.kept[s.Name] = s.Endpoint
	r.kept[s.Name+"peer"] = s.Peer
}

func mismatch(patterns, lines []string) *problem {
	printed := make([]string, len(lines))
	for i, line := range lines {
		if printed[i] = line; line == "" {
			printed[i] = "<empty>"
		}
	}
	return &problem{
		text:   fmt.Sprintf("expected:\n%s\nprinted:\n%s", strings.Join(patterns, "\n"), strings.Join(printed, "\n")),
		output: printed,
	}
}

// await waits until a background process has printed the expected number of lines, and compares them.
func (r *runner) await(p *process, patterns []string) *problem {
	if len(patterns) == 0 && os.Getenv("COMPAT_REWRITE") != "" {
		time.Sleep(time.Second) // give it time to print its output
		if lines := p.stdout.lines(false)[p.read:]; len(lines) > 0 {
			p.read += len(lines)
			return mismatch(patterns, lines)
		}
	}
	deadline := time.Now().Add(harness.WaitTimeout)
	for {
		lines := p.stdout.lines(false)
		if len(lines) >= p.read+len(patterns) {
			lines = lines[p.read : p.read+len(patterns)]
			p.read += len(patterns)
			if !matchAll(patterns, lines, r.kept) {
				return mismatch(patterns, lines)
			}
			return nil
		}
		if time.Now().After(deadline) {
			return mismatch(patterns, append(lines[p.read:], "(and nothing more within "+harness.WaitTimeout.String()+")"))
		}
		select {
		case <-p.exited:
			deadline = time.Now()
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (r *runner) fill(text string) (string, error) {
	var unknown error
	filled := regexp.MustCompile(`<(\w+)>`).ReplaceAllStringFunc(text, func(name string) string {
		value, ok := r.kept[name[1:len(name)-1]]
		if !ok {
			unknown = errors.New("nothing was kept under " + name)
		}
		return value
	})
	return filled, unknown
}

func (r *runner) start(s *step) (*process, error) {
	text, err := r.fill(s.text)
	if err != nil {
		return nil, err
	}
	arguments, err := words(text)
	if err != nil {
		return nil, err
	}
	if len(arguments) == 0 || arguments[0] != "etcdctl" {
		return nil, errors.New("only etcdctl can be run")
	}
	command := exec.CommandContext(context.Background(), os.Getenv("COMPAT_ETCDCTL"), arguments[1:]...)
	command.Dir = r.dir
	var endpoints string
	if r.cluster != nil {
		endpoints = strings.Join(r.cluster.Endpoints(), ",")
	} else {
		endpoints = r.server.Endpoint
	}
	command.Env = []string{"ETCDCTL_ENDPOINTS=" + endpoints, "ETCDCTL_COMMAND_TIMEOUT=20s", "ETCDCTL_DIAL_TIMEOUT=20s",
		"PATH=" + os.Getenv("PATH"), "HOME=" + r.dir, "TZ=UTC", "GOMAXPROCS=2"}
	p := &process{command: command, stdout: &output{}, stderr: &output{}, exited: make(chan struct{})}
	command.Stdout, command.Stderr = p.stdout, p.stderr
	if p.stdin, err = command.StdinPipe(); err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	for _, line := range s.stdin {
		io.WriteString(p.stdin, line+"\n")
	}
	go func() { command.Wait(); close(p.exited) }()
	return p, nil
}

// all returns the complete output of a process that ended: stdout, stderr without the client's log, and the exit code.
func (p *process) all() []string {
	var lines []string
	lines = append(lines, p.stdout.lines(true)...)
	for _, line := range p.stderr.lines(true) {
		if !strings.HasPrefix(line, `{"level":`) && line != "" {
			lines = append(lines, "2> "+line)
		}
	}
	state := p.command.ProcessState
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		lines = append(lines, "[signal "+status.Signal().String()+"]")
	} else if state.ExitCode() != 0 {
		lines = append(lines, fmt.Sprintf("[%d]", state.ExitCode()))
	}
	return lines
}

var generalisations = []struct{ from, to string }{
	{`"(cluster_id|member_id|raft_term)":\d+`, `"$1":<num>`},
	{`"(ClusterID|MemberID|RaftTerm)" : \d+`, `"$1" : <num>`},
	{`lease [0-9a-f]{16}`, `lease <hex>`},
	{`took = [0-9.]+[mµn]?s`, `took = <any>`},
	{`took [0-9.]+[mµn]?s`, `took <any>`},
}

// generalise replaces values that differ between runs with placeholders.
func generalise(line string, kept map[string]string) string {
	for name, value := range kept {
		if len(value) > 6 {
			line = strings.ReplaceAll(line, value, "<"+name+">")
		}
	}
	for _, g := range generalisations {
		line = regexp.MustCompile(g.from).ReplaceAllString(line, g.to)
	}
	return line
}
