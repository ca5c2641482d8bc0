// Tests of the order of waiters, shared locks, semaphores and the leader loop.

package tenure_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// program prepares a command of the program tenure.
func (c *cluster) program(arguments ...string) *exec.Cmd {
	flags := []string{"--endpoints", c.endpoints[0], "--dial-timeout=60s", "--command-timeout=60s"}
	return exec.CommandContext(c.ctx, os.Getenv("TENURE_BIN"), append(flags, arguments...)...)
}

func TestGoroutinesOfOneSessionKeepTheirPlaces(t *testing.T) {
	c, client, ctx := start(t, 1)
	shared, other := c.session(client), c.session(client)
	holder := must(shared.Lock(ctx, "/a"))(t)
	var waiters []func() (*tenure.Lock, error)
	for i, session := range []*tenure.Session{shared, other, shared, other} {
		waiters = append(waiters, background(t, func() (*tenure.Lock, error) { return session.Lock(ctx, "/a") }))
		c.untilKeys(client, "/a/", int64(i+2))
	}
	for _, waiter := range waiters {
		ok(t, holder.Unlock(ctx))
		holder = must(waiter())(t)
		must(holder.Txn(ctx).Then(clientv3.OpPut("k", "")).Commit())(t)
	}
	ok(t, holder.Unlock(ctx))
	c.until("only the sessions are left", func() bool { return len(must(client.List(ctx, &tenurepb.ListRequest{}))(t)) == 2 })
}

func TestUnlockReportsALossThatOnlyItsAnswerShows(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := c.session(client)
	for range 10 {
		// The second lock has the key of a child.
		first, second := must(session.LockShared(ctx, "a"))(t), must(session.LockShared(ctx, "a"))(t)
		must(client.Etcd().Delete(ctx, "a/", clientv3.WithPrefix()))(t)
		fails(t, second.Unlock(ctx), tenure.ErrLost)
		fails(t, first.Unlock(ctx), tenure.ErrLost)
	}
}

func TestReadersShareALockAndDoNotStarveAWriter(t *testing.T) {
	c, client, ctx := start(t, 1)
	session, other := c.session(client), c.session(client)
	first, second := must(session.LockShared(ctx, "a"))(t), must(session.TryLockShared(ctx, "a"))(t)
	ok(t, c.program("lock", "run", "--shared", "a", "--", "true").Run())
	writer := background(t, func() (*tenure.Lock, error) { return other.Lock(ctx, "a") })
	c.untilKeys(client, "a/", 3)
	fails(t, errOf(session.TryLockShared(ctx, "a")), tenure.ErrLocked)
	reader := background(t, func() (*tenure.Lock, error) { return session.LockShared(ctx, "a") })
	c.untilKeys(client, "a/", 4)
	ok(t, second.Unlock(ctx))
	ok(t, first.Unlock(ctx))
	ok(t, must(writer())(t).Unlock(ctx))
	must(reader())(t)
}

func TestSemaphoresHaveTheirPermitsAndCanBeResized(t *testing.T) {
	c, client, ctx := start(t, 1)
	session := c.session(client)
	// The program holds a permit until its input ends.
	program := c.program("lock", "run", "--permits", "2", "s", "--", "cat")
	input := must(program.StdinPipe())(t)
	ok(t, program.Start())
	c.untilKeys(client, "s/", 1)
	first := must(session.Acquire(ctx, "s", 2))(t)
	fails(t, errOf(session.TryAcquire(ctx, "s", 2)), tenure.ErrLocked)
	wrong, _ := errors.AsType[*tenure.PermitsError](errOf(session.Acquire(ctx, "s", 3)))
	equal(t, *wrong, tenure.PermitsError{Name: "s", Permits: 2, Asked: 3})

	var waiters []func() (*tenure.Lock, error)
	for i := range int64(2) {
		waiters = append(waiters, background(t, func() (*tenure.Lock, error) { return session.Acquire(ctx, "s", 2) }))
		c.untilKeys(client, "s/", i+3)
	}
	input.Close()
	ok(t, program.Wait())
	must(waiters[0]())(t)
	ok(t, client.Resize(ctx, "s", 3))
	must(waiters[1]())(t)
	ok(t, first.Unlock(ctx))
	ok(t, c.program("lock", "run", "--permits", "3", "s", "--", "true").Run())
}

