// Tests of writes during a failover: those of recipes, which have IDs, and a program's own.

package tenure_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	tenure "github.com/tenure/tenure/clients/go"
)

var (
	errLostAnswer = status.Error(codes.Unavailable, "the answer is lost")
	errOutOfDate  = status.Error(codes.FailedPrecondition, "tenure: the write ID is out of date")
)

// attempt is one call of gRPC that a test can delay, change or repeat.
type attempt struct {
	ctx             context.Context
	method, writeID string
	request, reply  any
	conn            *grpc.ClientConn
	invoke          grpc.UnaryInvoker
	options         []grpc.CallOption
}

func (a attempt) send() error {
	return a.invoke(a.ctx, a.method, a.request, a.reply, a.conn, a.options...)
}

func (a attempt) is(method string) bool { return strings.HasSuffix(a.method, "/"+method) }

// reach makes the attempt count as sent, without an effect on the server.
func (a attempt) reach() (address string) {
	var server peer.Peer
	_ = a.invoke(a.ctx, "/none/None", &pb.StatusRequest{}, a.reply, a.conn, append(a.options, grpc.Peer(&server))...)
	if server.Addr == nil {
		return ""
	}
	return server.Addr.String()
}

func (a attempt) staySilent() error {
	<-a.ctx.Done()
	return status.FromContextError(a.ctx.Err()).Err()
}

func aroundCall(handle func(attempt) error, endpoints ...string) clientv3.Config {
	return clientv3.Config{Endpoints: endpoints, DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
			header, _ := metadata.FromOutgoingContext(ctx)
			return handle(attempt{ctx, method, strings.Join(header["tenure-write-id"], ","), request, reply, conn, call, o})
		})}}
}

func TestTheWritesOfRecipesSurviveLostAnswersAndLateDuplicates(t *testing.T) {
	c, admin, ctx := start(t, 1)
	var firsts sync.Map
	var lostCount atomic.Int32
	client := c.connect(aroundCall(func(a attempt) error {
		if err := a.send(); a.writeID == "" {
			return err
		} else if _, isRepeat := firsts.LoadOrStore(a.writeID, a); isRepeat {
			return err
		}
		lostCount.Add(1)
		return errLostAnswer
	}))
	survives := func(err error) {
		t.Helper()
		ok(t, err)
		equal(t, lostCount.Swap(0) > 0, true)
	}
	detached, err := client.PutWithTTL(ctx, "k", "", time.Minute)
	survives(err)
	held, err := client.Grant(ctx, tenure.Spec{TTL: time.Minute, Resource: "r", HolderOnly: true})
	survives(err)
	ok(t, client.Revoke(ctx, "", detached, held.ID()))

	store, changeCount := must(client.NewWebSessionsIn("shop"))(t), 0
	token, _, err := store.Create(ctx, tenure.WebContent{}, 0)
	survives(err)
	survives(errOf(store.Change(ctx, token.ID(), func(content *tenure.WebContent) error {
		changeCount++
		content.Data["count"] = changeCount
		return nil
	})))
	equal(t, changeCount, 1)
	token, _, err = store.Rotate(ctx, token.ID())
	survives(err)
	ok(t, store.End(ctx, token.ID()))

	cache := must(client.NewCache(ctx, "c/", time.Hour))(t)
	survives(errOf(cache.GetOrFill(ctx, "c/k", time.Minute, func(context.Context) ([]byte, error) { return nil, nil })))
	registration := must(client.Register(tenure.Service{Name: "s", Address: "127.0.0.1"}))(t)
	survives(registration.Wait(ctx))
	ok(t, registration.Close())
	survives(must(c.session(client).Campaign(ctx, "e", "old"))(t).Proclaim(ctx, "new"))

	before := must(admin.Get(ctx, "k"))(t).Header.Revision
	for _, first := range firsts.Range {
		a := first.(attempt)
		late := metadata.AppendToOutgoingContext(ctx, "tenure-write-id", a.writeID)
		ok(t, admin.Etcd().ActiveConnection().Invoke(late, a.method, a.request, proto.Clone(a.reply.(proto.Message))))
	}
	equal(t, must(admin.Get(ctx, "k"))(t).Header.Revision, before)
}

