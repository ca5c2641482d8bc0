// Writes to the catalog, with the requests of Terraform's consul_node and consul_service, and of consul-esm.
package consul

import (
	"bytes"
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

// withoutEmptyFields lets Consul 1.7.3 read the requests of a newer client. It refuses unknown fields even if they are empty.
type withoutEmptyFields struct{}

var emptyField = regexp.MustCompile(`,"\w+":(0|""|false|null)`)

func (withoutEmptyFields) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.Body != nil {
		body, err := io.ReadAll(request.Body)
		if err != nil {
			return nil, err
		}
		body = emptyField.ReplaceAll(body, nil)
		request = request.Clone(request.Context())
		request.Body, request.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}
	return http.DefaultTransport.RoundTrip(request)
}

func catalogClient(t *testing.T) *api.Client {
	if !*isConsul {
		return connect(t)
	}
	client, err := api.NewClient(&api.Config{Address: *address, HttpClient: &http.Client{Transport: withoutEmptyFields{}}})
	check(t, err)
	return client
}

func register(t *testing.T, client *api.Client, registration api.CatalogRegistration) {
	t.Helper()
	registration.Datacenter = "dc1"
	_, err := client.Catalog().Register(&registration, &api.WriteOptions{Datacenter: "dc1"})
	check(t, err)
}

func catalogNode(t *testing.T, client *api.Client, name string) *api.CatalogNode {
	t.Helper()
	node, _, err := client.Catalog().Node(name, nil)
	check(t, err)
	return node
}

// applyResources creates a node, and then a service with a critical check. All three get this name.
func applyResources(t *testing.T, client *api.Client, name string) {
	register(t, client, api.CatalogRegistration{Node: name, Address: "db.test", NodeMeta: map[string]string{"external-node": name}})
	register(t, client, api.CatalogRegistration{
		Node: name, Address: "other.test", SkipNodeUpdate: true,
		Service: &api.AgentService{
			Service: name, Address: "other.test", Port: 5432, Tags: []string{"b", "a"}, EnableTagOverride: true,
			Meta: map[string]string{"external-source": "terraform"},
		},
		Checks: api.HealthChecks{{Node: name, ServiceID: name, CheckID: name, Name: "Ping", Notes: "notes", Definition: api.HealthCheckDefinition{
			HTTP: "https://other.test/", Method: "GET", Header: map[string][]string{"x-a": {"1", "2"}},
			Interval:                       api.ReadableDuration(90 * time.Second),
			Timeout:                        api.ReadableDuration(100 * time.Millisecond),
			DeregisterCriticalServiceAfter: api.ReadableDuration(30 * time.Second),
		}}},
	})
}

func TestCatalogShowsTerraformNoDrift(t *testing.T) {
	client := catalogClient(t)
	applyResources(t, client, "rds")
	node := catalogNode(t, client, "rds").Node
	equal(t, []any{node.Address, node.Meta}, []any{"db.test", map[string]string{"external-node": "rds"}})

	services, _, err := client.Catalog().Service("rds", "", nil)
	check(t, err)
	got := services[0]
	equal(t,
		[]any{got.Datacenter, got.ServiceID, got.ServiceAddress, got.ServiceTags, got.ServiceMeta, got.ServiceEnableTagOverride},
		[]any{"dc1", "rds", "other.test", []string{"b", "a"}, map[string]string{"external-source": "terraform"}, true})

	checks, _, err := client.Health().Checks("rds", nil)
	check(t, err)
	one, how := checks[0], checks[0].Definition
	equal(t, []any{len(checks), one.CheckID, one.Name, one.Notes, one.Status}, []any{1, "rds", "Ping", "notes", api.HealthCritical})
	equal(t,
		[]any{how.HTTP, how.Method, how.Header["x-a"], how.Interval.String(), how.Timeout.String(), how.DeregisterCriticalServiceAfter.String()},
		[]any{"https://other.test/", "GET", []string{"1", "2"}, "1m30s", "100ms", "30s"})

	for _, service := range []string{"rds", ""} {
		_, err = client.Catalog().Deregister(&api.CatalogDeregistration{Datacenter: "dc1", Node: "rds", Address: "db.test", ServiceID: service}, nil)
		check(t, err)
		await(t, client, "rds")
		equal(t, catalogNode(t, client, "rds") == nil, service == "")
	}
}

func TestCatalogTakesTheReportsOfAMonitor(t *testing.T) {
	client := catalogClient(t)
	applyResources(t, client, "partner")
	run := func(succeeds bool, ops ...*api.TxnOp) api.TxnResults {
		t.Helper()
		ok, response, _, err := client.Txn().Txn(ops, nil)
		check(t, err)
		equal(t, ok, succeeds)
		return response.Results
	}
	checks, _, err := client.Health().State(api.HealthAny, &api.QueryOptions{NodeMeta: map[string]string{"external-node": "partner"}})
	check(t, err)
	checks[0].Status = api.HealthPassing
	run(true, &api.TxnOp{Check: &api.CheckTxnOp{Verb: api.CheckCAS, Check: *checks[0]}})
	await(t, client, "partner", api.HealthPassing)

	// A key records since when the node has not answered pings.
	const key = "esm/probes/partner"
	since := func(verb api.KVOp, index uint64) *api.TxnOp {
		return &api.TxnOp{KV: &api.KVTxnOp{Verb: verb, Key: key, Index: index}}
	}
	ping := func(status string) *api.TxnOp {
		return &api.TxnOp{Check: &api.CheckTxnOp{Verb: api.CheckSet, Check: api.HealthCheck{Node: "partner", CheckID: "externalNodeHealth", Status: status}}}
	}
	remove := func(verb api.NodeOp, index uint64) *api.TxnOp {
		return &api.TxnOp{Node: &api.NodeTxnOp{Verb: verb, Node: api.Node{Node: "partner", ModifyIndex: index}}}
	}
	results := run(true, since(api.KVSet, 0), ping(api.HealthCritical))
	index := results[0].KV.ModifyIndex
	equal(t, results[1].Check.ModifyIndex, index)
	run(false, since(api.KVDeleteCAS, 1), ping(api.HealthPassing))
	await(t, client, "partner", api.HealthCritical)
	run(true, since(api.KVDeleteCAS, index), ping(api.HealthPassing))
	await(t, client, "partner", api.HealthPassing)

	// The key is written even if the check stays the same.
	index = run(true, since(api.KVSet, 0), ping(api.HealthPassing))[0].KV.ModifyIndex
	run(false, since(api.KVDeleteCAS, index), remove(api.NodeDeleteCAS, 1))
	equal(t, get(t, client, key).ModifyIndex, index)
	equal(t, len(run(true, since(api.KVDeleteCAS, index), remove(api.NodeDeleteCAS, catalogNode(t, client, "partner").Node.ModifyIndex))), 0)
	await(t, client, "partner")
	equal(t, get(t, client, key), nil)
}
