"""The differences from Consul. The docstring of each test is the topic of its row in docs/reference/consul.md."""

import re
import signal
import socket
import time

import pytest
import requests

from snippets import DOCS, section
from waiting import DEADLINE_SECONDS, wait_for
from websites import Website

REGISTER = "/v1/agent/service/register"
ADD_CHECK = "/v1/agent/check/register"
A, NS, PTR, AAAA, SRV = 1, 2, 12, 28, 33


def test_the_page_lists_exactly_these_differences():
    table = section("Differences from Consul", DOCS / "reference" / "consul.md")
    topics = re.findall(r"^\| (.+?) \|", table, re.MULTILINE)[1:]
    assert topics == [test.__doc__ for name, test in globals().items() if name.startswith("test_") and test.__doc__]


def register(agent, **fields):
    """Returns the instance as the agent lists it."""
    agent.put(REGISTER, {"Name": "web", **fields}).raise_for_status()
    return wait_for("the instance", lambda: instances(agent))[0]


def instances(agent):
    return agent.get("/v1/health/service/web").json()


def checks(agent, field):
    return {check["CheckID"]: check[field] for check in agent.get("/v1/health/checks/web").json()}


def assert_refused(registry, response, status, word, consul=200):
    """Tenure's error must name the feature."""
    assert response.status_code == registry.pick(consul=consul, tenure=status), response.text
    assert registry.pick(consul="", tenure=word) in response.text


def test_writes_to_sets(registry, agent):
    """writes below `config/SET/`"""
    agent.put("/v1/kv/config/shop/workers", 4).raise_for_status()
    registry.configure("shop", "workers", "4")
    assert_refused(registry, agent.put("/v1/kv/config/shop/workers", 8), 405, "tenure config set")


def test_modify_index(registry, agent):
    """`ModifyIndex` of an item of a set"""

    def index_after_setting(item):
        registry.configure("shop", item, "1")
        wait_for(item, lambda: agent.get(f"/v1/kv/config/shop/{item}").ok)
        return agent.get("/v1/kv/config/shop/first").json()[0]["ModifyIndex"]

    has_changed = index_after_setting("first") != index_after_setting("second")
    assert has_changed == registry.pick(consul=False, tenure=True)


def test_empty_items(registry, agent):
    """an empty item of a set"""
    registry.configure("shop", "password", "")
    assert agent.get("/v1/kv/config/shop/password").json()[0]["Value"] == registry.pick(consul=None, tenure="")


def test_list_index(registry, agent):
    """the index of a list"""

    def index(query=""):
        return agent.get(f"/v1/kv/app/?recurse{query}").headers["X-Consul-Index"]

    agent.put("/v1/kv/app/a", 1).raise_for_status()
    before = index()
    agent.put("/v1/kv/other", 1).raise_for_status()
    assert index(f"&index={before}&wait=10ms") == before
    assert (int(index()) > int(before)) == registry.pick(consul=False, tenure=True)


def test_double_slash(registry, agent):
    """`//` in a key"""
    agent.put("/v1/kv/a/b", 1).raise_for_status()
    assert agent.get("/v1/kv/a//b").status_code == registry.pick(consul=200, tenure=404)


def test_long_keys(registry, agent):
    """keys above 2,048 bytes"""
    assert_refused(registry, agent.put("/v1/kv/" + "k" * 2049, 1), 400, "2048 bytes")


@pytest.mark.parametrize("name", ["flags", "cas"])
def test_wrong_numbers(registry, agent, name):
    """`flags` or `cas` that is no number"""
    assert_refused(registry, agent.put(f"/v1/kv/a?{name}=x", 1), 400, name, consul=500)


def test_false_switches(registry, agent):
    """`recurse=false`, `keys=false` and `raw=false`"""
    agent.put("/v1/kv/folder/key", 1).raise_for_status()
    for name in ("recurse", "keys"):
        assert agent.get(f"/v1/kv/folder?{name}=false").status_code == registry.pick(consul=200, tenure=404)
    assert (agent.get("/v1/kv/folder/key?raw=false").text == "1") == registry.pick(consul=True, tenure=False)


def test_catalog_in_transactions(registry, agent):
    """nodes, services and checks in a transaction"""
    operation = {"Node": {"Verb": "set", "Node": {"Node": "a", "Address": "127.0.0.1"}}}
    assert_refused(registry, agent.put("/v1/txn", [operation]), 400, "Node")


def test_list_of_bytes(registry, agent):
    """a `Value` in a transaction that is a list of bytes"""
    assert_refused(registry, agent.put("/v1/txn", [{"KV": {"Verb": "set", "Key": "k", "Value": [1, 2]}}]), 400, "Value")


