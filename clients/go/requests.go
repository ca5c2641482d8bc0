// Requests that caches, services, configuration sets and web sessions share.

package tenure

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// readTogether returns the keys for each read, and the one revision of all.
func (c *Client) readTogether(ctx context.Context, reads []clientv3.Op) (keys [][]*mvccpb.KeyValue, revision int64, err error) {
	response, err := call(ctx, c, func(ctx context.Context, m *member) (*clientv3.TxnResponse, error) {
		return m.etcd.Txn(ctx).Then(reads...).Commit()
	})
	if err != nil {
		return nil, 0, err
	}
	for _, read := range response.Responses {
		keys = append(keys, read.GetResponseRange().GetKvs())
	}
	return keys, response.Header.GetRevision(), nil
}

// swap writes only if a key still has this modification revision. That of a missing key is 0.
func (c *Client) swap(ctx context.Context, key string, revision int64, writes ...clientv3.Op) (*clientv3.TxnResponse, error) {
	return c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).Then(writes...).Commit()
}

// unheld is a new lease that the client does not renew by itself.
type unheld struct {
	*tenurepb.Lease
	cluster  uint64
	deadline time.Duration
}

// grantUnheld is like [Client.GrantDetached], for callers that need the answer. It sets the ID in the request.
func (c *Client) grantUnheld(ctx context.Context, request *tenurepb.NewLease) (unheld, error) {
	request.Id = rand.Int64N(math.MaxInt64) + 1
	answer, err := c.sendUnheldGrant(ctx, request)
	if err != nil {
		return unheld{}, err
	} else if refusal := answer.Results[0].GetRefusal(); refusal != nil {
		return unheld{}, refused(Spec{}, refusal)
	}
	lease := answer.Results[0].GetLease()
	return unheld{lease, answer.Header.GetClusterId(), deadlineOf(answer.sent, millis(lease.GetRemainingMs()))}, nil
}

// renewUnheld renews leases with this TTL once, in whichever cluster answers. The server may add the delay, to share an fsync.
func (c *Client) renewUnheld(ctx context.Context, request *tenurepb.KeepAliveRequest, ttl, delay time.Duration) (renewal, error) {
	return hedged(ctx, c, min(ttl/18, hedgeDelay)+delay, c.timeout, func(ctx context.Context, m *member) (renewal, error) {
		return m.renew(ctx, request, delay)
	})
}

// deadlineOf allows for a server whose clock runs 1 % faster.
func deadlineOf(sent, remaining time.Duration) time.Duration {
	return sent + remaining - remaining/100 - 5*time.Millisecond
}
