// Tests of the store for web sessions.

package tenure_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math/big"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

func (c *cluster) webSession(store *tenure.WebSessions, content tenure.WebContent, lifetime time.Duration) tenure.WebToken {
	c.Helper()
	token, _, err := store.Create(c.ctx, content, lifetime)
	ok(c, err)
	return token
}

func TestTokensAreCanonicalAndNeverPrinted(t *testing.T) {
	const secret = "-_v7-_v7-_v7-_v7-_v7-w"
	token := must(tenure.ParseWebToken(secret))(t)
	equal(t, token.ID(), must(tenure.ParseWebSessionID("f2f449a24c06bb05434dc8ce7aa42422"))(t))
	equal(t, strings.Contains(fmt.Sprintf("%v %#v %+v", token, token, struct{ t tenure.WebToken }{token}), secret), false)
	for _, bad := range []string{"", secret[1:], secret + "w", secret + "\n", secret[:21] + "x"} {
		fails(t, errOf(tenure.ParseWebToken(bad)), tenure.ErrInvalid)
	}
	fails(t, errOf(tenure.ParseWebSessionID("f2")), tenure.ErrInvalid)
}

func TestWebSessionsAreSharedWithRust(t *testing.T) {
	c, client, ctx := start(t, 1)
	store, user := must(client.NewWebSessionsIn("shop"))(t), "a/b%2F 日本"
	own := c.webSession(store, tenure.WebContent{User: user, Data: map[string]any{"n": uint64(1 << 63), "o": map[string]int{"a": 1}}}, 0)
	c.run("session", "--namespace=shop", "set", `{"o": {"b": "<2>"}}`, own.ID().String())
	changed := must(store.Change(ctx, own.ID(), func(content *tenure.WebContent) error {
		content.Merge(map[string]any{"o": map[string]any{"a": nil}})
		return nil
	}))(t)
	equal(t, fmt.Sprint(changed.WebContent), "{"+user+" 30m0s map[n:9223372036854775808 o:map[b:<2>]]}")
	rotated, _, err := store.Rotate(ctx, own.ID())
	ok(t, err)
	fails(t, errOf(store.Get(ctx, own.ID())), tenure.ErrNoWebSession)
	equal(t, c.run("session", "--namespace=shop", "ls", user, "-o", "name"), rotated.ID().String())
	equal(t, c.run("session", "--namespace=shop", "get", "-o", "name", "--", rotated.Secret()), rotated.ID().String())

	rust := must(tenure.ParseWebToken(c.run("session", "--namespace=shop", "create", user, "--idle", "5m")))(t)
	equal(t, must(store.Get(ctx, rust.ID()))(t).Idle, 5*time.Minute)
	other := c.webSession(store, tenure.WebContent{User: "a"}, 0)
	equal(t, len(must(store.OfUser(ctx, user))(t)), 2)
	equal(t, must(store.EndAll(ctx, "a"))(t), 1)
	ok(t, store.End(ctx, other.ID()))
	equal(t, must(store.EndAll(ctx, user))(t), 2)
	c.untilKeys(client, "/web-sessions/shop/sessions", 0)
	fails(t, errOf(store.Change(ctx, rust.ID(), nil)), tenure.ErrNoWebSession)
}

func TestConcurrentChangesOfAWebSessionAreKept(t *testing.T) {
	c, client, ctx := start(t, 1)
	store := must(client.NewWebSessionsIn("shop"))(t)
	id := c.webSession(store, tenure.WebContent{}, 0).ID()
	key := "/web-sessions/shop/sessions/" + id.String()
	must(client.Etcd().Put(ctx, key, `{"user":"","idle_ms":1800000,"data":{},"tower":{"writers":[]}}`, clientv3.WithIgnoreLease()))(t)
	var results []func() (*tenure.WebSession, error)
	for range 8 {
		results = append(results, background(t, func() (*tenure.WebSession, error) {
			return store.Change(ctx, id, func(content *tenure.WebContent) error {
				var count int
				_, err := content.Decode("count", &count)
				content.Data["count"] = count + 1
				return err
			})
		}))
	}
	for _, result := range results {
		must(result())(t)
	}
	equal(t, string(must(client.Get(ctx, key))(t).Kvs[0].Value), `{"user":"","idle_ms":1800000,"data":{"count":8},"tower":{"writers":[]}}`)
	must(client.Etcd().Put(ctx, key, `{}`, clientv3.WithIgnoreLease()))(t)
	fails(t, errOf(store.Get(ctx, id)), tenure.ErrDamaged)
}