func TestWaitersYieldToAChosenSuccessor(t *testing.T) {
	c, client, ctx := start(t, 1)
	leader := must(c.session(client).Campaign(ctx, "e", "old"))(t)
	var candidates []func() (*tenure.Leadership, error)
	for i, value := range []string{"one", "two", "three"} {
		session := c.session(client)
		candidates = append(candidates, background(t, func() (*tenure.Leadership, error) { return session.Campaign(ctx, "e", value) }))
		c.untilKeys(client, "e/", int64(i+2))
	}
	fails(t, leader.ChooseNext(ctx, "four"), tenure.ErrNoCandidate)
	ok(t, leader.ChooseNext(ctx, "three"))
	ok(t, leader.Resign(ctx))
	must(candidates[2]())(t)
	c.untilKeys(client, "e/", 3)
}

func TestTheLeaderLoopGoesOnAfterALossAndARisk(t *testing.T) {
	c, client, ctx := start(t, 1)
	done := errors.New("done")
	var causes []error
	var tokens []int64
	err := client.Lead(ctx, "e", "me", func(term context.Context, leadership *tenure.Leadership) error {
		switch tokens = append(tokens, leadership.Token()); len(tokens) {
		case 1:
			must(client.Etcd().Delete(ctx, "e/", clientv3.WithPrefix()))(t)
		case 2:
			c.hang(0)
			defer c.resume(0)
		default:
			return done
		}
		receive(t, term.Done())
		causes = append(causes, context.Cause(term))
		return term.Err()
	}, tenure.WithTTL(6*time.Second))
	fails(t, err, done)
	fails(t, causes[0], tenure.ErrLost)
	fails(t, causes[1], tenure.ErrAtRisk)
	equal(t, tokens[0] < tokens[1] && tokens[1] < tokens[2], true)
	c.untilKeys(client, "e/", 0)

	idle := func(context.Context, *tenure.Leadership) error { return nil }
	fails(t, client.Lead(ctx, "e", "", idle, tenure.WithTTL(1)), tenure.ErrInvalid)
	fails(t, client.Lead(ctx, "e", "", idle, tenure.WithParent(1)), tenure.ErrLost)
}

func TestTheLeaderLoopEndsAfterResign(t *testing.T) {
	c, client, ctx := start(t, 1)
	terms := 0
	ok(t, client.Lead(ctx, "e", "", func(term context.Context, leadership *tenure.Leadership) error {
		terms++
		equal(t, terms, 1)
		limited, cancel := context.WithTimeout(term, testTimeout)
		defer cancel()
		return leadership.Resign(limited)
	}))
	c.untilKeys(client, "e/", 0)
}

func TestTheLeaderLoopReturnsTheErrorsOfOtherSessions(t *testing.T) {
	c, client, ctx := start(t, 1)
	other := c.session(client)
	ok(t, other.Close())
	for _, want := range []error{other.Err(), tenure.ErrClosed, tenure.ErrUnavailable} {
		equal(t, client.Lead(ctx, "e", "", func(context.Context, *tenure.Leadership) error { return want }), want)
	}
}

func TestTheLeaderLoopLogsWhyItHasNoSession(t *testing.T) {
	c := &cluster{TB: t, endpoints: []string{freeAddress()}}
	log, writer := io.Pipe()
	defer log.Close()
	logger := slog.New(slog.NewTextHandler(writer, nil))
	client := c.connect(clientv3.Config{}, tenure.WithRequestTimeout(200*time.Millisecond), tenure.WithLogger(logger))
	go client.Lead(t.Context(), "e", "", func(context.Context, *tenure.Leadership) error { return nil })
	line := must(background(t, func() (string, error) { return bufio.NewReader(log).ReadString('\n') })())(t)
	equal(t, strings.Contains(line, "campaigning again") && strings.Contains(line, c.endpoints[0]), true)
}
