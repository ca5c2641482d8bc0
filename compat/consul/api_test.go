// Tests with Consul's client for Go. `scripts/programs.sh go_consul` starts three agents and runs them.
package consul

import (
	"errors"
	"flag"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

var (
	address       = flag.String("agent", "", "the address of the agent")
	otherAddress  = flag.String("other", "", "the address of another agent")
	victimAddress = flag.String("victim", "", "the address of an agent that a test kills")
	victimPID     = flag.Int("victim-pid", 0, "the process ID of that agent")
	isConsul      = flag.Bool("consul", false, "the agent is Consul")
)

// Only a failing test waits this long.
const deadline = 2 * time.Minute

func connect(t *testing.T) *api.Client { return connectTo(t, *address) }

func connectTo(t *testing.T, address string) *api.Client {
	if address == "" {
		t.Skip("needs the addresses of the agents")
	}
	client, err := api.NewClient(&api.Config{Address: address})
	check(t, err)
	return client
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

// status returns the HTTP status of a refusal.
func status(t *testing.T, err error) int {
	t.Helper()
	var refusal api.StatusError
	if !errors.As(err, &refusal) {
		t.Fatalf("got %v, want a refusal", err)
	}
	return refusal.Code
}

// await blocks on a service until its instances have these states. Only a change can end a query before the deadline.
func await(t *testing.T, client *api.Client, service string, states ...string) ([]*api.ServiceEntry, uint64) {
	t.Helper()
	options, end := &api.QueryOptions{WaitTime: deadline}, time.Now().Add(deadline)
	for {
		entries, meta, err := client.Health().Service(service, "", false, options)
		check(t, err)
		var found []string
		for _, entry := range entries {
			found = append(found, entry.Checks.AggregatedStatus())
		}
		if time.Now().After(end) {
			t.Fatalf("timed out with the states %v, want %v", found, states)
		}
		if reflect.DeepEqual(found, states) {
			return entries, meta.LastIndex
		}
		options.WaitIndex = meta.LastIndex
	}
}

func TestRegistrationKeepsAllFields(t *testing.T) {
	client := connect(t)
	sent := &api.AgentServiceRegistration{
		ID: "orders-1", Name: "orders", Address: "127.0.0.2", Port: 81,
		Tags:            []string{"blue", "v2"},
		Meta:            map[string]string{"version": "7"},
		TaggedAddresses: map[string]api.ServiceAddress{"grpc": {Address: "grpc://127.0.0.2:82", Port: 82}},
		Weights:         &api.AgentWeights{Passing: 10, Warning: 2},
	}
	check(t, client.Agent().ServiceRegisterOpts(sent, api.ServiceRegisterOpts{ReplaceExistingChecks: true}))
	entries, _ := await(t, client, "orders", api.HealthPassing)
	got := entries[0].Service
	equal(t,
		[]any{got.ID, got.Service, got.Address, got.Port, got.Tags, got.Meta, got.TaggedAddresses["grpc"], got.Weights},
		[]any{sent.ID, sent.Name, sent.Address, sent.Port, sent.Tags, sent.Meta, sent.TaggedAddresses["grpc"], *sent.Weights})

	for tag, count := range map[string]int{"v2": 1, "v3": 0} {
		listed, _, err := client.Catalog().ServiceMultipleTags("orders", []string{"blue", tag}, nil)
		check(t, err)
		equal(t, len(listed), count)
	}
	check(t, client.Agent().ServiceDeregister("orders-1"))
	await(t, client, "orders")
}

func TestReportsAndMaintenanceChangeTheState(t *testing.T) {
	client := connect(t)
	agent := client.Agent()
	check(t, agent.ServiceRegister(&api.AgentServiceRegistration{Name: "mail", Check: &api.AgentServiceCheck{TTL: "10m"}}))
	await(t, client, "mail", api.HealthCritical)
	for _, state := range []string{api.HealthWarning, api.HealthCritical, api.HealthPassing} {
		check(t, agent.UpdateTTL("service:mail", "now "+state, state))
		await(t, client, "mail", state)
		checks, _, err := client.Health().Checks("mail", nil)
		check(t, err)
		equal(t, checks[0].Output, "now "+state)
	}
	check(t, agent.EnableServiceMaintenance("mail", "new disk"))
	await(t, client, "mail", api.HealthMaint)
	check(t, agent.DisableServiceMaintenance("mail"))
	await(t, client, "mail", api.HealthPassing)
}

func TestAQueryBlocksUntilItsServiceChanges(t *testing.T) {
	client := connect(t)
	register := func(name, id string) {
		if err := client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: name, ID: id}); err != nil {
			t.Error(err)
		}
	}
	register("search", "search-1")
	_, index := await(t, client, "search", api.HealthPassing)

	started, done := time.Now(), make(chan struct{})
	go func() {
		defer close(done)
		register("other", "other-1")
	}()
	_, meta, err := client.Health().Service("search", "", false, &api.QueryOptions{WaitIndex: index, WaitTime: 2 * time.Second})
	waited := time.Since(started)
	<-done
	check(t, err)
	equal(t, []any{meta.LastIndex, meta.KnownLeader, waited >= 2*time.Second}, []any{index, true, true})

	// The change arrives while the query is blocked, unless the machine is very busy. Both orders must work.
	time.AfterFunc(200*time.Millisecond, func() { register("search", "search-2") })
	await(t, client, "search", api.HealthPassing, api.HealthPassing)
}

func TestConfigurationIsReadAsKeys(t *testing.T) {
	kv := connect(t).KV()
	pairs, _, err := kv.List("config/shop/", nil)
	check(t, err)
	equal(t, len(pairs), 1)
	equal(t, []string{pairs[0].Key, string(pairs[0].Value)}, []string{"config/shop/log.level", "info"})

	missing, meta, err := kv.Get("config/shop/missing", nil)
	check(t, err)
	equal(t, []bool{missing == nil, meta.LastIndex > 0}, []bool{true, true})
}

// docs/reference/consul.md lists this difference.
func TestOnlyConsulHasWritesToConfiguration(t *testing.T) {
	_, err := connect(t).KV().Put(&api.KVPair{Key: "config/shop/log.level", Value: []byte("info")}, nil)
	if *isConsul {
		check(t, err)
		return
	}
	equal(t, status(t, err), 405)
}

// Prometheus passes its filters to these two calls.
func TestFiltersSelectServicesAndInstances(t *testing.T) {
	client := connect(t)
	for _, zone := range []string{"a", "b"} {
		instance := api.AgentServiceRegistration{Name: "exporter", ID: zone, Tags: []string{"metrics"}, Meta: map[string]string{"zone": zone}}
		check(t, client.Agent().ServiceRegister(&instance))
		t.Cleanup(func() { check(t, client.Agent().ServiceDeregister(zone)) })
	}
	await(t, client, "exporter", api.HealthPassing, api.HealthPassing)

	options := &api.QueryOptions{AllowStale: true, Filter: `"metrics" in Service.Tags and not Service.Meta.zone == "a"`}
	entries, _, err := client.Health().ServiceMultipleTags("exporter", nil, false, options)
	check(t, err)
	equal(t, len(entries), 1)
	equal(t, entries[0].Service.ID, "b")

	// Consul 1.7.3 ignores a filter for the list of services.
	for zone, isListed := range map[string]bool{"a": true, "c": *isConsul} {
		options.Filter = `ServiceTags contains "metrics" and ServiceMeta.zone == "` + zone + `"`
		services, _, err := client.Catalog().Services(options)
		check(t, err)
		equal(t, services["exporter"] != nil, isListed)
	}
}
