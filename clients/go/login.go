// Logs in with a password, and shares the token among calls. A login fails over like any other request, so a hung member cannot block it.

package tenure

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/credentials"
	"google.golang.org/grpc"

	"github.com/tenure/tenure/clients/go/internal/multiplex"
)

// tokenAgeMax is how long new streams use a token. By default, a token expires when it was not used for five minutes.
const tokenAgeMax = 30 * time.Second

// WithDeferredLogin has no effect: [Connect] always defers a login that gets no answer.
func WithDeferredLogin() Option { return func(*Client) {} }

// newEtcdWithoutLogin answers the login of clientv3.New locally. The cluster refuses that token like an expired one, and the client then
// logs in. Without any token, requests could run as the user of the client's certificate.
func newEtcdWithoutLogin(config clientv3.Config) (*clientv3.Client, error) {
	var isAnswered atomic.Bool
	answerFirstLogin := func(
		ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker, options ...grpc.CallOption,
	) error {
		if answer, isLogin := response.(*pb.AuthenticateResponse); isLogin && !isAnswered.Swap(true) {
			answer.Token = "deferred"
			return nil
		}
		return invoke(ctx, method, request, response, conn, options...)
	}
	config.DialOptions = slices.Concat([]grpc.DialOption{grpc.WithChainUnaryInterceptor(answerFirstLogin)}, config.DialOptions)
	return clientv3.New(config)
}

// opensStream is a key in the context of a new stream.
type opensStream struct{}

// login replaces the Auth of etcd's client for the connections of this package. That client logs in for each new stream, and at all
// members in turn. This one reuses a recent token, and asks a member that answers.
type login struct {
	clientv3.Auth
	client *Client
	last   atomic.Pointer[loginResult]
	// mutex has a value during a login. Callers that wait for it share its result.
	mutex chan struct{}
	// tokens has the token that etcd's client adds to calls. It is nil if that client has neither a password nor a token.
	tokens credentials.PerRPCCredentialsBundle
}

func newLogin(c *Client) *login {
	l := &login{Auth: c.etcd.Auth, client: c, mutex: make(chan struct{}, 1)}
	if tokens := privateField[credentials.PerRPCCredentialsBundle](c.etcd); tokens != nil {
		l.tokens = *tokens
	}
	return l
}

type loginResult struct {
	response *clientv3.AuthenticateResponse
	err      error
	at       time.Duration
}

// Authenticate is called before each stream, and after a call whose token was refused.
func (l *login) Authenticate(ctx context.Context, name, password string) (*clientv3.AuthenticateResponse, error) {
	if multiplex.IsStream(ctx) && l.tokens != nil {
		// These streams are replaced every few seconds, and a login is costly. Their calls log in if the token is refused.
		current, err := l.tokens.PerRPCCredentials().GetRequestMetadata(ctx)
		return &clientv3.AuthenticateResponse{Token: current[rpctypes.TokenFieldNameGRPC]}, err
	}
	oldest := now()
	if ctx.Value(opensStream{}) != nil {
		oldest -= tokenAgeMax
	}
	select {
	case l.mutex <- struct{}{}:
		defer func() { <-l.mutex }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if last := l.last.Load(); last != nil && last.at > oldest {
		return last.response, last.err
	}
	// The login is no attempt of the write that needs it.
	ctx = context.WithValue(context.WithValue(ctx, writeIDKey{}, nil), sentFlag{}, nil)
	// The call that needs the token may have taken the last free slot in Client.calls.
	timeouts := l.client.defaultTimeouts()
	response, err := hedgedAt(ctx, l.client, timeouts, func(ctx context.Context, m *member) (*pb.AuthenticateResponse, error) {
		return pb.NewAuthClient(m).Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: password})
	})
	result := &loginResult{response: (*clientv3.AuthenticateResponse)(response), at: now()}
	if is(err, rpctypes.ErrAuthNotEnabled) {
		result.err = rpctypes.ErrAuthNotEnabled
	} else if err != nil {
		return nil, err
	}
	l.last.Store(result)
	return result.response, result.err
}

// expire makes the next stream log in again.
func (l *login) expire() { l.last.Store(nil) }
