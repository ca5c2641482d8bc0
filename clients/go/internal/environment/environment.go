// Package environment reads the endpoints for tenure.Connect from the environment. These may lead to a real cluster, so tenuretest uses
// this package to refuse their use during a test.
package environment

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Variable has the endpoints, separated by commas.
const Variable = "TENURE_ENDPOINTS"

var errRealCluster = status.Error(codes.InvalidArgument, "a test server runs, but this client has read other endpoints from "+Variable+
	", which may lead to a real cluster; use Server.Client, or connect after Server.Setenv")

// TestServers has the endpoints of the servers of running tests.
var TestServers List

// Endpoints returns the endpoints in the variable. The options check each call and each new stream.
func Endpoints() ([]string, []grpc.DialOption) {
	g := guard{value: os.Getenv(Variable)}
	options := []grpc.DialOption{grpc.WithChainUnaryInterceptor(g.call), grpc.WithChainStreamInterceptor(g.stream)}
	return strings.Fields(strings.ReplaceAll(g.value, ",", " ")), options
}

// List is safe for concurrent use. It can have a value several times.
type List struct {
	mu     sync.RWMutex
	values []string
}

// Add adds a value until the first call of remove.
func (l *List) Add(value string) (remove func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.values = append(l.values, value)
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		index := slices.Index(l.values, value)
		l.values = slices.Delete(l.values, index, index+1)
	})
}

func (l *List) all() []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Clone(l.values)
}

type guard struct {
	// value is what the client has read from the variable.
	value string
}

func (g guard) check() error {
	if servers := TestServers.all(); len(servers) > 0 && !slices.Contains(servers, g.value) {
		return errRealCluster
	}
	return nil
}

func (g guard) call(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if err := g.check(); err != nil {
		return err
	}
	return invoke(ctx, method, request, response, conn, options...)
}

func (g guard) stream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	return open(ctx, desc, conn, method, options...)
}