func TestTheLeaseOfAWebSessionFollowsItsIdleTimeout(t *testing.T) {
	c, client, ctx := start(t, 1)
	store := must(client.NewWebSessionsIn("shop"))(t)
	id := c.webSession(store, tenure.WebContent{User: "ann", Idle: time.Minute}, time.Hour).ID()
	lease := func() *tenurepb.Lease {
		return must(client.List(ctx, &tenurepb.ListRequest{Ids: []int64{int64(c.leaseOfKey(client, "/web-sessions/shop/sessions/"+id.String()))}}))(t)[0]
	}
	var session *tenure.WebSession
	for _, idle := range []time.Duration{2 * time.Minute, 10 * time.Second} {
		session = must(store.Change(ctx, id, func(content *tenure.WebContent) error { content.Idle = idle; return nil }))(t)
		equal(t, lease().TtlMs, uint64(idle.Milliseconds()))
		equal(t, lease().KeyCount, 2)
		equal(t, lease().LifetimeMs > 0 && lease().LifetimeMs <= 3_600_000, true)
	}
	// The first store collects the touch. The second knows nothing about the lease, so it renews at once.
	for _, store := range []*tenure.WebSessions{store, must(client.NewWebSessionsIn("shop"))(t)} {
		c.until("time has passed", func() bool { return lease().RemainingMs < 9700 })
		before, later := time.Now(), time.Duration(lease().RemainingMs+200)*time.Millisecond
		ok(t, store.Touch(ctx, session))
		c.until("it ends later", func() bool { return time.Since(before)+time.Duration(lease().RemainingMs)*time.Millisecond > later })
	}
}

func TestWebSessionsHaveLimits(t *testing.T) {
	c, client, ctx := start(t, 1)
	store := must(client.NewWebSessionsIn("shop"))(t)
	nested := func(depth int) map[string]any {
		return map[string]any{"k": json.RawMessage(strings.Repeat("[", depth) + strings.Repeat("]", depth))}
	}
	largest := strings.Repeat("<", 65536-len(`{"user":"","idle_ms":1800000,"data":{"k":""}}`))
	for _, good := range []map[string]any{nested(125), {"k": largest}} {
		c.run("session", "--namespace=shop", "set", "{}", c.webSession(store, tenure.WebContent{Data: good}, 0).ID().String())
	}
	for _, bad := range []tenure.WebContent{
		{User: strings.Repeat("a", 257)}, {User: "\xff"}, {Idle: time.Millisecond}, {Data: nested(126)},
		{Data: map[string]any{"k": largest + "<"}}, {Data: map[string]any{"k": make(chan int)}},
		{Data: map[string]any{"k": json.Number("1e999")}},
	} {
		_, _, err := store.Create(ctx, bad, 0)
		fails(t, err, tenure.ErrInvalid)
	}
	_, _, err := store.Create(ctx, tenure.WebContent{}, time.Millisecond)
	fails(t, err, tenure.ErrInvalid)
	fails(t, errOf(store.EndAll(ctx, "")), tenure.ErrInvalid)
	fails(t, store.Touch(ctx, &tenure.WebSession{}), tenure.ErrInvalid)
}

