// Tests of the delay that each renewal allows the server.

package tenure_test

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	tenure "github.com/tenure/tenure/clients/go"
	"github.com/tenure/tenure/clients/go/tenurepb"
)

// delayingStream reports each renewal, and drops those that may be delayed.
type delayingStream struct {
	grpc.ClientStream
	renewals chan<- *tenurepb.KeepAliveRequest
}

func (s delayingStream) SendMsg(message any) error {
	request := message.(*tenurepb.KeepAliveRequest)
	if s.renewals <- request; *request.MaxDelayMs > 0 {
		return nil
	}
	return s.ClientStream.SendMsg(message)
}

func (c *cluster) delayingClient() (*tenure.Client, <-chan *tenurepb.KeepAliveRequest) {
	// It has room for more renewals than any test causes.
	renewals := make(chan *tenurepb.KeepAliveRequest, 1000)
	option := wrapStreams("KeepAlive", func(stream grpc.ClientStream) grpc.ClientStream { return delayingStream{stream, renewals} })
	return c.connect(clientv3.Config{DialOptions: []grpc.DialOption{option}}), renewals
}

func TestOnlyTheFirstAttemptOfABackgroundRenewalMayBeDelayed(t *testing.T) {
	c, _, ctx := start(t, 1)
	client, renewals := c.delayingClient()
	must(client.NewSession(ctx, tenure.WithTTL(5*time.Second)))(t)
	delayMs := *receive(t, renewals).MaxDelayMs
	equal(t, 0 < delayMs && delayMs <= 100, true)
	equal(t, *receive(t, renewals).MaxDelayMs, 0)
}

func TestRenewalsThatACallerWaitsForAreNotDelayed(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client, renewals := c.delayingClient()
	ok(t, c.session(client).SetTTL(ctx, time.Hour))
	_, session, err := must(admin.NewWebSessionsIn("shop"))(t).Create(ctx, tenure.WebContent{}, 0)
	ok(t, err)
	ok(t, must(client.NewWebSessionsIn("shop"))(t).Touch(ctx, session))
	for range max(len(renewals), 2) {
		equal(t, *receive(t, renewals).MaxDelayMs, 0)
	}
}

func TestANewTTLDoesNotWaitForADelayedRenewal(t *testing.T) {
	c, _, ctx := start(t, 1)
	// On a busy machine, the delay can be over before the call.
	c.until("the new TTL replaces the renewal", func() bool {
		client, renewals := c.delayingClient()
		session := must(client.NewSession(ctx, tenure.WithTTL(5*time.Second)))(t)
		receive(t, renewals)
		ok(t, session.SetTTL(ctx, time.Minute))
		return receive(t, renewals).TtlMs == 60_000
	})
}
