// Tests of how a client stops the work of its leader loops, and of closing it.

package tenure_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

// leader is a leader loop whose work runs the functions that the test sends, until the test closes the channel.
type leader struct {
	*tenure.Leadership
	term   context.Context
	steps  chan func()
	result chan error
}

func (c *cluster) leader(client *tenure.Client, name string, ttl time.Duration) *leader {
	l, started := &leader{steps: make(chan func()), result: make(chan error, 1)}, make(chan struct{})
	go func() {
		l.result <- client.Lead(c.ctx, name, "", func(term context.Context, leadership *tenure.Leadership) error {
			l.term, l.Leadership = term, leadership
			close(started)
			for step := range l.steps {
				step()
			}
			return nil
		}, tenure.WithTTL(ttl))
	}()
	receive(c, started)
	return l
}

func TestCloseServesALeaderUntilItReturnsAndThenReleases(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(clientv3.Config{}, tenure.WithCloseTimeout(time.Hour))
	byHand := must(c.session(client).Lock(ctx, "a"))(t)
	leader := c.leader(client, "e", 6*time.Second)
	campaign := func() (any, error) {
		return nil, client.Lead(ctx, "e", "", func(context.Context, *tenure.Leadership) error { return nil }, tenure.WithTTL(time.Hour))
	}
	waiter := background(t, campaign)
	c.untilKeys(admin, "e/", 2)

	closed := background(t, func() (any, error) { return nil, client.Close() })
	receive(t, leader.term.Done())
	fails(t, context.Cause(leader.term), tenure.ErrClosed)
	fails(t, errOf(waiter()), tenure.ErrClosed)
	fails(t, errOf(campaign()), tenure.ErrClosed)
	later := time.Now().Add(leader.Remaining() + time.Second)
	c.until("the leadership is renewed", func() bool { return time.Now().Add(leader.Remaining()).After(later) })
	must(leader.Txn(context.WithoutCancel(leader.term)).Then(clientv3.OpPut("last", "")).Commit())(t)

	close(leader.steps)
	must(closed())(t)
	equal(t, c.keyCount(admin, "e/"), 0)
	fails(t, receive(t, leader.result), tenure.ErrClosed)
	fails(t, byHand.Err(), tenure.ErrClosed)
	equal(t, c.keyCount(admin, "a/"), 1)
}

func TestCloseStopsWorkThatWatchesOnlyItsLeadership(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(clientv3.Config{}, tenure.WithCloseTimeout(time.Hour))
	waiting, polling := c.leader(client, "e/1", time.Hour), c.leader(client, "e/2", time.Hour)
	resigned := make(chan error, 1)
	waiting.steps <- func() {
		<-waiting.Context().Done()
		resigned <- waiting.Resign(waiting.Context())
	}
	polling.steps <- func() {
		for polling.Err() == nil && ctx.Err() == nil {
			time.Sleep(5 * time.Millisecond)
		}
	}
	close(waiting.steps)
	close(polling.steps)
	must(background(t, func() (any, error) { return nil, client.Close() })())(t)
	ok(t, receive(t, resigned))
	fails(t, receive(t, waiting.result), tenure.ErrClosed)
	fails(t, receive(t, polling.result), tenure.ErrClosed)
	equal(t, c.keyCount(admin, "e/"), 0)
}

func TestCloseLetsTheLeaseOfARunningLeaderExpire(t *testing.T) {
	c, admin, ctx := start(t, 1)
	fails(t, errOf(tenure.New(admin.Etcd(), tenure.WithCloseTimeout(-1))), tenure.ErrInvalid)
	client := c.connect(clientv3.Config{}, tenure.WithCloseTimeout(10*time.Millisecond))
	leader := c.leader(client, "e", time.Hour)
	defer close(leader.steps)
	ok(t, client.Close())
	fails(t, leader.Resign(ctx), tenure.ErrLost)
	equal(t, c.keyCount(admin, "e/"), 1)
}

