// Tests of registrations, lists of instances, and the service config of the resolver.

package tenure_test

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	tenure "github.com/tenure/tenure/clients/go"
)

func (c *cluster) register(client *tenure.Client, service tenure.Service) *tenure.Registration {
	c.Helper()
	registration := must(client.Register(service))(c)
	ok(c, registration.Wait(c.ctx))
	return registration
}

// untilListed waits for changes, so it also checks that each is announced.
func (c *cluster) untilListed(list *tenure.InstanceList, want string) {
	c.Helper()
	for {
		changed := list.Changed()
		var got []string
		for _, i := range list.All() {
			got = append(got, fmt.Sprint(i.Endpoint(), " ", i.State))
		}
		if strings.Join(got, ", ") == want {
			return
		}
		select {
		case <-changed:
		case <-c.ctx.Done():
			c.Fatalf("the list is %q, want %q", got, want)
		}
	}
}

// listedByRust returns the fields that both languages show.
func (c *cluster) listedByRust(service string) (list []tenure.Instance) {
	ok(c, json.Unmarshal([]byte(c.run("service", "get", service, "-o", "json")), &list))
	return list
}

func (c *cluster) leaseOfKey(client *tenure.Client, key string) tenure.LeaseID {
	if found := must(client.Get(c.ctx, key))(c).Kvs; len(found) > 0 {
		return tenure.LeaseID(found[0].Lease)
	}
	return 0
}

func TestARegistrationReportsItsHealth(t *testing.T) {
	c, client, ctx := start(t, 1)
	list := must(client.FollowService(ctx, "web"))(t)
	service := tenure.Service{Name: "web", ID: "支付 1", Address: "::1", Port: 80, Tags: []string{"a"}, Meta: map[string]string{"zone": "b"}}
	service.ReportWithin, service.HolderOnly = time.Hour, true
	registration := c.register(client, service)
	c.untilListed(list, "[::1]:80 critical")
	for _, report := range [][4]string{
		{"passing", " warm\n", "healthy", "warm"},
		{"warning", "slow", "healthy", "[warning] slow"},
		{"passing", "[warning] is text", "healthy", " [warning] is text"},
		{"critical", strings.Repeat("€", 2000), "critical", strings.Repeat("€", 1364) + "…"},
	} {
		registration.Report(tenure.Health(report[0]), report[1])
		ok(t, registration.Wait(ctx))
		got := c.listedByRust("web")[0]
		equal(t, fmt.Sprintln(got.ID, got.State, got.Output, got.Tags, got.Meta),
			fmt.Sprintln(service.ID, report[2], report[3], "[a] map[zone:b]"))
		c.until("the list has the report", func() bool { return list.All()[0].Health == tenure.Health(report[0]) })
	}
	c.run("service", "maintenance", "web", service.ID)
	c.untilListed(list, "[::1]:80 maintenance")
	ok(t, registration.Close())
	c.untilListed(list, "")
	fails(t, registration.Err(), tenure.ErrDeregistered)

	silent := c.register(client, tenure.Service{Name: "web", Address: "b", ReportWithin: 50 * time.Millisecond})
	silent.Report(tenure.Passing, "")
	c.until("the report has expired", func() bool { all := list.All(); return len(all) == 1 && all[0].Output == "no report for 50ms" })

	for _, bad := range []tenure.Service{
		{Address: "a"}, {Name: "a/b", Address: "a"}, {Name: "web"}, {Name: "web", Address: "a", ID: " a"},
		{Name: "web", Address: "a", Port: 65536}, {Name: "web", Address: "a", TTL: 1},
		{Name: "web", Address: "a", ReportWithin: -1}, {Name: strings.Repeat("a", 121), Address: "a"},
		{Name: "web", Address: "a\xff"}, {Name: "web", Address: "a", Tags: []string{"\xff"}},
		{Name: "web", Address: "a", Meta: map[string]string{"\xff": ""}}, {Name: "web", Address: "a", Meta: map[string]string{"a": "\xff"}},
	} {
		fails(t, errOf(client.Register(bad)), tenure.ErrInvalid)
	}
	fails(t, errOf(client.FollowService(ctx, "")), tenure.ErrInvalid)
}

func TestARegistrationComesBackUnlessItIsDeregistered(t *testing.T) {
	c, admin, ctx := start(t, 1)
	p, list := c.proxy(0), must(admin.FollowService(ctx, "web"))(t)
	client := c.connect(clientv3.Config{Endpoints: []string{p.address}})
	registration := c.register(client, tenure.Service{Name: "web", ID: "a", Address: "a", TTL: time.Second, Grace: time.Hour})
	const key = "/services/web/a"
	first := c.leaseOfKey(admin, key)

	p.block()
	c.untilListed(list, "a late")
	p.open()
	c.untilListed(list, "a healthy")
	equal(t, c.leaseOfKey(admin, key), first)

	must(admin.Etcd().Delete(ctx, key))(t)
	c.until("the key is back", func() bool { return c.leaseOfKey(admin, key) == first })
	ok(t, admin.Revoke(ctx, "by mistake", first))
	c.until("it has a new lease", func() bool { return c.leaseOfKey(admin, key) != 0 })

	c.run("service", "deregister", "web", "a")
	c.until("it has stopped", func() bool { return registration.Err() == tenure.ErrDeregistered })
	fails(t, registration.Wait(ctx), tenure.ErrDeregistered)
	c.untilListed(list, "")
}