def test_create_index(registry, agent):
    """`CreateIndex` after `delete` and `set` in one transaction"""
    agent.put("/v1/kv/k", 1).raise_for_status()
    agent.put("/v1/txn", [{"KV": {"Verb": verb, "Key": "k"}} for verb in ("delete", "set")]).raise_for_status()
    (entry,) = agent.get("/v1/kv/k").json()
    assert (entry["CreateIndex"] == entry["ModifyIndex"]) == registry.pick(consul=True, tenure=False)


def test_unknown_session_fields(registry, agent):
    """an unknown field of a session"""
    wait_for("the node", lambda: agent.put("/v1/session/create").ok)
    assert_refused(registry, agent.put("/v1/session/create", {"LockDealy": "1s"}), 400, "LockDelay")


def test_odd_sessions(registry, agent):
    """a session with the body `null`, or a negative `LockDelay`"""
    wait_for("a session", lambda: agent.put("/v1/session/create", {}).ok)
    assert_refused(registry, agent.put("/v1/session/create", {"LockDelay": -1}), 400, "LockDelay")
    null = requests.put(f"http://127.0.0.1:{agent.port}/v1/session/create", data="null", timeout=DEADLINE_SECONDS)
    assert_refused(registry, null, 400, "JSON object")


def test_wan_members(registry, agent):
    """`agent/members?wan`"""
    assert_refused(registry, agent.get("/v1/agent/members?wan=1"), 400, "wan")


def test_acls(registry, agent):
    """ACLs"""
    assert_refused(registry, agent.get("/v1/acl/tokens"), 501, "ACLs", consul=401)


def test_connect(registry, agent):
    """Connect"""
    assert_refused(registry, agent.get("/v1/connect/intentions"), 501, "Connect")


@pytest.mark.parametrize("path", ["event/list", "query", "snapshot", "coordinate/nodes", "operator/raft/configuration"])
def test_other_routes(registry, agent, path):
    """events, prepared queries, snapshots, coordinates and the operator's routes"""
    assert_refused(registry, agent.get(f"/v1/{path}"), 501, "not supported")


def test_agent_routes(registry, agent):
    """`agent/reload`, `metrics`, `host`, `join`, `leave` and `force-leave`"""
    assert_refused(registry, agent.put("/v1/agent/reload"), 501, "SIGHUP")
    assert_refused(registry, agent.get("/v1/agent/metrics"), 501, "/metrics")
    assert_refused(registry, agent.get("/v1/agent/host"), 501, "host")
    assert_refused(registry, agent.put("/v1/agent/force-leave/nothing"), 501, "leaving", consul=500)


def test_catalog_writes(registry, agent):
    """writes to the catalog"""
    assert_refused(registry, agent.put("/v1/catalog/register", {"Node": "a", "Address": "127.0.0.1"}), 501, "catalog")


def test_tag_override(registry, agent):
    """`EnableTagOverride`"""
    assert register(agent, EnableTagOverride=True)["Service"]["EnableTagOverride"] == registry.pick(consul=True, tenure=False)


@pytest.mark.parametrize("name, value", [("filter", "Service.Port==1"), ("node-meta", "rack:1")])
def test_filters(registry, agent, name, value):
    """`filter` and `node-meta`"""
    assert_refused(registry, agent.get(f"/v1/health/service/web?{name}={value}"), 400, name)


def test_datacenters(registry, agent):
    """an unknown datacenter"""
    assert_refused(registry, agent.get("/v1/health/service/web?dc=dc2"), 400, "dc1", consul=500)


def test_own_service(registry, agent):
    """the service `consul`"""
    assert agent.get("/v1/catalog/services").json() == registry.pick(consul={"consul": []}, tenure={})


def test_node_address(registry, agent):
    """the addresses of the node in `health/service` and `catalog/service`"""
    for node in [register(agent, Address="10.0.0.1")["Node"], *agent.get("/v1/catalog/service/web").json()]:
        assert node["Address"] == node["TaggedAddresses"]["lan"] == registry.pick(consul="127.0.0.1", tenure="10.0.0.1")
    assert agent.get("/v1/catalog/nodes").json()[0]["Address"] == "127.0.0.1"


def test_absent_fields(registry, agent):
    """IDs of nodes, and indexes of nodes, instances and checks"""
    entry = register(agent)
    parts = [entry["Node"], entry["Service"], *entry["Checks"]]
    found = {bool(entry["Node"]["ID"])} | {name in part for part in parts for name in ["CreateIndex", "ModifyIndex"]}
    assert found == {registry.pick(consul=True, tenure=False)}


def test_default_address(registry, agent):
    """an instance without an address"""
    assert register(agent)["Service"]["Address"] == registry.pick(consul="", tenure="127.0.0.1")