func TestTheWaitAfterARestoreCountsAsAHeldLock(t *testing.T) {
	c, _, ctx := start(t, 1)
	client := c.connect(aroundCall(func(a attempt) error {
		if a.is("Grant") {
			return status.Error(codes.Unavailable, "tenure: no new locks for another 9s")
		}
		return a.send()
	}))
	_, err := client.Grant(ctx, tenure.Spec{TTL: time.Minute, Resource: "r"})
	equal(t, errors.Is(err, tenure.ErrLocked), true)
	equal(t, errors.Is(err, tenure.ErrUnavailable), false)
}

func TestTheDeadlineOfARepeatedGrantCountsFromItsFirstAttempt(t *testing.T) {
	c, _, ctx := start(t, 1)
	var first atomic.Pointer[time.Time]
	client := c.connect(aroundCall(func(a attempt) error {
		if a.is("Grant") && first.CompareAndSwap(nil, new(time.Now())) {
			return errors.Join(a.send(), a.staySilent())
		}
		return a.send()
	}))
	lease := must(client.Grant(ctx, tenure.Spec{TTL: time.Minute, Keys: map[string]string{"k": ""}}))(t)
	equal(t, time.Since(*first.Load())+lease.Remaining() < time.Minute, true)
}

func TestWithoutReceiptsAWriteIsSentOnce(t *testing.T) {
	c, _, ctx := start(t, 1)
	for _, answer := range []error{nil, rpctypes.ErrGRPCPermissionDenied} {
		var statusCount, grantCount atomic.Int32
		client := c.connect(aroundCall(func(a attempt) error {
			if a.is("Status") {
				statusCount.Add(1)
				return answer
			} else if err := a.send(); !a.is("Grant") {
				return err
			}
			grantCount.Add(1)
			return errLostAnswer
		}))
		for range 3 {
			fails(t, errOf(client.PutWithTTL(ctx, "k", "", time.Minute)), tenure.ErrUnknownOutcome)
		}
		equal(t, grantCount.Load(), 3)
		equal(t, statusCount.Load(), 1)
	}
}

func TestAWriteIsNotRepeatedAtAnEndpointWithoutReceipts(t *testing.T) {
	c, _, ctx := start(t, 1)
	plain := c.proxy(0)
	var client *tenure.Client
	var wasAsked atomic.Bool
	var lostCount atomic.Int32
	client = c.connect(aroundCall(func(a attempt) error {
		if a.reach() == plain.address {
			wasAsked.Store(true)
			a.ctx = metadata.NewOutgoingContext(a.ctx, nil)
			return a.send()
		}
		err := a.send()
		if a.is("Grant") && (!wasAsked.Load() || lostCount.Add(1) < 4) {
			client.Etcd().SetEndpoints(c.endpoints[0], "http://"+plain.address)
			return errLostAnswer
		}
		return err
	}))
	must(client.PutWithTTL(ctx, "k", "", time.Minute))(t)
	equal(t, lostCount.Load() >= 4, true)
}

func TestARefusalBeforeTheLogSaysNothingAboutOtherAttempts(t *testing.T) {
	c, _, ctx := start(t, 1)
	write := func(answers ...error) error {
		var count atomic.Int32
		return errOf(c.connect(aroundCall(func(a attempt) error {
			if !a.is("Grant") {
				return a.send()
			} else if i := int(count.Add(1)) - 1; i < len(answers) {
				if answers[i] == errLostAnswer {
					a.reach()
				}
				return answers[i]
			}
			return a.send()
		})).PutWithTTL(ctx, "k", "", time.Minute))
	}
	ok(t, write(errOutOfDate))
	ok(t, write(errLostAnswer, rpctypes.ErrGRPCRequestTooManyRequests))
	ok(t, write(status.Error(codes.Unknown, "etcdserver: too many requests"), errOutOfDate))
	fails(t, write(rpctypes.ErrGRPCAuthFailed), tenure.ErrPermission)
	fails(t, write(errLostAnswer, errOutOfDate), tenure.ErrUnknownOutcome)
	fails(t, write(errLostAnswer, rpctypes.ErrGRPCPermissionDenied), tenure.ErrUnknownOutcome)
	fails(t, write(rpctypes.ErrGRPCRequestTooLarge), tenure.ErrInvalid)
	fails(t, write(errLostAnswer, rpctypes.ErrGRPCRequestTooLarge), tenure.ErrUnknownOutcome)
}

