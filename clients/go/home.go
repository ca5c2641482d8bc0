// Spreads clients over the members. Each client picks a random endpoint as its home, and moves there after about a minute. It does so
// again after each failover.

package tenure

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

const (
	// The pause between two attempts is random, so that a member that has just started gets its clients back gradually.
	movePauseMin, movePauseJitter = 30 * time.Second, time.Minute
	// A member that needs longer than homeAnswerMax for a small read is too busy for more clients.
	homeAnswerMax = time.Second
)

func (c *Client) keepMovingHome() {
	home := rand.Int()
	for sleep(c.ctx, movePauseMin+rand.N(movePauseJitter)) {
		// The list of etcd's client can change.
		if endpoints := c.etcd.Endpoints(); len(endpoints) > 1 {
			c.moveTo(endpoints[home%len(endpoints)])
		}
	}
}

// moveTo stays while the program watches leases, because such a watch misses changes when it moves.
func (c *Client) moveTo(endpoint string) {
	current, _ := c.member()
	// If another endpoint is invalid, this one is still returned.
	members, _ := c.connect()
	for _, m := range members {
		if m.endpoint != endpoint || m == current {
			continue
		}
		m.reconnect()
		if cluster := c.clusterAt(m); cluster != 0 && cluster == c.clusterAt(current) && c.leaseWatchCount.Load() == 0 {
			c.prefer(m)
		}
	}
}

// clusterAt returns the ID of a member's cluster if it soon answers a linearizable read, or else 0.
func (c *Client) clusterAt(m *member) uint64 {
	ctx, cancel := context.WithTimeout(c.ctx, homeAnswerMax)
	defer cancel()
	response, _ := m.leases.List(withAttempt(ctx, nil), &tenurepb.ListRequest{Ids: []int64{math.MaxInt64}})
	return response.GetHeader().GetClusterId()
}
