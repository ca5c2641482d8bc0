// Installs the module as docs/libraries/go.md says, outside the checkout, and runs the examples of that page.

package tenure_test

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/tenure/tenure/clients/go/tenuretest"
)

// guidePackages has the packages that examples may use, by their names.
var guidePackages = map[string]string{
	"tenure": "github.com/tenure/tenure/clients/go", "clientv3": "go.etcd.io/etcd/client/v3",
}

func init() {
	for _, name := range strings.Fields(`context errors fmt log log/slog net/http net/http/httptest os strings testing time
		google.golang.org/grpc google.golang.org/grpc/credentials/insecure github.com/tenure/tenure/clients/go/tenurehttp
		github.com/tenure/tenure/clients/go/tenurepb github.com/tenure/tenure/clients/go/tenuretest`) {
		guidePackages[path.Base(name)] = name
	}
}

const guidePrelude = `package shop

import (
	"context"
	"os"
)

var ctx, endpoints = context.Background(), []string{os.Getenv("TENURE_ENDPOINTS")}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
`

func matches(pattern, text string) (groups []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		groups = append(groups, match[1])
	}
	return groups
}

// guideParts splits the page into programs. A section that connects starts a new one, and other sections continue the previous one.
func guideParts(page string) (parts []string) {
	for _, section := range strings.Split(page, "\n## ")[1:] {
		if strings.Contains(section, ":= tenure.Connect(") {
			parts = append(parts, "")
		}
		parts[len(parts)-1] += section + "\n"
	}
	return parts
}

// guideSource joins the statements of a guide to an example. The comment after each fmt.Println is its expected output.
func guideSource(example, guide string) string {
	var imports, declarations, statements string
	for _, block := range matches("(?s)```go\n(.*?)```", guide) {
		if strings.HasPrefix(block, "func ") {
			declarations += block
		} else {
			statements += block
		}
	}
	code := regexp.MustCompile(`(?m)(^|\s)// .*`).ReplaceAllString(declarations+statements, "")
	for name, importPath := range guidePackages {
		if len(matches(`(\b`+name+`\.[A-Z])`, code)) > 0 {
			imports += fmt.Sprintf("import %s %q\n", name, importPath)
		}
	}
	output := strings.Join(matches(`fmt\.Println\(.*\) +// (.*)`, statements), "\n// ")
	return fmt.Sprintf("package shop\n%s%s\nfunc %s() {\n%s\n// Output:\n// %s\n}\n", imports, declarations, example, statements, output)
}

func TestTheGuidesRunOutsideTheCheckout(t *testing.T) {
	t.Parallel()
	repository, project, home := t.TempDir(), t.TempDir(), t.TempDir()
	ok(t, os.CopyFS(repository+"/clients/go", os.DirFS(".")))
	ok(t, os.WriteFile(project+"/prelude_test.go", []byte(guidePrelude), 0o644))
	guides := map[string]string{}
	page := string(must(os.ReadFile("../../docs/libraries/go.md"))(t))
	for i, part := range guideParts(page) {
		example := fmt.Sprintf("Example_part%d", i+1)
		guides[example] = part
		ok(t, os.WriteFile(project+"/"+example+"_test.go", []byte(guideSource(example, guides[example])), 0o644))
	}
	downloads := strings.TrimSpace(string(must(exec.Command("go", "env", "GOMODCACHE").Output())(t))) + "/cache/download"
	run := func(dir, script string) string {
		command := exec.Command("sh", "-ec", script)
		command.Dir = dir
		// The dependencies come from what this machine has downloaded. Nothing uses the network, or changes the user's settings.
		command.Env = append(os.Environ(), "URL=file://"+repository, "GIT_CONFIG_GLOBAL="+home+"/gitconfig", "GIT_ALLOW_PROTOCOL=file",
			"GOMODCACHE="+home+"/modules", "GOPROXY=file://"+downloads, "GOSUMDB=off", "GOFLAGS=-modcacherw -trimpath -mod=mod")
		output, err := command.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, output)
		}
		return string(output)
	}
	run(repository, "git init -q -b main; git add .; git -c user.name=test -c user.email=test@example.org commit -qm test")
	run(project, "go mod init example.org/shop\n"+strings.Join(matches("(?s)```sh\n(.*?)```", page), ""))
	// With -race, Go reuses the packages that it has compiled for these tests.
	run(project, "go test -c -race -vet=off -o guides")

	for example, guide := range guides {
		server := tenuretest.Start(t)
		for _, command := range matches(`(?m)^    tenure (.*)`, guide) {
			server.Run(t, strings.Fields(command)...)
		}
		names := append(matches(`(?m)^func (Test\w+)`, guide), example)
		output := run(project, fmt.Sprintf("TENURE_ENDPOINTS=%s ./guides -test.v -test.timeout %v -test.run '^(%s)$'",
			server.Endpoint, testTimeout, strings.Join(names, "|")))
		equal(t, strings.Count(output, "--- PASS"), len(names))
		server.Stop()
	}
}
