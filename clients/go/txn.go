// Writes that are applied at most once, at a member that answers. A lock or a lease can guard a transaction.

package tenure

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Active returns a comparison that holds if the lease is active, and has more than this time left on the server. A negative time counts
// as 0. The lease can belong to any holder that the user may see. On etcd, the comparison never holds.
func Active(id LeaseID, left time.Duration) clientv3.Cmp {
	return clientv3.Compare(clientv3.Version(fmt.Sprintf("\x00lease/%x", uint64(id))), ">", max(left, 0).Milliseconds())
}

// Txn is like Txn of etcd's client, but uses the member that answers this client. It survives the loss of a member, and is applied at
// most once. The error is [ErrUnknownOutcome] only if no member answers in time, or on etcd, which cannot recognize a repeat.
func (c *Client) Txn(ctx context.Context) clientv3.Txn {
	return &transaction{commit: func(t *transaction) (*clientv3.TxnResponse, error) { return c.commit(ctx, t) }}
}

// Put is like Put of etcd's client. Like [Client.Txn], it survives the loss of a member, and is applied at most once.
func (c *Client) Put(ctx context.Context, key, value string, options ...clientv3.OpOption) (*clientv3.PutResponse, error) {
	return write(ctx, c, func(ctx context.Context, m *member) (*clientv3.PutResponse, error) {
		return m.etcd.Put(ctx, key, value, options...)
	})
}

// Delete is like Delete of etcd's client. Like [Client.Txn], it survives the loss of a member, and is applied at most once.
func (c *Client) Delete(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.DeleteResponse, error) {
	return write(ctx, c, func(ctx context.Context, m *member) (*clientv3.DeleteResponse, error) {
		return m.etcd.Delete(ctx, key, options...)
	})
}

// guarded returns a transaction that has an effect only while the claim exists. Otherwise, it calls lose, and fails with held's error.
func guarded(ctx context.Context, c *claim, held func() error, lose func()) clientv3.Txn {
	return &transaction{commit: func(t *transaction) (*clientv3.TxnResponse, error) {
		if c == nil {
			return nil, invalid("only a lock or a lease with a resource can guard a transaction; use Client.Txn with Active")
		}
		if err := held(); err != nil {
			return nil, err
		}
		outer := &transaction{when: []clientv3.Cmp{c.comparison()}, then: []clientv3.Op{clientv3.OpTxn(t.when, t.then, t.otherwise)}}
		response, err := c.lease.client.commit(ctx, outer)
		switch {
		case err != nil:
			return nil, err
		case response.Header.GetClusterId() != c.lease.cluster:
			return nil, fmt.Errorf("%w: %v", ErrUnavailable, errOtherCluster)
		case !response.Succeeded:
			lose()
			c.lease.suspect()
			return nil, held()
		}
		inner := response.Responses[0].GetResponseTxn()
		inner.Header = response.Header
		return (*clientv3.TxnResponse)(inner), nil
	}}
}

type transaction struct {
	commit          func(*transaction) (*clientv3.TxnResponse, error)
	when            []clientv3.Cmp
	then, otherwise []clientv3.Op
}

func (t *transaction) If(comparisons ...clientv3.Cmp) clientv3.Txn {
	t.when = append(t.when, comparisons...)
	return t
}

func (t *transaction) Then(ops ...clientv3.Op) clientv3.Txn {
	t.then = append(t.then, ops...)
	return t
}

func (t *transaction) Else(ops ...clientv3.Op) clientv3.Txn {
	t.otherwise = append(t.otherwise, ops...)
	return t
}

func (t *transaction) Commit() (*clientv3.TxnResponse, error) { return t.commit(t) }

func (c *Client) commit(ctx context.Context, t *transaction) (*clientv3.TxnResponse, error) {
	send := write[*clientv3.TxnResponse]
	if !hasWrite(t.then) && !hasWrite(t.otherwise) {
		send = call
	}
	return send(ctx, c, func(ctx context.Context, m *member) (*clientv3.TxnResponse, error) {
		return m.etcd.Txn(ctx).If(t.when...).Then(t.then...).Else(t.otherwise...).Commit()
	})
}

func hasWrite(ops []clientv3.Op) bool {
	return slices.ContainsFunc(ops, func(op clientv3.Op) bool {
		_, then, otherwise := op.Txn()
		return op.IsPut() || op.IsDelete() || hasWrite(then) || hasWrite(otherwise)
	})
}
