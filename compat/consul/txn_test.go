// Tests of transactions with each verb for keys.

package consul

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

type op = api.KVTxnOp

const unknownSession = "00000000-1111-2222-3333-444444444444"

func transact(client *api.Client, ops ...op) (bool, *api.TxnResponse, error) {
	var list api.TxnOps
	for _, one := range ops {
		list = append(list, &api.TxnOp{KV: &one})
	}
	ok, response, _, err := client.Txn().Txn(list, nil)
	return ok, response, err
}

// commit returns the results of a transaction that must succeed.
func commit(t *testing.T, client *api.Client, ops ...op) (pairs []api.KVPair) {
	t.Helper()
	ok, response, err := transact(client, ops...)
	check(t, err)
	equal(t, errorsOf(response), nil)
	equal(t, ok, true)
	for _, result := range response.Results {
		pairs = append(pairs, *result.KV)
	}
	return pairs
}

// abort returns the errors of a transaction that must fail.
func abort(t *testing.T, client *api.Client, ops ...op) []api.TxnError {
	t.Helper()
	ok, response, err := transact(client, ops...)
	check(t, err)
	equal(t, []any{ok, len(response.Results)}, []any{false, 0})
	return errorsOf(response)
}

func errorsOf(response *api.TxnResponse) (list []api.TxnError) {
	for _, one := range response.Errors {
		list = append(list, *one)
	}
	return list
}

func set(key, value string) op { return op{Verb: api.KVSet, Key: key, Value: []byte(value)} }

// Only `get` and `get-tree` return values.
func withoutValue(pair *api.KVPair) api.KVPair {
	result := *pair
	result.Value = nil
	return result
}

func keys(t *testing.T, client *api.Client, prefix string) []string {
	t.Helper()
	found, _, err := client.KV().Keys(prefix, "", nil)
	check(t, err)
	return found
}

func TestTxnWritesAtOneIndex(t *testing.T) {
	first, second := twoAgents(t)
	results := commit(t, first, set("write/a", "1"), op{Verb: api.KVSet, Key: "write/b", Value: []byte{0, 255}, Flags: 1<<64 - 1})
	a, b := get(t, second, "write/a"), get(t, second, "write/b")
	equal(t, results, []api.KVPair{withoutValue(a), withoutValue(b)})
	equal(t, *b, api.KVPair{Key: "write/b", Value: []byte{0, 255}, Flags: 1<<64 - 1, CreateIndex: a.ModifyIndex, ModifyIndex: a.ModifyIndex})
}

func TestTxnReads(t *testing.T) {
	first, second := twoAgents(t)
	commit(t, first, set("read/b", "2"), set("read/a", "1"), set("reader", "3"))
	a, b, reader := get(t, first, "read/a"), get(t, first, "read/b"), get(t, first, "reader")
	equal(t, commit(t, second, op{Verb: api.KVGet, Key: "read/b"}, op{Verb: api.KVGet, Key: "read/a"}), []api.KVPair{*b, *a})
	equal(t, commit(t, second, op{Verb: api.KVGetTree, Key: "read"}), []api.KVPair{*a, *b, *reader})
	equal(t, commit(t, second, op{Verb: api.KVGetTree, Key: "read/none"}), nil)
	equal(t, commit(t, second, op{Verb: api.KVCheckIndex, Key: "read/a", Index: a.ModifyIndex}), []api.KVPair{withoutValue(a)})
	equal(t, commit(t, second, op{Verb: api.KVCheckNotExists, Key: "read/none"}), nil)
	// Consul 1.7.3 is older than this verb.
	if !*isConsul {
		results := commit(t, second, op{Verb: api.KVGetOrEmpty, Key: "read/a"}, op{Verb: api.KVGetOrEmpty, Key: "read/none"})
		equal(t, results, []api.KVPair{*a, {Key: "read/none"}})
	}
}

func TestTxnSeesItsOwnWrites(t *testing.T) {
	client := connect(t)
	commit(t, client, set("own/old", "1"))
	results := commit(t, client,
		set("own/new", "2"),
		op{Verb: api.KVDeleteTree, Key: "own/"},
		op{Verb: api.KVCheckNotExists, Key: "own/old"},
		set("own/new", "3"),
		set("own/new", "4"),
		op{Verb: api.KVGetTree, Key: "own/"})
	pair := get(t, client, "own/new")
	equal(t, results, []api.KVPair{withoutValue(pair), withoutValue(pair), withoutValue(pair), *pair})
	equal(t, []any{string(pair.Value), keys(t, client, "own/")}, []any{"4", []string{"own/new"}})
}

func TestTxnComparesAndDeletes(t *testing.T) {
	client := connect(t)
	created := commit(t, client, op{Verb: api.KVCAS, Key: "swap/a", Value: []byte("1")})[0]
	changed := commit(t, client, op{Verb: api.KVCAS, Key: "swap/a", Value: []byte("2"), Index: created.ModifyIndex})[0]
	equal(t, []any{changed.CreateIndex, changed.ModifyIndex > created.ModifyIndex}, []any{created.CreateIndex, true})
	equal(t, string(get(t, client, "swap/a").Value), "2")

	commit(t, client, set("swap/b", ""), set("swap/c", ""), set("swap/c/1", ""), set("swap/cd", ""), set("swap/d", ""))
	results := commit(t, client,
		op{Verb: api.KVDeleteCAS, Key: "swap/a", Index: changed.ModifyIndex},
		op{Verb: api.KVDelete, Key: "swap/b"},
		op{Verb: api.KVDeleteTree, Key: "swap/c"},
		op{Verb: api.KVDelete, Key: "swap/none"},
		op{Verb: api.KVDeleteCAS, Key: "swap/none", Index: 1})
	equal(t, results, nil)
	equal(t, keys(t, client, "swap/"), []string{"swap/d"})
}

