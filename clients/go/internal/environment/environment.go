// Package environment reads the endpoints for tenure.Connect from the environment. These may lead to a real cluster, so tenuretest uses
// this package to warn about their use during a test, or to prevent it.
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

var errReplaced = status.Error(codes.InvalidArgument, "this client has read "+Variable+
	" before the test called Server.Setenv, so it may lead to a real cluster; connect after that call, or use Server.Client")

var (
	// TestServers has the endpoints of the running test servers.
	TestServers List
	// Replaced has the values of the variable that running tests have replaced.
	Replaced List
)

// Endpoints returns the endpoints in the variable. The options check each call and each new stream.
func Endpoints(warn func(message string)) ([]string, []grpc.DialOption) {
	g := guard{value: os.Getenv(Variable), warn: warn}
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
	warn  func(message string)
}

func (g guard) check() error {
	switch servers := TestServers.all(); {
	case slices.Contains(servers, g.value):
	case slices.Contains(Replaced.all(), g.value):
		return errReplaced
	case len(servers) > 0:
		// This may be intended: a parallel test can use another cluster.
		g.warn("a test server runs, but this client uses another cluster from " + Variable + "; to prevent that, call Server.Setenv")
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
