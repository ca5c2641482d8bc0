// Tests of concurrent changes of one web session.

package tenure_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

func increment(content *tenure.WebContent) error {
	var count int
	_, err := content.Decode("count", &count)
	content.Data["count"] = count + 1
	return err
}

func TestEachChangeOfAWebSessionCostsOneWrite(t *testing.T) {
	c, admin, ctx := start(t, 1)
	var writeCount atomic.Int32
	client := c.connect(clientv3.Config{DialOptions: onCall(func(request any) {
		if txn, _ := request.(*pb.TxnRequest); len(txn.GetCompare()) > 0 {
			writeCount.Add(1)
		}
	})})
	store, other := must(client.NewWebSessionsIn("shop"))(t), must(admin.NewWebSessionsIn("shop"))(t)
	id := c.webSession(store, tenure.WebContent{}, 0).ID()
	increments := func(store *tenure.WebSessions) func() []*tenure.WebSession {
		return together(t, 50, func() (*tenure.WebSession, error) {
			session, err := store.Change(ctx, id, increment)
			if err == nil {
				// The result belongs to the caller.
				clear(session.Data)
			}
			return session, err
		})
	}
	increments(store)()
	// A busy machine may repeat a slow write.
	equal(t, writeCount.Load() < 60, true)

	rivals := increments(other)
	increments(store)()
	rivals()
	equal(t, fmt.Sprint(must(store.Get(ctx, id))(t).Data), "map[count:150]")
}

func TestAChangeFunctionCannotBlockOtherChanges(t *testing.T) {
	c, client, ctx := start(t, 1)
	store := must(client.NewWebSessionsIn("shop"))(t)
	id := c.webSession(store, tenure.WebContent{}, 0).ID()
	// The first call of the outer function runs inside, so the queue of the session exists all the time.
	around := func(inside func()) (*tenure.WebSession, error) {
		inside = sync.OnceFunc(inside)
		return store.Change(ctx, id, func(content *tenure.WebContent) error {
			inside()
			return increment(content)
		})
	}
	changed := must(around(func() {
		func() {
			defer func() { equal[any](t, recover(), "broken") }()
			store.Change(ctx, id, func(*tenure.WebContent) error { panic("broken") })
		}()
		refusal := errors.New("refused")
		fails(t, errOf(store.Change(ctx, id, func(content *tenure.WebContent) error { increment(content); return refusal })), refusal)
		impatient, giveUp := context.WithCancel(ctx)
		giveUp()
		fails(t, errOf(store.Change(impatient, id, increment)), context.Canceled)
		must(store.Change(ctx, id, increment))(t)
	}))(t)
	equal(t, fmt.Sprint(changed.Data), "map[count:2]")

	fails(t, errOf(around(func() {
		ok(t, store.End(ctx, id))
		fails(t, errOf(store.Change(ctx, id, func(*tenure.WebContent) error { return nil })), tenure.ErrNoWebSession)
	})), tenure.ErrNoWebSession)
}

func TestTheTimeoutsOfWaitingChangesDoNotAddUp(t *testing.T) {
	c, _, ctx := start(t, 1)
	store := must(c.connect(clientv3.Config{}, tenure.WithRequestTimeout(time.Second)).NewWebSessionsIn("shop"))(t)
	c.hang(0)
	change := func() (error, error) { return errOf(store.Change(ctx, tenure.WebSessionID{}, increment)), nil }
	for _, err := range together(t, 2*int(testTimeout/time.Second), change)() {
		fails(t, err, tenure.ErrUnavailable)
	}
	ok(t, ctx.Err())
}
