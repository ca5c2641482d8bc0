// Package environment reads the endpoints for tenure.Connect from the environment. It lets tenuretest replace them during a test, so that
// the test cannot reach a real cluster.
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

const endpointsVariable = "TENURE_ENDPOINTS"

var errRedirected = status.Error(codes.InvalidArgument, "this client has read "+endpointsVariable+
	" before tenuretest started a server, so it may lead to a real cluster; connect after the start, or use Server.Client")

var (
	mu sync.RWMutex
	// testServers has the endpoints of the running tests. The variables name the first one.
	testServers []string
	// replaced has the original values of the variables.
	replaced = map[string]string{}
)

// Endpoints returns the endpoints in TENURE_ENDPOINTS. The options refuse calls and new streams while [Redirect] replaces these endpoints.
func Endpoints() ([]string, []grpc.DialOption) {
	value := os.Getenv(endpointsVariable)
	options := []grpc.DialOption{grpc.WithChainUnaryInterceptor(guard(value).call), grpc.WithChainStreamInterceptor(guard(value).stream)}
	return strings.Fields(strings.ReplaceAll(value, ",", " ")), options
}

// Redirect points the variables for endpoints to a test server, until restore is called. It does not change variables that are empty, or
// that the program sets later.
func Redirect(endpoint string) (restore func()) {
	mu.Lock()
	defer mu.Unlock()
	if len(testServers) == 0 {
		for _, name := range []string{endpointsVariable, "ETCDCTL_ENDPOINTS"} {
			if value := os.Getenv(name); value != "" {
				replaced[name] = value
				os.Setenv(name, endpoint)
			}
		}
	}
	testServers = append(testServers, endpoint)
	return sync.OnceFunc(func() { remove(endpoint) })
}

func remove(endpoint string) {
	mu.Lock()
	defer mu.Unlock()
	index := slices.Index(testServers, endpoint)
	testServers = slices.Delete(testServers, index, index+1)
	for name, next := range replaced {
		if len(testServers) > 0 {
			next = testServers[0]
		} else {
			delete(replaced, name)
		}
		if os.Getenv(name) == endpoint {
			os.Setenv(name, next)
		}
	}
}

// guard is the value of TENURE_ENDPOINTS that a client has read.
type guard string

func (g guard) isReplaced() bool {
	mu.RLock()
	defer mu.RUnlock()
	return replaced[endpointsVariable] == string(g) && !slices.Contains(testServers, string(g))
}

func (g guard) call(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if g.isReplaced() {
		return errRedirected
	}
	return invoke(ctx, method, request, response, conn, options...)
}

func (g guard) stream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if g.isReplaced() {
		return nil, errRedirected
	}
	return open(ctx, desc, conn, method, options...)
}
