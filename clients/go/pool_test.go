// Tests of pools. The shared scenarios cover how slots move between workers.

package tenure_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	tenure "github.com/tenure/tenure/clients/go"
)

// slotWork is one call of a worker's function. It returns the result of the step that the test sends.
type slotWork struct {
	*tenure.Slot
	ctx  context.Context
	step chan func() error
}

// finishWhenStopped lets the work return at the end of its context.
func (w slotWork) finishWhenStopped() { w.step <- func() error { <-w.ctx.Done(); return nil } }

type worker struct {
	testing.TB
	started chan slotWork
	result  chan any
}

// worker joins the pool "p". Its result is the error of Work, or the value of its panic.
func (c *cluster) worker(ctx context.Context, client *tenure.Client, options ...tenure.WorkOption) *worker {
	w := &worker{TB: c, started: make(chan slotWork, 10), result: make(chan any, 1)}
	go func() {
		defer func() {
			if value := recover(); value != nil {
				w.result <- value
			}
		}()
		w.result <- client.Work(ctx, "p", func(ctx context.Context, slot *tenure.Slot) error {
			work := slotWork{slot, ctx, make(chan func() error, 1)}
			w.started <- work
			select {
			case step := <-work.step:
				return step()
			case <-c.ctx.Done():
				return nil
			}
		}, append(options, tenure.WithTTL(time.Hour))...)
	}()
	return w
}

// slots waits for this many calls, and returns them by their slots.
func (w *worker) slots(count int) map[int]slotWork {
	slots := map[int]slotWork{}
	for range count {
		work := receive(w, w.started)
		slots[work.Number()] = work
	}
	return slots
}

func (w *worker) err() error { return receive(w, w.result).(error) }

func (c *cluster) stopped(work slotWork, want error) {
	c.Helper()
	receive(c, work.ctx.Done())
	fails(c, context.Cause(work.ctx), want)
}

func TestTheCauseTellsAMoveFromALoss(t *testing.T) {
	c, client, ctx := start(t, 1)
	w := c.worker(ctx, client, tenure.WithSlots(2))
	slots := w.slots(2)
	moved, broken := slots[1], slots[0]

	ok(t, client.SetPool(ctx, "p", tenure.PoolSettings{Slots: 1}))
	c.stopped(moved, tenure.ErrSlotMoves)
	must(moved.Txn(moved.Context()).Then(clientv3.OpPut("last", "")).Commit())(t)
	moved.finishWhenStopped()
	c.untilKeys(client, "/pools/p/slots/1/", 0)
	c.lost(moved.Context(), tenure.Released)

	c.run("lock", "break", "/pools/p/slots/0")
	c.stopped(broken, tenure.ErrLost)
	fails(t, errOf(broken.Txn(ctx).Then(clientv3.OpPut("late", "")).Commit()), tenure.ErrLost)
	broken.finishWhenStopped()
	again := w.slots(1)[0]
	equal(t, again.Token() > broken.Token(), true)

	for range 3 {
		tenure.SuspendSlot(again.Slot)
	}
	c.stopped(again, tenure.ErrAtRisk)
	again.finishWhenStopped()
	rejoined := w.slots(1)[0]
	equal(t, rejoined.Remaining() > 30*time.Minute, true)
	rejoined.finishWhenStopped()
}

func TestNewWorkOnASlotWaitsForTheLostWork(t *testing.T) {
	c, client, ctx := start(t, 1)
	w := c.worker(ctx, client, tenure.WithSlots(1))
	lost := w.slots(1)[0]
	claim := must(client.Get(ctx, "/pools/p/slots/0/", clientv3.WithPrefix()))(t).Kvs[0]
	assignment := strings.Replace(string(claim.Key), "slots/0", "workers", 1) + "/0"
	must(client.Txn(ctx).Then(clientv3.OpDelete(string(claim.Key)), clientv3.OpDelete(assignment)).Commit())(t)
	c.stopped(lost, tenure.ErrLost)
	c.untilKeys(client, assignment, 1)

	// The worker gets its orders in sequence, so it has seen the new assignment when it starts another slot.
	ok(t, client.SetPool(ctx, "p", tenure.PoolSettings{Slots: 2}))
	other := receive(t, w.started)
	equal(t, other.Number(), 1)
	other.finishWhenStopped()
	lost.finishWhenStopped()
	again := w.slots(1)[0]
	equal(t, again.Token() > lost.Token(), true)
	again.finishWhenStopped()
}

func TestFailedWorkStartsAgainAndAPanicEndsTheWorker(t *testing.T) {
	c, admin, ctx := start(t, 1)
	log := make(lines, 100)
	w := c.worker(ctx, c.connect(clientv3.Config{}, tenure.WithLogger(slog.New(slog.NewTextHandler(log, nil)))), tenure.WithSlots(2))
	slots := w.slots(2)
	slots[0].step <- func() error { return errors.New("no database") }
	c.until("the warning", func() bool { return strings.Contains(receive(t, log), "no database") })
	again := w.slots(1)[0]
	equal(t, again.Token(), slots[0].Token())

	again.step <- func() error { panic("broken work") }
	receive(t, slots[1].ctx.Done())
	ok(t, slots[1].Err())
	slots[1].finishWhenStopped()
	equal(t, receive(t, w.result), "broken work")
	c.untilKeys(admin, "/pools/p/workers/", 0)
}

