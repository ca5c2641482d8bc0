// Tests of the default logger, and of the warnings about mistakes in a program.

package tenure_test

import (
	"log"
	"log/slog"
	"math/big"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

// expect checks and removes the lines so far.
func (l lines) expect(t testing.TB, parts ...string) {
	t.Helper()
	equal(t, len(l), len(parts))
	for _, part := range parts {
		if line := <-l; !strings.Contains(line, part) || strings.Contains(line, "hunter2") {
			t.Fatalf("got %q, want: %s", line, part)
		}
	}
}

// onlyMistakes drops the lines about the network, which a slow machine can cause at any time.
type onlyMistakes struct{ lines }

func (m onlyMistakes) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "web session") {
		return m.lines.Write(line)
	}
	return len(line), nil
}

func TestALossIsLoggedWithoutAnySetUp(t *testing.T) {
	// Without *testing.T, the test does not run in parallel with others, which use the default logger too.
	c, client, ctx := start(struct{ testing.TB }{t}, 1)
	standard := make(lines, 100)
	defer log.SetOutput(log.Writer())
	log.SetOutput(standard)

	must(must(client.NewSession(ctx, tenure.WithTTL(time.Hour)))(t).Lock(ctx, "a"))(t)
	must(client.Etcd().Delete(ctx, "a/", clientv3.WithPrefix()))(t)
	c.until("the warning", func() bool { return len(standard) > 0 && strings.Contains(<-standard, "WARN tenure: a lock is lost") })
}

func TestMistakesAreLoggedOnce(t *testing.T) {
	// Without *testing.T, the test does not run in parallel with others, which use the default logger too.
	c, client, ctx := start(struct{ testing.TB }{t}, 1)
	standard, own := make(lines, 100), make(lines, 100)
	defer log.SetOutput(log.Writer())
	log.SetOutput(onlyMistakes{standard})

	store := must(client.NewWebSessionsIn("shop"))(t)
	c.connect(clientv3.Config{}, tenure.WithLogger(slog.New(slog.NewTextHandler(own, nil)))).NewWebSessions()
	own.expect(t, "NewWebSessionsIn")
	standard.expect(t)
	client.NewWebSessions()
	client.NewWebSessions()
	standard.expect(t, "no namespace")

	type named struct{ Name string }
	type account struct {
		named
		password string
		cached   int `json:"-"`
	}
	create := func(values ...any) tenure.WebSessionID {
		return c.webSession(store, tenure.WebContent{Data: map[string]any{"k": values}}, 0).ID()
	}
	id := create(account{named: named{"ann"}, cached: 1}, time.Now(), big.NewInt(7), []byte("\xff"), "\ufffd", nil)
	standard.expect(t)
	for range 2 {
		create(&account{password: "hunter2"})
		must(store.Change(ctx, id, func(content *tenure.WebContent) error { content.Data["k"] = "hunter2\xff"; return nil }))(t)
	}
	standard.expect(t, "the field password", "not UTF-8")
}