func TestCachesServicesSetsAndWebSessionsNeedOnlyTheirOwnKeys(t *testing.T) {
	dir := t.TempDir()
	must(exec.Command(os.Getenv("TENURE_BIN"), "cert", "init", "n=127.0.0.1", "--dir", dir).Output())(t)
	c := launch(t, 1, "https", "--cert-file", dir+"/n.pem", "--key-file", dir+"/n.key")
	config := clientv3.Config{TLS: &tls.Config{RootCAs: x509.NewCertPool()}}
	config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile(dir + "/ca.pem"))(t))
	anonymous, ctx := c.connect(config), c.ctx
	ok(t, anonymous.AllowCaches(ctx, "f/"))
	admin := anonymous.Etcd()
	must(admin.Put(ctx, "/config/shop", `{"workers": 4}`))(t)
	for _, name := range []string{"root", "shop"} {
		must(admin.UserAdd(ctx, name, "secret"))(t)
		must(admin.RoleAdd(ctx, name))(t)
		must(admin.UserGrantRole(ctx, name, name))(t)
	}
	prefixes := "f/ /services/web/ /maintenance/web/ /config/shop /config-overrides/shop/ /web-sessions/shop/"
	for _, prefix := range strings.Fields(prefixes) {
		end := clientv3.GetPrefixRangeEnd(prefix)
		must(admin.RoleGrantPermission(ctx, "shop", prefix, end, clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	}
	must(admin.AuthEnable(ctx))(t)
	config.Username, config.Password = "shop", "secret"
	client := c.connect(config)

	cache := must(client.NewStrictCache(ctx, "f/", tenure.StrictOptions{}))(t)
	must(client.Etcd().Put(ctx, "f/k", "v"))(t)
	equal(t, c.cached(cache, "f/k"), "v")

	list := must(client.FollowService(ctx, "web"))(t)
	c.register(client, tenure.Service{Name: "web", Address: "a", Reserved: true})
	c.untilListed(list, "a healthy")
	fails(t, must(client.Register(tenure.Service{Name: "db", Address: "a"}))(t).Wait(ctx), tenure.ErrPermission)
	fails(t, errOf(client.FollowService(ctx, "db")), tenure.ErrPermission)

	reader := must(client.FollowConfig(ctx, "shop", ""))(t)
	must(client.Etcd().Put(ctx, "/config/shop", `{"extends": "secrets"}`))(t)
	c.until("the parent is refused", func() bool { return strings.Contains(fmt.Sprint(reader.Err()), `extends "secrets"`) })
	fails(t, reader.Err(), tenure.ErrPermission)

	store := must(client.NewWebSessionsIn("shop"))(t)
	id := c.webSession(store, tenure.WebContent{User: "ann"}, time.Hour).ID()
	session := must(store.Change(ctx, id, func(content *tenure.WebContent) error { content.Idle = time.Minute; return nil }))(t)
	ok(t, must(client.NewWebSessionsIn("shop"))(t).Touch(ctx, session))
	equal(t, must(store.EndAll(ctx, "ann"))(t), 1)
}

func TestATokenIsValidOnlyInItsNamespace(t *testing.T) {
	c, client, ctx := start(t, 1)
	for _, bad := range []string{"", ".a", "-a", "a/b", "a b", "a\n", "é", strings.Repeat("a", 65)} {
		fails(t, errOf(client.NewWebSessionsIn(bad)), tenure.ErrInvalid)
	}
	var stores []*tenure.WebSessions
	for _, name := range []string{"shop", "shop.-_" + strings.Repeat("A", 57)} {
		stores = append(stores, must(client.NewWebSessionsIn(name))(t))
	}
	for _, own := range stores {
		id := c.webSession(own, tenure.WebContent{User: "admin"}, 0).ID()
		for _, other := range stores {
			if other == own {
				continue
			}
			fails(t, errOf(other.Get(ctx, id)), tenure.ErrNoWebSession)
			fails(t, errOf(other.Change(ctx, id, increment)), tenure.ErrNoWebSession)
			fails(t, other.Touch(ctx, must(own.Get(ctx, id))(t)), tenure.ErrInvalid)
			ok(t, other.End(ctx, id))
			equal(t, len(must(other.OfUser(ctx, "admin"))(t)), 0)
			equal(t, must(other.EndAll(ctx, "admin"))(t), 0)
		}
		equal(t, must(own.EndAll(ctx, "admin"))(t), 1)
	}
}

func TestANamespaceNeedsOnlyItsPrefix(t *testing.T) {
	c, admin, ctx := start(t, 1)
	config := c.limitedUser(admin, "/web-sessions/shop/")
	var deleted atomic.Value
	config.DialOptions = onCall(func(request any) {
		if deletion, isDeletion := request.(*pb.DeleteRangeRequest); isDeletion {
			deleted.Store(string(deletion.Key))
		}
	})
	client := c.connect(config)
	store := must(client.NewWebSessionsIn("shop"))(t)
	_, session, err := store.Rotate(ctx, c.webSession(store, tenure.WebContent{User: "a/b"}, time.Hour).ID())
	ok(t, err)
	equal(t, c.keyCount(client, "/web-sessions/shop/sessions/"+session.ID.String()), 1)
	equal(t, c.keyCount(client, "/web-sessions/shop/sessions-by-user/a%2Fb/"+session.ID.String()), 1)
	ok(t, must(client.NewWebSessionsIn("shop"))(t).Touch(ctx, must(store.OfUser(ctx, "a/b"))(t)[0]))
	ok(t, store.End(ctx, session.ID))
	equal[any](t, deleted.Load(), "/web-sessions/shop/sessions/")
	equal(t, c.keyCount(client, "/web-sessions/shop/"), 0)
}

func TestDataThatJSONWouldChangeIsRefused(t *testing.T) {
	c, client, ctx := start(t, 1)
	store := must(client.NewWebSessionsIn("shop"))(t)
	type named struct{ Name string }
	type account struct {
		named
		password string
		cached   int `json:"-"`
	}
	kept := []any{account{named: named{"ann"}, cached: 1}, time.Now(), big.NewInt(7), []byte("\xff"), "\ufffd", nil}
	id := c.webSession(store, tenure.WebContent{Data: map[string]any{"k": kept}}, 0).ID()
	for _, value := range []any{&account{password: "hunter2"}, "hunter2\xff"} {
		_, _, err := store.Create(ctx, tenure.WebContent{Data: map[string]any{"k": value}}, 0)
		fails(t, err, tenure.ErrInvalid)
		equal(t, strings.Contains(err.Error(), "hunter2"), false)
		change := func(content *tenure.WebContent) error { content.Data["k"] = value; return nil }
		fails(t, errOf(store.Change(ctx, id, change)), tenure.ErrInvalid)
	}
}