def test_other_addresses(registry, agent):
    """an `Address` that is a path, a URL, or has a port"""
    for address in ["/run/web.sock", "http://web/", "web:80"]:
        assert_refused(registry, agent.put(REGISTER, {"Name": "web", "Address": address}), 400, "Address")


def test_slash_in_name(registry, agent):
    """a service name with a slash"""
    assert_refused(registry, agent.put(REGISTER, {"Name": "a/b"}), 400, "slash")


def test_declared_services(processes, registry):
    """a registration with the ID of a file's service"""
    file = processes.directory / "web.hcl"
    file.write_text('service { name = "web", port = 80 }')
    assert_refused(registry, registry.add_agent(services=file).put(REGISTER, {"Name": "web"}), 409, "declared in a file")


@pytest.mark.parametrize("text, why", [('{"services": [{"name": "a"}, {"name": "a"}]}', "also declared"), ("", "is empty")])
def test_refused_files(processes, registry, text, why):
    """a service ID twice in files, or a JSON file without content"""
    file = processes.directory / "web.json"
    file.write_text('{"service": {"name": "web"}}')
    agent = registry.add_agent(services=file)
    process = registry.process_of[agent]
    file.write_text(text)
    process.child.send_signal(signal.SIGHUP)

    def has_web():
        return "web" in agent.get("/v1/agent/services").json()

    process.wait_for("the reload", registry.pick(consul=lambda: not has_web(), tenure=lambda: why in process.stderr.read_text()))
    assert has_web() == registry.pick(consul=False, tenure=True)


def test_many_checks(registry, agent):
    """more than 16 checks of an instance or of the node"""
    assert_refused(registry, agent.put(REGISTER, {"Name": "web", "Checks": [{"TTL": "10m"}] * 17}), 400, "16 checks")
    for number in range(16):
        agent.put(ADD_CHECK, {"Name": f"disk-{number}", "TTL": "10m"}).raise_for_status()
    assert_refused(registry, agent.put(ADD_CHECK, {"Name": "disk", "TTL": "10m"}), 400, "16 checks")


def test_unknown_ids(registry, agent):
    """an unknown ID"""
    assert_refused(registry, agent.put("/v1/agent/check/pass/nothing"), 404, "nothing", consul=500)
    response = agent.put(ADD_CHECK, {"Name": "disk", "ServiceID": "web", "TTL": "10m"})
    assert_refused(registry, response, 404, "does not exist", consul=500)
    assert_refused(registry, agent.put("/v1/agent/service/deregister/nothing"), 404, "nothing")
    assert agent.put("/v1/agent/check/deregister/nothing").status_code == 200


def test_check_of_other_instance(registry, agent):
    """a check with the ID of another instance's check"""
    register(agent, Check={"CheckID": "disk", "TTL": "10m"})
    agent.put(REGISTER, {"Name": "db"}).raise_for_status()
    assert_refused(registry, agent.put(ADD_CHECK, {"Name": "disk", "ServiceID": "db", "TTL": "10m"}), 409, "web")


def test_check_added_again(registry, agent):
    """a passing check that `check/register` adds again as `critical`"""
    for status in ["passing", "critical"]:
        agent.put(ADD_CHECK, {"Name": "disk", "TTL": "10m", "Status": status}).raise_for_status()
    assert agent.get("/v1/agent/checks").json()["disk"]["Status"] == registry.pick(consul="passing", tenure="critical")
    for status in ["passing", "critical"]:
        register(agent, Check={"TTL": "10m", "Status": status})
    assert agent.get("/v1/agent/checks").json()["service:web"]["Status"] == "passing"


def test_alias_checks(registry, agent):
    """alias checks"""
    assert_refused(registry, agent.put(REGISTER, {"Name": "web", "Check": {"AliasService": "db"}}), 400, "AliasService")


def test_first_status(registry, agent):
    """a check that starts as `warning`"""
    register(agent, Check={"TTL": "10m", "Status": "warning"})
    assert checks(agent, "Status") == {"service:web": registry.pick(consul="warning", tenure="critical")}


def test_check_output(processes, registry, agent):
    """the output of an HTTP check"""
    site = Website(processes).register(agent)
    wait_for("the check to pass", lambda: list(checks(agent, "Status").values()) == ["passing"])
    (output,) = checks(agent, "Output").values()
    assert (site.health.read_text() in output) == registry.pick(consul=True, tenure=False)


def test_redirect(processes, registry, agent):
    """a redirect in an HTTP check"""
    site = Website(processes)
    (site.health.parent / "folder").mkdir()
    register(agent, Check={"HTTP": f"http://127.0.0.1:{site.port}/folder", "Interval": "1s"})
    status, code = registry.pick(consul=("passing", "200"), tenure=("critical", "301"))
    wait_for("the result", lambda: f" {code} " in checks(agent, "Output")["service:web"])
    assert checks(agent, "Status") == {"service:web": status}