func TestTheNewerOrHealthyProcessIsListed(t *testing.T) {
	c, client, ctx := start(t, 1)
	list := must(client.FollowService(ctx, "web"))(t)
	older := c.register(client, tenure.Service{Name: "web", ID: "a", Address: "older"})
	rust := c.command("service", "register", "web", "--id", "a", "--address", "rust", "--", "sleep", "600")
	ok(t, rust.Start())
	defer func() { rust.Process.Kill(); rust.Wait() }()
	c.untilListed(list, "rust healthy")
	c.until("the older one stands by", func() bool { return older.Err() != nil })
	ok(t, older.Close())

	newer := must(client.Register(tenure.Service{Name: "web", ID: "a", Address: "newer", ReportWithin: time.Hour}))(t)
	c.until("the newer one stands by", func() bool { return strings.Contains(fmt.Sprint(newer.Err()), "another process") })
	c.untilListed(list, "rust healthy")
	newer.Report(tenure.Passing, "")
	c.untilListed(list, "newer healthy")
	newer.Report(tenure.Critical, "")
	c.untilListed(list, "rust healthy")
	newer.Report(tenure.Passing, "")
	c.untilListed(list, "newer healthy")

	newest := c.register(client, tenure.Service{Name: "web", ID: "a", Address: "newest"})
	rust.Process.Kill()
	ok(t, newest.Close())
	c.untilListed(list, "newer healthy")
	equal(t, strings.Contains(c.run("get", "/services/web/a"), `"stand_in":true`), true)
}

func TestACriticalInstanceLeavesAFullStore(t *testing.T) {
	c, client, _ := start(t, 1, "--quota-backend-bytes", "1048576")
	registration := c.register(client, tenure.Service{Name: "web", Address: "a"})
	c.fillStore(client)
	registration.Report(tenure.Critical, "")
	c.untilKeys(client, "/services/", 0)
	c.until("the error is known", func() bool { return registration.Err() != nil })
	fails(t, registration.Err(), tenure.ErrStoreFull)
}

func TestInstancesAreReadAsInRust(t *testing.T) {
	c, client, ctx := start(t, 1)
	for i, value := range []string{
		"10.0.0.7:80\n", `"db:80"`, "[::1]:80", "::1", "http://db:80", "up since 12:30", "", "up", "\ufeffdb", "\xff",
		"{", "{}", `{"Addr":1}`,
		`{"Op":0,"Addr":"db:80","Metadata":null}`, `{"Addr":"db:80","address":"web"}`, `{"addr":"db","Metadata":{"zone":"b","weight":2}}`,
		`{"Address":"db"}`, `{"address":"db","port":"x"}`, `{"address":"db","port":null}`, `{"address":"db","tags":null}`,
		`{"address":"db","health":"fine"}`, `{"address":"db","health":"critical"}`, `{"address":"db","port":65536}`,
	} {
		for _, id := range []string{"%d", "host:%d", "skipped/%d"} {
			must(client.Etcd().Put(ctx, "/services/web/"+fmt.Sprintf(id, i+1), value))(t)
		}
	}
	describe := func(list []tenure.Instance) (text string) {
		for _, i := range list {
			text += fmt.Sprintln(i.ID, i.State, i.Address, i.Port, i.Tags, i.Meta)
		}
		return text
	}
	equal(t, describe(must(client.FollowService(ctx, "web"))(t).All()), describe(c.listedByRust("web")))
}

func TestTheResolverKeepsTheServiceConfig(t *testing.T) {
	c, client, ctx := start(t, 1)
	var calls [2]atomic.Int32
	for i := range calls {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
		server := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
			calls[i].Add(1)
			return status.Error(codes.Unavailable, "busy")
		}))
		go server.Serve(listener)
		defer server.Stop()
		c.register(client, tenure.Service{Name: "web", Address: "127.0.0.1", Port: listener.Addr().(*net.TCPAddr).Port})
	}
	const retries = `"methodConfig": [{"name": [{}], "retryPolicy": {"maxAttempts": 3, "initialBackoff": "0.001s", "maxBackoff": "0.001s",
		"backoffMultiplier": 1, "retryableStatusCodes": ["UNAVAILABLE"]}}]`
	// dial returns a function that makes a call, and counts the attempts at both servers.
	dial := func(config string) func() (int32, int32) {
		conn := must(grpc.NewClient("tenure:///web", grpc.WithResolvers(client.Resolver()), grpc.WithDefaultServiceConfig(config),
			grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
		t.Cleanup(func() { conn.Close() })
		return func() (int32, int32) {
			conn.Invoke(ctx, "/web.Web/Get", &emptypb.Empty{}, &emptypb.Empty{})
			first, second := calls[0].Swap(0), calls[1].Swap(0)
			equal(t, first+second, 3)
			return first, second
		}
	}
	inTurn := dial("{" + retries + "}")
	c.until("both get attempts", func() bool { first, second := inTurn(); return first > 0 && second > 0 })
	onlyOne := dial(`{"loadBalancingConfig": [{"pick_first": {}}], ` + retries + "}")
	for range 20 {
		first, second := onlyOne()
		equal(t, first*second, 0)
	}
}