func TestCloseKeepsTheParentOfALeaseThatMustExpire(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(clientv3.Config{}, tenure.WithCloseTimeout(10*time.Millisecond))
	parent, started, finish := c.session(client), make(chan struct{}), make(chan struct{})
	defer close(finish)
	go client.Lead(ctx, "e", "", func(context.Context, *tenure.Leadership) error {
		close(started)
		<-finish
		return nil
	}, tenure.WithTTL(time.Hour), tenure.WithParent(parent.ID()))
	receive(t, started)
	ok(t, client.Close())
	equal(t, c.keyCount(admin, "e/"), 1)
}

func TestCloseNeverWaitsForItsCaller(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(clientv3.Config{}, tenure.WithCloseTimeout(time.Hour))
	closed := make(chan error, 2)
	leaders := []*leader{c.leader(client, "e/1", time.Hour), c.leader(client, "e/2", time.Hour)}
	for _, leader := range leaders {
		defer close(leader.steps)
		leader.steps <- func() { closed <- client.Close() }
	}
	for _, leader := range leaders {
		ok(t, receive(t, closed))
		fails(t, leader.Err(), tenure.ErrLost)
	}
	equal(t, c.keyCount(admin, "e/"), 2)

	other := c.connect(clientv3.Config{}, tenure.WithCloseTimeout(time.Hour))
	broken := c.leader(other, "f", time.Hour)
	defer close(broken.steps)
	broken.OnLost(func(*tenure.LostError) { closed <- other.Close() })
	must(admin.Delete(ctx, "f/", clientv3.WithPrefix()))(t)
	ok(t, receive(t, closed))
}

func TestCloseSendsPendingTouchesAndReturnsDuringAnOutage(t *testing.T) {
	c, admin, ctx := start(t, 1)
	touch := func(client *tenure.Client) (remaining func() time.Duration) {
		store := must(client.NewWebSessionsIn("shop"))(t)
		id := c.webSession(store, tenure.WebContent{Idle: time.Hour}, 0).ID()
		ok(t, store.Touch(ctx, must(store.Get(ctx, id))(t)))
		lease := c.leaseOfKey(admin, "/web-sessions/shop/sessions/"+id.String())
		return func() time.Duration { return time.Duration(c.row(admin, lease).RemainingMs) * time.Millisecond }
	}
	client := c.connect(clientv3.Config{})
	remaining := touch(client)
	c.until("time has passed", func() bool { return remaining() < time.Hour-500*time.Millisecond })
	before := time.Now()
	ok(t, client.Close())
	equal(t, remaining()+time.Since(before) > time.Hour-250*time.Millisecond, true)

	touch(admin)
	c.hang(0)
	must(background(t, func() (any, error) { return nil, admin.Close() })())(t)
}

func TestChecksSeeARiskBeforeAnyTimerFires(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := must(client.NewSession(ctx, tenure.WithTTL(time.Hour)))(t)
	lock, leader := must(session.Lock(ctx, "a"))(t), c.leader(client, "e", time.Hour)
	for range 3 {
		tenure.Suspend(lock)
		tenure.Suspend(leader.Lock)
	}
	receive(t, session.Risk())
	fails(t, leader.term.Err(), context.Canceled)
	fails(t, context.Cause(leader.term), tenure.ErrAtRisk)
	ok(t, leader.Err())
	tenure.Suspend(leader.Lock)
	fails(t, leader.Err(), tenure.ErrLost)
	ok(t, client.Close())
	close(leader.steps)
}

type panickingWriter struct{}

func (panickingWriter) Write([]byte) (int, error) { panic("the log is broken") }

func TestPanicsLeaveNoLeadershipBehind(t *testing.T) {
	c, admin, ctx := start(t, 1)
	logger := slog.New(slog.NewTextHandler(panickingWriter{}, nil))
	client := c.connect(clientv3.Config{}, tenure.WithLogger(logger), tenure.WithCloseTimeout(time.Hour))
	defer func() {
		equal[any](t, recover(), "broken work")
		c.untilKeys(admin, "e/", 0)
		ok(t, client.Close())
	}()
	_ = client.Lead(ctx, "e", "", func(context.Context, *tenure.Leadership) error { panic("broken work") }, tenure.WithTTL(time.Hour))
}
