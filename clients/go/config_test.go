// Tests of configuration sets. They compare the results with those of the program tenure.

package tenure_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

func (c *cluster) sameAsRust(client *tenure.Client, set string) {
	c.Helper()
	var rust map[string]any
	decoder := json.NewDecoder(strings.NewReader(c.run("config", "get", set, "-o", "json")))
	decoder.UseNumber()
	ok(c, decoder.Decode(&rust))
	got := must(client.ReadConfig(c.ctx, set))(c).Items()
	equal(c, string(must(json.Marshal(got))(c)), string(must(json.Marshal(rust))(c)))
}

func (c *cluster) untilItem(reader *tenure.ConfigReader, item, want string) {
	c.Helper()
	for {
		var value any
		changed := reader.Changed()
		if must(reader.Latest().Get(item, &value))(c); fmt.Sprint(value) == want {
			return
		}
		receive(c, changed)
	}
}

func TestRandomSetsAreReadAsInRust(t *testing.T) {
	c, client, ctx := start(t, 1)
	random := rand.New(rand.NewPCG(1, 2))
	names := []string{"a", "b", "a.b", "b.a", "a.a", "a.b.a"}
	var value func(depth int) any
	object := func(depth int) map[string]any {
		object := map[string]any{}
		for range random.IntN(4) {
			object[names[random.IntN(len(names))]] = value(depth - 1)
		}
		return object
	}
	value = func(depth int) any {
		if depth > 0 && random.IntN(2) == 0 {
			return object(depth)
		}
		return random.IntN(100)
	}
	// Each top-level name is a case of its own, so that one run of the program checks many.
	sets := []map[string]any{{"extends": "1"}, {"extends": "2"}, {}}
	for i, set := range sets {
		var writes []clientv3.Op
		for n := range 120 {
			set[fmt.Sprint(n)] = object(3)
			item, prefix := fmt.Sprintf("%d.%s", n, names[random.IntN(len(names))]), fmt.Sprintf("/config-overrides/%d/", i)
			writes = append(writes, clientv3.OpPut(prefix+item, string(must(json.Marshal(value(2)))(t))))
			if random.IntN(2) == 0 {
				must(client.Etcd().Put(ctx, prefix+".new/"+item, ""))(t)
			}
		}
		writes = append(writes, clientv3.OpPut(fmt.Sprint("/config/", i), string(must(json.Marshal(set))(t))))
		must(client.Txn(ctx).Then(writes...).Commit())(t)
	}
	for i := range sets {
		c.sameAsRust(client, fmt.Sprint(i))
	}
}

func TestOverridesHaveTheSameTypesAsInRust(t *testing.T) {
	c, client, ctx := start(t, 1)
	must(client.Etcd().Put(ctx, "/config/s", `{"big": 18446744073709551615}`))(t)
	for i, text := range []string{
		"debug", "8", " 8", "-8", "true", "null", "[1, 2]", `"8"`, "1.10", "1.5", "1.0", "007", "-0", "-0.0",
		"1e3", "1e21", "1e+21", "1e-7", "0.00001", "1e+16", "1000000000000000.0", "1e999", "[1e999]",
		"12345678901234567890123", "[89000000000000000123]", "[0.12345678901234567891]",
		`{"a": 1, "a": 2}`, `{"a": {"b": 1}, "a.b": 2}`, `[{"a": {"b": 1}, "a.b": 2}]`, "{}", "", "{half", "<é>",
		strings.Repeat("[", 101) + strings.Repeat("]", 101), strings.Repeat("[", 102) + strings.Repeat("]", 102),
	} {
		value := clientv3.OpPut(fmt.Sprint("/config-overrides/s/", i), text)
		mark := clientv3.OpPut(fmt.Sprint("/config-overrides/s/.new/", i), "")
		must(client.Txn(ctx).Then(value, mark).Commit())(t)
	}
	c.sameAsRust(client, "s")
}

func TestAReaderFollowsTheChainAndKeepsTheLastGoodVersion(t *testing.T) {
	c, client, ctx := start(t, 1)
	fails(t, errOf(client.FollowConfig(ctx, "shop", "")), tenure.ErrNoConfig)
	fails(t, errOf(client.ReadConfig(ctx, "a/b")), tenure.ErrInvalid)
	c.run("config", "set", "common", "port", `"8080"`)
	c.run("config", "set", "shop", "log.level", "info")
	reader := must(client.FollowConfig(ctx, "shop", ""))(t)
	first := reader.Latest()
	c.run("config", "set", "shop", "extends", "common")
	c.untilItem(reader, "port", "8080")
	port := 1
	equal(t, must(first.Get("port", &port))(t), false)
	equal(t, must(reader.Latest().Get("port", &port))(t) && port == 8080, true)
	fails(t, errOf(first.Get("log.level", &port)), tenure.ErrInvalid)

	c.run("config", "set", "common", "banner", "sale", "--for", "1h")
	c.untilItem(reader, "banner", "sale")
	ok(t, client.Revoke(ctx, "", c.leaseOfKey(client, "/config-overrides/common/banner")))
	c.untilItem(reader, "banner", "<nil>")

	for _, damaged := range []string{"[]", "null", "{} {}", `{"extends": 1}`, `{"extends": "shop"}`, `{"extends": "missing"}`} {
		must(client.Etcd().Put(ctx, "/config/common", damaged))(t)
		fails(t, errOf(client.ReadConfig(ctx, "shop")), tenure.ErrDamaged)
	}
	c.until("the damage is noticed", func() bool { return errors.Is(reader.Err(), tenure.ErrDamaged) })
	c.untilItem(reader, "port", "8080")
	must(client.Etcd().Put(ctx, "/config/common", `{"port": 1}`))(t)
	c.untilItem(reader, "port", "1")
	ok(t, reader.Err())
	reader.Close()
	fails(t, reader.Err(), tenure.ErrClosed)
}

func TestAReaderStartsWithItsFileDuringAnOutage(t *testing.T) {
	c, admin, ctx := start(t, 1)
	file := t.TempDir() + "/shop.json"
	c.run("config", "set", "shop", "workers", "4")
	first := must(admin.FollowConfig(ctx, "shop", file))(t)
	c.run("config", "set", "shop", "workers", "8")
	c.untilItem(first, "workers", "8")
	first.Close()
	equal(t, must(os.Stat(file))(t).Mode(), 0o600)

	p := c.proxy(0)
	p.block()
	client := c.connect(clientv3.Config{Endpoints: []string{p.address}})
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	fails(t, errOf(client.FollowConfig(short, "shop", file+".missing")), context.DeadlineExceeded)
	reader := must(client.FollowConfig(short, "shop", file))(t)
	defer reader.Close()
	c.untilItem(reader, "workers", "8")
	fails(t, reader.Err(), context.DeadlineExceeded)
	c.run("config", "set", "shop", "workers", "16")
	p.open()
	c.untilItem(reader, "workers", "16")
}