func TestCloseWaitsForTheWorkOnSlotsButNotForItsCaller(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(clientv3.Config{}, tenure.WithCloseTimeout(time.Hour))
	w := c.worker(ctx, client, tenure.WithSlots(2))
	slots, closed := w.slots(2), make(chan error, 1)
	slots[0].step <- func() error { closed <- client.Close(); return nil }
	c.stopped(slots[1], tenure.ErrClosed)
	must(slots[1].Txn(slots[1].Context()).Then(clientv3.OpPut("last", "")).Commit())(t)
	slots[1].finishWhenStopped()
	ok(t, receive(t, closed))
	fails(t, w.err(), tenure.ErrClosed)
	fails(t, c.worker(ctx, client).err(), tenure.ErrClosed)
	c.untilKeys(admin, "/pools/p/slots/1/", 0)
	equal(t, c.keyCount(admin, "/pools/p/slots/0/"), 1)
}

func TestWorkThatOutlastsTheCloseTimeoutKeepsItsSlotUntilTheLeaseExpires(t *testing.T) {
	c, admin, ctx := start(t, 1)
	for number, want := range []error{context.Canceled, tenure.ErrClosed} {
		client := c.connect(clientv3.Config{}, tenure.WithCloseTimeout(10*time.Millisecond))
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		w := c.worker(ctx, client, tenure.WithSlots(2), tenure.WithOneSlot())
		hung := w.slots(1)[number]
		if want == tenure.ErrClosed {
			ok(t, client.Close())
		} else {
			cancel()
		}
		err := w.err()
		fails(t, err, want)
		fails(t, err, tenure.ErrLost)
		fails(t, hung.Err(), tenure.ErrLost)
		ok(t, client.Close())
	}
	equal(t, c.keyCount(admin, "/pools/p/slots/"), 2)
}

func TestALimitedUserWorksInItsPoolAndFollowsIt(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(c.limitedUser(admin, "/pools/p/"))
	holders := must(client.FollowPool(ctx, "p"))(t)
	defer holders.Close()
	equal(t, holders.SlotCount(), 0)
	changed := holders.Changed()
	ok(t, client.SetPool(ctx, "p", tenure.PoolSettings{Slots: 1, ReturnDelay: new(time.Hour)}))
	receive(t, changed)
	equal(t, holders.SlotCount(), 1)

	working, cancel := context.WithCancel(ctx)
	w := c.worker(working, client, tenure.WithWorkerName("w"), tenure.WithAddress("a:80"))
	work := w.slots(1)[0]
	work.finishWhenStopped()
	c.until("the holder is known", func() bool {
		holder, _ := holders.Holder(0)
		return holder == tenure.SlotHolder{Address: "a:80", Token: work.Token()}
	})
	cancel()
	equal(t, w.err(), context.Canceled)
	c.until("the slot is free", func() bool { _, isHeld := holders.Holder(0); return !isHeld })
	equal(t, c.keyCount(client, "/pools/p/reserved/"), 1)

	fails(t, client.Work(ctx, "q", noWork, tenure.WithSlots(1)), tenure.ErrPermission)
	fails(t, client.SetPool(ctx, "q", tenure.PoolSettings{Slots: 1}), tenure.ErrPermission)
	fails(t, errOf(client.FollowPool(ctx, "q")), tenure.ErrPermission)
}

func noWork(context.Context, *tenure.Slot) error { return nil }

func TestPoolsRefuseWhatRetriesCannotFix(t *testing.T) {
	c, client, ctx := start(t, 1)
	fails(t, client.Work(ctx, "p", nil), tenure.ErrInvalid)
	for _, name := range []string{"", "a/b", "\xff", strings.Repeat("x", 121)} {
		fails(t, client.Work(ctx, name, noWork), tenure.ErrInvalid)
		fails(t, client.SetPool(ctx, name, tenure.PoolSettings{Slots: 1}), tenure.ErrInvalid)
		fails(t, errOf(client.FollowPool(ctx, name)), tenure.ErrInvalid)
	}
	for _, option := range []tenure.WorkOption{
		tenure.WithSlots(0), tenure.WithSlots(65537), tenure.WithWorkerName("\xff"), tenure.WithAddress("\n"), tenure.WithTTL(-1),
	} {
		fails(t, client.Work(ctx, "p", noWork, option), tenure.ErrInvalid)
	}
	for _, settings := range []tenure.PoolSettings{{Slots: -1}, {ReturnDelay: new(-time.Second)}, {ReturnDelay: new(25 * time.Hour)}} {
		fails(t, client.SetPool(ctx, "p", settings), tenure.ErrInvalid)
	}
	fails(t, client.Work(ctx, "p", noWork), tenure.ErrNoPool)
	fails(t, client.SetPool(ctx, "p", tenure.PoolSettings{ReturnDelay: new(time.Second)}), tenure.ErrNoPool)

	parent := c.session(client)
	ok(t, parent.Close())
	fails(t, client.Work(ctx, "p", noWork, tenure.WithParent(parent.ID())), tenure.ErrLost)
}

func TestEtcdHasNoPools(t *testing.T) {
	t.Parallel()
	c := startProgram(t, "ETCD_BIN", "--unsafe-no-fsync")
	client := c.connect(clientv3.Config{})
	fails(t, client.Work(c.ctx, "p", noWork, tenure.WithSlots(1)), tenure.ErrUnsupported)
	fails(t, client.SetPool(c.ctx, "p", tenure.PoolSettings{Slots: 1}), tenure.ErrUnsupported)
}
