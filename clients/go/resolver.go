// A resolver for grpc-go that returns the healthy instances of a service.

package tenure

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/serviceconfig"
)

// Resolver resolves targets such as "tenure:///orders". Pass it to grpc.WithResolvers.
//
// It leaves out instances that are critical, late or in maintenance. While the cluster is unreachable, it keeps the last list. The user
// must be allowed to read the prefixes /services/NAME/ and /maintenance/NAME/.
//
// A connection keeps its grpc.WithDefaultServiceConfig. It uses all instances in turn, unless that config names a policy for load
// balancing, or the connection has grpc.WithDisableServiceConfig.
func (c *Client) Resolver() resolver.Builder { return resolverBuilder{c} }

type resolverBuilder struct{ client *Client }

func (resolverBuilder) Scheme() string { return "tenure" }

func (b resolverBuilder) Build(target resolver.Target, conn resolver.ClientConn, options resolver.BuildOptions) (resolver.Resolver, error) {
	service := target.Endpoint()
	if err := checkServiceName(service); err != nil {
		return nil, fmt.Errorf("%w; the target must have the form tenure:///SERVICE, not %q", err, target.URL.String())
	}
	ctx, cancel := context.WithCancel(b.client.ctx)
	r := &serviceResolver{client: b.client, service: service, conn: conn, cancel: cancel}
	if !options.DisableServiceConfig {
		own, isKnown := defaultServiceConfig(conn)
		if !isKnown {
			b.client.log.Warn("cannot read the default service config; to keep it, add grpc.WithDisableServiceConfig", "service", service)
		}
		r.config = conn.ParseServiceConfig(withRoundRobin(own))
	}
	go r.run(ctx)
	return r, nil
}

// defaultServiceConfig returns the argument of grpc.WithDefaultServiceConfig, or "" if there is none.
//
// A resolver can choose round-robin only with a service config, which replaces the program's. gRPC has no API to read that one, so this
// reads its private fields. With a proxy, a wrapper is in between.
func defaultServiceConfig(conn resolver.ClientConn) (config string, isKnown bool) {
	field := func(value reflect.Value, names ...string) reflect.Value {
		for _, name := range names {
			for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
				value = value.Elem()
			}
			if value.Kind() != reflect.Struct {
				return reflect.Value{}
			}
			value = value.FieldByName(name)
		}
		return value
	}
	wrapper := reflect.ValueOf(conn)
	if inner := field(wrapper, "parent", "cc"); inner.IsValid() {
		wrapper = inner
	}
	text := field(wrapper, "cc", "dopts", "defaultServiceConfigRawJSON")
	if !text.IsValid() || text.Type() != reflect.TypeFor[*string]() {
		return "", false
	} else if text.IsNil() {
		return "", true
	}
	return text.Elem().String(), true
}

// withRoundRobin adds this policy to a service config that names none.
func withRoundRobin(config string) string {
	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(config), &fields) != nil || fields == nil {
		fields = map[string]json.RawMessage{}
	}
	for name, value := range fields {
		if (strings.EqualFold(name, "loadBalancingConfig") || strings.EqualFold(name, "loadBalancingPolicy")) && string(value) != "null" {
			return config
		}
	}
	fields["loadBalancingConfig"] = json.RawMessage(`[{"round_robin": {}}]`)
	// All fields are valid JSON.
	merged, _ := json.Marshal(fields)
	return string(merged)
}

type serviceResolver struct {
	client  *Client
	service string
	conn    resolver.ClientConn
	config  *serviceconfig.ParseResult
	cancel  context.CancelFunc
}

func (r *serviceResolver) ResolveNow(resolver.ResolveNowOptions) {}
func (r *serviceResolver) Close()                                { r.cancel() }

func (r *serviceResolver) run(ctx context.Context) {
	for {
		list, err := r.client.FollowService(ctx, r.service)
		if err == nil {
			defer list.Close()
			r.follow(ctx, list)
			return
		} else if ctx.Err() == nil {
			r.conn.ReportError(err)
		}
		if !sleep(ctx, time.Second) {
			// Without a list or an error, calls would wait forever.
			if r.client.ctx.Err() != nil {
				r.conn.ReportError(ErrClosed)
			}
			return
		}
	}
}

func (r *serviceResolver) follow(ctx context.Context, list *InstanceList) {
	var last []string
	for isFirst := true; ctx.Err() == nil || isFirst; isFirst = false {
		changed := list.Changed()
		var addresses []string
		for _, instance := range list.Healthy() {
			if instance.Address != "" || instance.Port != 0 {
				addresses = append(addresses, instance.Endpoint())
			}
		}
		slices.Sort(addresses)
		if addresses = slices.Compact(addresses); isFirst || !slices.Equal(last, addresses) {
			last = addresses
			r.report(addresses)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

func (r *serviceResolver) report(addresses []string) {
	state := resolver.State{ServiceConfig: r.config}
	for _, address := range addresses {
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: address}}})
	}
	// An error asks for a new resolution, but the watches report changes anyway.
	_ = r.conn.UpdateState(state)
	if len(addresses) == 0 {
		r.conn.ReportError(fmt.Errorf("tenure: the service %q has no healthy instance; see `tenure service get`", r.service))
	}
}
