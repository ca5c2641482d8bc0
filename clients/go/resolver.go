// A resolver for grpc-go that returns the healthy instances of a service.

package tenure

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc/resolver"

	"github.com/tenure/tenure/clients/go/tenurepb"
)

// Resolver resolves targets such as "tenure:///orders". Pass it to grpc.WithResolvers.
//
// It leaves out instances that are critical, late or in maintenance. While the cluster is unreachable, it keeps the last list.
// Connections use all instances in turn, unless they have grpc.WithDisableServiceConfig. The user must be allowed to read the prefixes
// /services/NAME/ and /maintenance/NAME/.
func (c *Client) Resolver() resolver.Builder { return resolverBuilder{c} }

type resolverBuilder struct{ client *Client }

func (resolverBuilder) Scheme() string { return "tenure" }

func (b resolverBuilder) Build(target resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	service := target.Endpoint()
	if service == "" || strings.Contains(service, "/") {
		return nil, invalid("the target must have the form tenure:///SERVICE, not %q", target.URL.String())
	}
	ctx, cancel := context.WithCancel(b.client.ctx)
	r := &serviceResolver{client: b.client, service: service, conn: conn, cancel: cancel}
	go func() {
		for {
			if err := r.follow(ctx); ctx.Err() == nil && r.last == nil {
				conn.ReportError(err)
			}
			if !sleep(ctx, time.Second) {
				// Without a list or an error, calls would wait forever.
				if b.client.ctx.Err() != nil && r.last == nil {
					conn.ReportError(ErrClosed)
				}
				return
			}
		}
	}()
	return r, nil
}

type serviceResolver struct {
	client  *Client
	service string
	conn    resolver.ClientConn
	cancel  context.CancelFunc
	// last is nil until a list was reported.
	last []string
}

func (r *serviceResolver) ResolveNow(resolver.ResolveNowOptions) {}
func (r *serviceResolver) Close()                                { r.cancel() }

// follow reports each change of the list, until an error that needs a new start.
func (r *serviceResolver) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	instances, err := r.client.NewCache(ctx, "/services/"+r.service+"/", math.MaxInt64)
	if err != nil {
		return err
	}
	defer instances.Close()
	maintenance, err := r.client.NewCache(ctx, "/maintenance/"+r.service+"/", math.MaxInt64)
	if err != nil {
		return err
	}
	defer maintenance.Close()
	updates := make(chan map[int64]bool)
	go func() { cancel(r.client.followLate(ctx, instances.prefix, updates)) }()

	var late map[int64]bool
	var instancesChanged, maintenanceChanged <-chan struct{}
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case late = <-updates:
		case <-instancesChanged:
		case <-maintenanceChanged:
		}
		instancesChanged, maintenanceChanged = instances.Changed(), maintenance.Changed()
		list, err := instances.List(ctx, instances.prefix)
		if err != nil {
			return err
		}
		healthy := []string{}
		for _, kv := range list {
			id := string(kv.Key[len(instances.prefix):])
			reason, err := maintenance.Get(ctx, maintenance.prefix+id)
			if err != nil {
				return err
			}
			if address := healthyAddress(id, kv.Value); address != "" && id != "" && reason == nil && !late[kv.Lease] {
				healthy = append(healthy, address)
			}
		}
		slices.Sort(healthy)
		r.report(slices.Compact(healthy))
	}
}

func (r *serviceResolver) report(addresses []string) {
	if r.last != nil && slices.Equal(r.last, addresses) {
		return
	}
	r.last = addresses
	state := resolver.State{ServiceConfig: r.conn.ParseServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`)}
	for _, address := range addresses {
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: address}}})
	}
	// An error asks for a new resolution, but the watches report changes anyway.
	_ = r.conn.UpdateState(state)
	if len(addresses) == 0 {
		r.conn.ReportError(fmt.Errorf("tenure: the service %q has no healthy instance; see `tenure service get`", r.service))
	}
}

// followLate sends the set of late leases that have a key with the prefix, and again after each change.
func (c *Client) followLate(ctx context.Context, prefix string, updates chan<- map[int64]bool) error {
	open := func(ctx context.Context, m *member) (tenurepb.Leases_WatchClient, error) {
		stream, err := m.leases.Watch(ctx, &tenurepb.WatchRequest{KeyPrefix: []byte(prefix)})
		if err == nil {
			_, err = stream.Recv()
		}
		return stream, err
	}
	read := func(ctx context.Context, stream tenurepb.Leases_WatchClient) error {
		leases, err := c.List(ctx, &tenurepb.ListRequest{KeyPrefix: []byte(prefix), State: tenurepb.State_LATE})
		if err != nil {
			return err
		}
		// The watch of the keys may report the end of a lease later. Until then, its instance must stay out.
		ended := map[int64]time.Duration{}
		for late := map[int64]bool{}; ; {
			for id, at := range ended {
				if now()-at > time.Minute {
					delete(late, id)
					delete(ended, id)
				}
			}
			for _, lease := range leases {
				if lease.State == tenurepb.State_LATE {
					late[lease.Id] = true
				} else if lease.End == nil {
					delete(late, lease.Id)
				} else if late[lease.Id] {
					ended[lease.Id] = now()
				}
			}
			select {
			case updates <- maps.Clone(late):
			case <-ctx.Done():
				return ctx.Err()
			}
			response, err := stream.Recv()
			if err != nil || response.HistoryLost {
				return err
			}
			leases = response.Leases
		}
	}
	for {
		if err := subscribe(ctx, c, open, read); err != nil {
			return err
		}
	}
}

// healthyAddress reads the value of an instance's key. It returns "" if the instance is critical, or the value is invalid.
func healthyAddress(id string, value []byte) string {
	if !utf8.Valid(value) || strings.Contains(id, "/") {
		return ""
	}
	text := strings.TrimSpace(strings.TrimPrefix(string(value), "\ufeff"))
	if !strings.HasPrefix(text, "{") {
		// Some programs put the address into the key, and a word such as "up" into the value.
		text = strings.Trim(text, `"`)
		isWord := !strings.ContainsFunc(text, unicode.IsSpace)
		if isWord && (hasPort(text) || !hasPort(id)) {
			return text
		} else if hasPort(id) {
			return id
		}
		return ""
	}
	var record struct {
		Address *string
		Addr    string
		Port    *uint16
		Health  string
		// An instance is critical if these have other types.
		Tags []string
		Meta map[string]string
	}
	switch err := json.Unmarshal([]byte(text), &record); {
	case err != nil:
		return ""
	case record.Address == nil:
		return record.Addr
	case cmp.Or(record.Health, "healthy") != "healthy":
		return ""
	case record.Port == nil || *record.Address == "":
		return *record.Address
	}
	return net.JoinHostPort(strings.Trim(*record.Address, "[]"), strconv.Itoa(int(*record.Port)))
}

func hasPort(address string) bool {
	host, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	return err == nil && !strings.Contains(host, "/")
}
