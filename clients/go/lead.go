// The loop that runs a function whenever this program leads an election.

package tenure

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// campaignPause is the pause before the next campaign, after one has failed or its term has ended.
const campaignPause = 200 * time.Millisecond

type leaderFunc = func(context.Context, *Leadership) error

// Lead campaigns with a session of its own, and calls work whenever it wins. The context of work ends when the leadership is lost, or
// with [ErrAtRisk] while a third of the TTL is left. work must return then. Lead ignores that result, and campaigns again with a new
// session. It never runs two calls at once, and waits through outages.
//
// If work resigns, or returns for another reason, Lead gives the leadership up and returns the result of work. Lead also returns when
// ctx ends, and after errors that retries cannot fix.
//
// [Client.Close] ends the contexts of work and of its leadership, and [Lock.Err] reports that. But no other candidate leads while Close
// waits for work to return, and [Lock.Txn] still works with [context.WithoutCancel]. Lead then returns [ErrClosed].
func (c *Client) Lead(
	ctx context.Context, name, value string, work func(context.Context, *Leadership) error, options ...SessionOption,
) error {
	if work == nil {
		return invalid("the function must not be nil")
	} else if err := errors.Join(checkName(name), checkValue(value)); err != nil {
		return err
	}
	for {
		isDone, err := c.serveTerm(ctx, name, value, work, options)
		switch {
		case isDone:
			return err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case c.terms.ctx.Err() != nil:
			return ErrClosed
		case !endsOnlyTerm(err, options):
			return err
		}
		c.log.Warn("campaigning again", "election", name, "error", err)
		sleep(ctx, campaignPause)
	}
}

// endsOnlyTerm says whether a new session with the same options may succeed after this error.
func endsOnlyTerm(err error, options []SessionOption) bool {
	var spec Spec
	for _, option := range options {
		option(&spec)
	}
	if lost, isLost := errors.AsType[*LostError](err); isLost {
		return lost.Lease != spec.Parent
	}
	return errors.Is(err, ErrAtRisk) || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrStoreFull)
}

// serveTerm campaigns once. isDone says that work has returned without being stopped.
func (c *Client) serveTerm(ctx context.Context, name, value string, work leaderFunc, options []SessionOption) (isDone bool, _ error) {
	t := newTerm(name)
	if !c.terms.add(t) {
		return false, ErrClosed
	}
	campaign, cancel := within(ctx, c.terms.ctx)
	defer cancel()
	session, err := c.NewSession(campaign, options...)
	defer c.finishTerm(t, session)
	if err != nil {
		return false, err
	}
	leadership, err := session.Campaign(campaign, name, value)
	if err != nil {
		return false, err
	}
	// In this order, Close either sees the lock or prevents the work.
	t.lock.Store(leadership.Lock)
	if c.terms.ctx.Err() != nil {
		return false, ErrClosed
	} else if session.State() != Held {
		return false, ErrAtRisk
	}
	return c.runWork(ctx, leadership, work)
}

// finishTerm gets no session if its grant has failed.
func (c *Client) finishTerm(t *term, session *Session) {
	close(t.finished)
	awaitCleanup(func() {
		if session != nil {
			// If this fails, it continues in the background.
			_ = session.Close()
		}
		close(t.released)
		c.terms.remove(t)
	})
}

func (c *Client) runWork(ctx context.Context, leadership *Leadership, work leaderFunc) (isDone bool, _ error) {
	session, name := leadership.session, leadership.Name()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	leadership.endTerm = stop
	// The work may watch its leadership instead of its own context, so Close must end both.
	holderCtx, stopHolder := context.WithCancelCause(leadership.ctx)
	leadership.holderCtx = holderCtx
	defer context.AfterFunc(c.terms.ctx, func() { stopHolder(&LostError{Lease: session.id, Loss: Released, Detail: ErrClosed}) })()
	defer context.AfterFunc(holderCtx, func() { stop(context.Cause(holderCtx)) })()
	defer session.OnRisk(func() { stop(ErrAtRisk) })()
	c.log.Info("leading", "election", name)
	result := work(termContext{ctx, leadership.Lock, stop}, leadership)
	// A guarded write can fail before the context has ended.
	err := cmp.Or(context.Cause(ctx), leadership.Err())
	lost, _ := errors.AsType[*LostError](err)
	if hasResigned := lost != nil && *lost == (LostError{Lease: session.id, Lock: name, Loss: Released}); err != nil && !hasResigned {
		return false, err
	}
	return true, result
}