func TestTxnLocksAndUnlocks(t *testing.T) {
	first, second := twoAgents(t)
	session := newSession(t, first, api.SessionEntry{})
	results := commit(t, first, op{Verb: api.KVLock, Key: "guard/lock", Value: []byte("held"), Session: session})
	pair := get(t, second, "guard/lock")
	equal(t, results, []api.KVPair{withoutValue(pair)})
	equal(t, []any{pair.Session, pair.LockIndex, string(pair.Value)}, []any{session, uint64(1), "held"})

	// Vault writes in this way.
	fence := op{Verb: api.KVCheckSession, Key: "guard/lock", Session: session}
	equal(t, commit(t, second, fence, set("guard/data", "1"))[0], withoutValue(pair))

	commit(t, second, op{Verb: api.KVUnlock, Key: "guard/lock", Value: []byte("free"), Session: session})
	pair = get(t, first, "guard/lock")
	equal(t, []any{pair.Session, pair.LockIndex, string(pair.Value)}, []any{"", uint64(1), "free"})

	commit(t, first, op{Verb: api.KVLock, Key: "guard/lock", Session: session})
	destroy(t, first, session)
	equal(t, abort(t, second, fence, set("guard/data", "2"))[0].OpIndex, 0)
	equal(t, string(get(t, first, "guard/data").Value), "1")
}

func TestTxnChangesNothingIfAnOperationFails(t *testing.T) {
	client := connect(t)
	holder, other := newSession(t, client, api.SessionEntry{}), newSession(t, client, api.SessionEntry{})
	ended := newSession(t, client, api.SessionEntry{LockDelay: time.Minute})
	commit(t, client, op{Verb: api.KVLock, Key: "fail/delayed", Session: ended})
	destroy(t, client, ended)
	index := commit(t, client, op{Verb: api.KVLock, Key: "fail/held", Session: holder})[0].ModifyIndex

	for _, one := range []struct {
		op   op
		what string
	}{
		{op{Verb: api.KVCAS, Key: "fail/held"}, `failed to set key "fail/held", index is stale`},
		{op{Verb: api.KVCAS, Key: "fail/held", Index: index + 1}, `failed to set key "fail/held", index is stale`},
		{op{Verb: api.KVCAS, Key: "fail/none", Index: index}, `failed to set key "fail/none", index is stale`},
		{op{Verb: api.KVDeleteCAS, Key: "fail/held", Index: index + 1}, `failed to delete key "fail/held", index is stale`},
		{op{Verb: api.KVLock, Key: "fail/held", Session: other}, `failed to lock key "fail/held", lock is already held`},
		{op{Verb: api.KVLock, Key: "fail/delayed", Session: other}, `failed to lock key "fail/delayed" due to lock delay`},
		{op{Verb: api.KVLock, Key: "fail/none"}, `missing session`},
		{op{Verb: api.KVLock, Key: "fail/none", Session: unknownSession}, `invalid session "` + unknownSession + `"`},
		{op{Verb: api.KVUnlock, Key: "fail/held", Session: other},
			`failed to unlock key "fail/held", lock isn't held, or is held by another session`},
		{op{Verb: api.KVGet, Key: "fail/none"}, `key "fail/none" doesn't exist`},
		{op{Verb: api.KVCheckSession, Key: "fail/held", Session: other},
			fmt.Sprintf(`failed session check for key "fail/held", current session %q != %q`, holder, other)},
		{op{Verb: api.KVCheckSession, Key: "fail/none", Session: holder}, `failed to check session, key "fail/none" doesn't exist`},
		{op{Verb: api.KVCheckIndex, Key: "fail/held", Index: 1},
			fmt.Sprintf(`failed index check for key "fail/held", current modify index %d != 1`, index)},
		{op{Verb: api.KVCheckIndex, Key: "fail/none", Index: 1}, `failed to check index, key "fail/none" doesn't exist`},
		{op{Verb: api.KVCheckNotExists, Key: "fail/held"}, `key "fail/held" exists`},
		{op{Verb: api.KVSet}, `Must provide key`},
		{op{Verb: "increment", Key: "fail/held"}, `unknown KV verb "increment"`},
	} {
		t.Run(string(one.op.Verb), func(t *testing.T) {
			equal(t, abort(t, client, set("fail/written", "1"), one.op), []api.TxnError{{OpIndex: 1, What: one.what}})
			equal(t, keys(t, client, "fail/"), []string{"fail/delayed", "fail/held"})
			equal(t, get(t, client, "fail/held").ModifyIndex, index)
		})
	}
}

func TestTxnReportsAllErrors(t *testing.T) {
	found := abort(t, connect(t), op{Verb: api.KVGet, Key: "none/1"}, op{Verb: api.KVGetTree, Key: "none/"}, op{Verb: api.KVGet, Key: "none/2"})
	equal(t, found, []api.TxnError{{OpIndex: 0, What: `key "none/1" doesn't exist`}, {OpIndex: 2, What: `key "none/2" doesn't exist`}})
}

func TestTxnHasLimits(t *testing.T) {
	client := connect(t)
	var ops []op
	limit := 128
	if *isConsul {
		limit = 64 // in version 1.7.3
	}
	for number := range limit {
		ops = append(ops, set(fmt.Sprint("limit/", number), "1"))
	}
	equal(t, len(commit(t, client, ops...)), limit)

	for text, ops := range map[string][]op{
		"too many operations": append(ops, set("limit/last", "1")),
		"too large":           {set("limit/large", strings.Repeat("x", 512<<10+1))},
	} {
		if _, _, err := transact(client, ops...); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want an error with %q", err, text)
		}
	}
	equal(t, len(keys(t, client, "limit/")), limit)
}