func TestAGrantWithAnUnknownOutcomeFreesItsResource(t *testing.T) {
	c, admin, ctx := start(t, 1)
	client := c.connect(aroundCall(func(a attempt) error {
		if err := a.send(); !a.is("Grant") {
			return err
		}
		return status.Error(codes.Unknown, "unexpected HTTP status code received from server: 408")
	}))
	fails(t, errOf(client.Grant(ctx, tenure.Spec{TTL: time.Hour, Resource: "r"})), tenure.ErrUnavailable)
	must(c.session(admin).Lock(ctx, "r"))(t)
}

func TestHTTP500FromAProxyIsNoAnswer(t *testing.T) {
	c, _, ctx := start(t, 1)
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	forward := httputil.NewSingleHostReverseProxy(must(url.Parse(c.endpoints[0]))(t))
	forward.Transport = &http.Transport{Protocols: &protocols}
	// The first call of each method is applied, and then fails.
	var methods sync.Map
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, isKnown := methods.LoadOrStore(r.URL.Path, true); !isKnown {
			defer w.WriteHeader(http.StatusInternalServerError)
			w = httptest.NewRecorder()
		}
		forward.ServeHTTP(w, r)
	}))
	proxy.Config.Protocols = &protocols
	proxy.Start()
	t.Cleanup(proxy.Close)

	client := c.connect(clientv3.Config{Endpoints: []string{proxy.URL}})
	must(client.Txn(ctx).Then(clientv3.OpPut("k", "")).Commit())(t)
	must(client.PutWithTTL(ctx, "k", "", time.Minute))(t)
	equal(t, must(client.Get(ctx, "k"))(t).Kvs[0].Version, 2)
}

func TestAProgramsInterceptorMayWrapErrors(t *testing.T) {
	c, _, ctx := start(t, 1)
	config := aroundCall(func(a attempt) error {
		if err := a.send(); !a.is("Txn") {
			return err
		}
		return errLostAnswer
	})
	config.DialOptions = append(config.DialOptions, grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
			if err := call(ctx, method, request, reply, conn, o...); err != nil {
				return fmt.Errorf("%s: %w", method, err)
			}
			return nil
		}))
	client := c.connect(config, tenure.WithRequestTimeout(5*time.Second))
	fails(t, errOf(client.Txn(ctx).Then(clientv3.OpPut("k", "")).Commit()), tenure.ErrUnknownOutcome)
}

func TestAProgramsWriteLeavesAMemberThatCannotKeepUp(t *testing.T) {
	c, _, ctx := start(t, 1)
	lagging := c.proxy(0)
	var isLagging atomic.Bool
	client := c.connect(aroundCall(func(a attempt) error {
		if isLagging.Load() && a.reach() == lagging.address {
			return status.Error(codes.Unavailable, "there is no connection available")
		}
		return a.send()
	}, "http://"+lagging.address))
	must(client.Get(ctx, "k"))(t)
	isLagging.Store(true)
	client.Etcd().SetEndpoints("http://"+lagging.address, c.endpoints[0])
	must(client.Txn(ctx).Then(clientv3.OpPut("k", "")).Commit())(t)
}

func TestAProgramsWriteIsAppliedOnceIfAProxyCancelsIt(t *testing.T) {
	c, _, ctx := start(t, 1)
	var wasCancelled atomic.Bool
	client := c.connect(aroundCall(func(a attempt) error {
		if err := a.send(); !a.is("Txn") || wasCancelled.Swap(true) {
			return err
		}
		return status.Error(codes.Canceled, "stream terminated by RST_STREAM with error code: CANCEL")
	}))
	must(client.Txn(ctx).Then(clientv3.OpPut("k", "")).Commit())(t)
	equal(t, must(client.Get(ctx, "k"))(t).Kvs[0].Version, 1)
}

func TestAProgramsWriteSurvivesAForgottenConnection(t *testing.T) {
	c, _, ctx := start(t, 1)
	firewall := c.proxy(0)
	client := c.connect(clientv3.Config{Endpoints: []string{firewall.address}})
	must(client.Get(ctx, "k"))(t)
	firewall.open()
	used := time.Now()
	c.until("the connection is idle", func() bool { return time.Since(used) > 5100*time.Millisecond })
	must(client.Txn(ctx).Then(clientv3.OpPut("k", "")).Commit())(t)
}
