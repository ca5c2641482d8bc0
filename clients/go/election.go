// Leader election. An election is a lock whose holder is the leader. Each candidate stores a value, such as its address, and other clients
// can observe the value of the leader.

package tenure

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Leadership is the lock of an election.
type Leadership struct{ *Lock }

// Leader is the candidate that leads an election. The zero value means that there is none.
type Leader struct {
	Value string
	Token int64
	Lease LeaseID
}

// Campaign waits until the session leads the election, like [Session.Lock]. Observers see the value, such as an address.
func (s *Session) Campaign(ctx context.Context, name, value string) (*Leadership, error) {
	lock, err := s.lock(ctx, lockRequest{name: name, value: value})
	if err != nil {
		return nil, err
	}
	return &Leadership{lock}, nil
}

// Proclaim changes the value, without a new election.
func (l *Leadership) Proclaim(ctx context.Context, value string) error {
	if err := checkValue(value); err != nil {
		return err
	}
	_, err := l.Txn(ctx).Then(clientv3.OpPut(string(l.claim.key), value, clientv3.WithIgnoreLease())).Commit()
	return err
}

// ChooseNext makes the oldest candidate with this value the next leader, or fails with [ErrNoCandidate]. Stop the work and resign after
// it. It waits until the candidates before that one have queued again, which etcd's clients never do. All candidates need the permission
// for the prefix NAME.
func (l *Leadership) ChooseNext(ctx context.Context, value string) error {
	ctx, cancel := within(ctx, l.ctx)
	defer cancel()
	c, client := l.claim, l.session.client
	for told := int64(0); ; {
		response, err := c.ifClaimExists(ctx, c.readAhead(0, 0))
		if err != nil {
			return err
		}
		waiters := slices.DeleteFunc(response.Responses[0].GetResponseRange().Kvs, func(kv *mvccpb.KeyValue) bool {
			return kv.CreateRevision <= c.token || !isInQueue(c.name, kv)
		})
		slices.Reverse(waiters)
		switch position := slices.IndexFunc(waiters, func(kv *mvccpb.KeyValue) bool { return string(kv.Value) == value }); {
		case position < 0:
			return ErrNoCandidate
		case position == 0:
			_, err = l.Txn(ctx).Then(clientv3.OpDelete(string(c.successorKey()))).Commit()
			return err
		case waiters[position].CreateRevision == told:
			err = client.changedIn(ctx, response.Header.Revision, []keyRange{prefixRange(c.name + "/")}, func([]byte) bool { return true })
		default:
			told = waiters[position].CreateRevision
			// The first waiter watches the key of the leader. When it leaves, the next one sees that key, and so on.
			_, err = l.Txn(ctx).Then(
				clientv3.OpPut(string(c.successorKey()), strconv.FormatInt(told, 10), clientv3.WithLease(c.owner)),
				clientv3.OpPut(string(c.key), "", clientv3.WithIgnoreValue(), clientv3.WithIgnoreLease()),
			).Commit()
		}
		if err != nil {
			return err
		}
	}
}

// Resign lets the next candidate lead, like [Lock.Unlock].
func (l *Leadership) Resign(ctx context.Context) error { return l.Unlock(ctx) }

// Leader returns the current leader, or [ErrNoLeader].
func (c *Client) Leader(ctx context.Context, name string) (Leader, error) {
	if err := checkName(name); err != nil {
		return Leader{}, err
	}
	keys, _, err := c.load(ctx, name+"/")
	leader := leaderOf(name, keys)
	if err == nil && leader == (Leader{}) {
		err = ErrNoLeader
	}
	return leader, err
}

// Observe yields the current leader, and then each change of the leader or its value. It waits while the cluster is unreachable, and
// may skip changes that were compacted meanwhile. It ends with an error: that of the context, or one that retries cannot fix.
func (c *Client) Observe(ctx context.Context, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		last := Leader{Token: -1}
		report := func(keys keyValues) bool {
			before := last
			last = leaderOf(name, keys)
			return last == before || yield(last, nil)
		}
		err := checkName(name)
		for err == nil || ctx.Err() == nil && (errors.Is(err, ErrUnavailable) || errors.Is(err, errCompacted)) {
			var keys keyValues
			var header *pb.ResponseHeader
			if keys, header, err = c.load(ctx, name+"/"); err != nil {
				continue
			}
			if !report(keys) {
				return
			}
			queue := prefixRange(name + "/")
			err = c.watch(ctx, queue, header.ClusterId, header.Revision, mirroring{keys: keys}, func(events []*clientv3.Event, _ int64) bool {
				for i, event := range events {
					keys.apply(event)
					endsRevision := i+1 == len(events) || events[i+1].Kv.ModRevision != event.Kv.ModRevision
					if endsRevision && !report(keys) {
						return false
					}
				}
				return true
			})
		}
		if !errors.Is(err, errWatchStopped) {
			yield(Leader{}, err)
		}
	}
}

func leaderOf(name string, keys keyValues) Leader {
	var first *mvccpb.KeyValue
	for _, kv := range keys {
		if (first == nil || kv.CreateRevision < first.CreateRevision) && isInQueue(name, kv) {
			first = kv
		}
	}
	return Leader{Value: string(first.GetValue()), Token: first.GetCreateRevision(), Lease: LeaseID(first.GetLease())}
}