def test_output_max_size(registry, agent):
    """`OutputMaxSize`"""
    register(agent, Check={"TTL": "10m", "OutputMaxSize": 100})
    agent.put("/v1/agent/check/update/service:web", {"Status": "passing", "Output": "x" * 1000}).raise_for_status()
    output = agent.get("/v1/agent/checks").json()["service:web"]["Output"]
    assert output.count("x") == registry.pick(consul=100, tenure=1000)


def test_output_without_a_change(processes, registry, agent):
    """a new output of an HTTP, TCP or gRPC check"""
    site = Website(processes)
    register(agent, Check={"HTTP": f"http://127.0.0.1:{site.port}/health", "Interval": "1s", "Status": "passing"})
    wait_for("the second request", lambda: site.process.stderr.read_text().count("GET /health") >= 2)
    assert bool(agent.get("/v1/agent/checks").json()["service:web"]["Output"]) == registry.pick(consul=True, tenure=False)


def test_early_deregistration(registry, agent):
    """`DeregisterCriticalServiceAfter`"""
    register(agent, Check={"TTL": "10m", "Status": "passing", "DeregisterCriticalServiceAfter": "1s"})
    failed = time.monotonic()
    agent.put("/v1/agent/check/fail/service:web").raise_for_status()
    wait_for("the deregistration", lambda: not instances(agent))
    assert (time.monotonic() - failed >= 60) == registry.pick(consul=True, tenure=False)


def test_other_agents(registry, agent):
    """deregistration through another agent"""
    other = registry.add_agent()
    register(agent)
    wait_for("the other agent to list it", lambda: instances(other))
    other.put("/v1/agent/service/deregister/web")
    assert len(other.get("/v1/health/service/web?consistent").json()) == registry.pick(consul=1, tenure=0)


def test_other_websites(registry, agent):
    """requests from other websites"""
    headers = {"Origin": "https://other.example"}
    response = requests.get(f"{agent.url}/v1/catalog/services", headers=headers, timeout=DEADLINE_SECONDS)
    assert_refused(registry, response, 403, "another website")


def ask(agent, name, kind):
    """Returns the response to a DNS query over UDP, without EDNS."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    query = bytes.fromhex("0001 0000 0001 0000 0000 0000") + labels + bytes([0, 0, kind, 0, 1])
    with socket.socket(type=socket.SOCK_DGRAM) as connection:
        connection.settimeout(DEADLINE_SECONDS)
        connection.sendto(query, ("127.0.0.1", agent.dns_port))
        return connection.recv(512)


def test_reverse_lookups(registry, agent):
    """reverse DNS lookups"""
    response = ask(agent, "1.0.0.127.in-addr.arpa", PTR)
    code, answer_count = response[3] & 15, response[7]
    assert (code, answer_count) == registry.pick(consul=(0, 1), tenure=(5, 0))


def test_long_dns_answers(registry, agent):
    """a DNS answer over UDP for many instances"""
    for number in range(40):
        register(agent, ID=f"web-{number}", Address=f"10.0.0.{number + 1}")
    wait_for("all instances", lambda: len(agent.get("/v1/health/service/web?passing").json()) == 40)
    response = ask(agent, "web.service.consul", A)
    is_truncated, answer_count = bool(response[2] & 2), response[7]
    assert (is_truncated, answer_count) == registry.pick(consul=(False, 3), tenure=(True, 29))


def test_tagged_addresses(registry, agent):
    """`lan_ipv4` and `lan_ipv6` in DNS"""
    register(agent, Address="10.0.0.1", TaggedAddresses={"lan_ipv4": {"Address": "10.0.0.2"}, "lan_ipv6": {"Address": "fd00::1"}})
    assert socket.inet_aton(registry.pick(consul="10.0.0.2", tenure="10.0.0.1")) in ask(agent, "web.service.consul", A)
    assert socket.inet_pton(socket.AF_INET6, "fd00::1") in ask(agent, "web.service.consul", AAAA)
    assert registry.pick(consul=b"fd000000", tenure=b"0a000001") in ask(agent, "web.service.consul", SRV)


def test_srv_targets(registry, agent):
    """the target of an SRV record"""
    register(agent)
    assert registry.pick(consul=b"\x06node-1\x04node\x03dc1", tenure=b"\x087f000001\x04addr") in ask(agent, "web.service.consul", SRV)


def test_name_server(registry, agent):
    """the NS record"""
    response = ask(agent, "consul", NS)
    assert (b"\x02ns" in response, b"\x04node" in response) == registry.pick(consul=(False, True), tenure=(True, False))
