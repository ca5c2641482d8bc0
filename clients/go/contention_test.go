// Tests that concurrent callers do not block each other needlessly.

package tenure_test

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

// Callers that try again and again would otherwise keep the queue from ever being empty.
func TestATryThatFailsDoesNotQueue(t *testing.T) {
	c, client, ctx := start(t, 1)
	holder, other := c.session(client), c.session(client)
	must(holder.TryLock(ctx, "a/longer"))(t)
	must(holder.TryLock(ctx, "a"))(t)
	must(holder.TryAcquire(ctx, "s", 2))(t)
	last := must(holder.TryAcquire(ctx, "s", 2))(t)
	fails(t, errOf(other.TryLock(ctx, "a")), tenure.ErrLocked)
	fails(t, errOf(other.TryLockShared(ctx, "a")), tenure.ErrLocked)
	fails(t, errOf(other.TryAcquire(ctx, "s", 2)), tenure.ErrLocked)
	equal(t, must(client.Get(ctx, "a"))(t).Header.Revision, last.Token())
}

func TestCallersTakeTurnsOnASessionThatIsOlderThanAuthentication(t *testing.T) {
	c, admin, ctx := start(t, 1)
	c.run("user", "add", "root:secret", "--role", "root")
	c.run("role", "add", "shop")
	c.run("role", "grant-permission", "shop", "readwrite", "a", "--prefix")
	c.run("user", "add", "shop:secret", "--role", "shop")
	session := c.session(c.connect(clientv3.Config{Username: "shop", Password: "secret"}))
	must(admin.Etcd().AuthEnable(ctx))(t)

	first := must(session.Lock(ctx, "a"))(t)
	second := background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "a") })
	brief, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	fails(t, errOf(session.Lock(brief, "a")), context.DeadlineExceeded)
	fails(t, errOf(session.TryLockShared(ctx, "a")), tenure.ErrLocked)
	ok(t, first.Unlock(ctx))
	equal(t, must(second())(t).Token() > first.Token(), true)
}
