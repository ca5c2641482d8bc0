"""The differences from Consul. The docstring of each test is the topic of its row in docs/reference/consul.md.

The tests without a docstring cover details in which Tenure must agree with Consul.
"""

import re
import signal
import socket
import time

import pytest
import requests

from ports import free_address, free_port
from processes import run
from snippets import DOCS, section
from waiting import DEADLINE_SECONDS, wait_for
from websites import Website, wait_for_port

REGISTER = "/v1/agent/service/register"
ADD_CHECK = "/v1/agent/check/register"
A, NS, PTR, AAAA, SRV = 1, 2, 12, 28, 33
NOERROR, SERVFAIL, NXDOMAIN, REFUSED = 0, 2, 3, 5
ALIVE, FAILED = 1, 4


def test_the_page_lists_exactly_these_differences():
    tests = [test for name, test in globals().items() if name.startswith("test_") and test.__doc__]
    table = section("Differences from Consul", DOCS / "reference" / "consul.md")
    assert re.findall(r"^\| (.+?) \|", table, re.MULTILINE)[1:] == list(dict.fromkeys(test.__doc__ for test in tests))


def register(agent, **fields):
    """Returns the instance as the agent lists it."""
    agent.put(REGISTER, {"Name": "web", **fields}).raise_for_status()
    return wait_for("the instance", lambda: instances(agent))[0]


def instances(agent):
    return agent.get("/v1/health/service/web").json()


def checks(agent, field):
    return {check["CheckID"]: check[field] for check in agent.get("/v1/health/checks/web").json()}


def ask(agent, name, kind):
    """Returns the response to a DNS query over UDP, without EDNS."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    query = bytes.fromhex("0001 0000 0001 0000 0000 0000") + labels + bytes([0, 0, kind, 0, 1])
    with socket.socket(type=socket.SOCK_DGRAM) as connection:
        connection.settimeout(DEADLINE_SECONDS)
        connection.sendto(query, ("127.0.0.1", agent.dns_port))
        return connection.recv(512)


def assert_refused(registry, response, status, word, consul=200):
    """Tenure's error must name the feature."""
    assert response.status_code == registry.pick(consul=consul, tenure=status), response.text
    assert registry.pick(consul="", tenure=word) in response.text


def reload_with(processes, registry, text):
    """Starts an agent whose file declares `web`, and replaces the file's content."""
    file = processes.directory / "web.json"
    file.write_text('{"service": {"name": "web"}}')
    agent = registry.add_agent(services=file)
    process = registry.process_of[agent]
    file.write_text(text)
    process.child.send_signal(signal.SIGHUP)
    return agent, process


def test_acls(registry, agent):
    """ACLs"""
    assert_refused(registry, agent.get("/v1/acl/tokens"), 501, "ACLs", consul=401)


def test_connect(registry, agent):
    """Connect, events, prepared queries, snapshots, coordinates and the operator's routes"""
    assert_refused(registry, agent.get("/v1/connect/intentions"), 501, "Connect")


@pytest.mark.parametrize("path", ["event/list", "query", "snapshot", "coordinate/nodes", "operator/raft/configuration"])
def test_other_routes(registry, agent, path):
    """Connect, events, prepared queries, snapshots, coordinates and the operator's routes"""
    assert_refused(registry, agent.get(f"/v1/{path}"), 501, "not supported")


def test_agent_routes(registry, agent):
    """`agent/metrics`, `host` and `join`"""
    assert_refused(registry, agent.get("/v1/agent/metrics"), 501, "/metrics")
    assert_refused(registry, agent.get("/v1/agent/host"), 501, "host")
    assert_refused(registry, agent.put(f"/v1/agent/join/{free_address()}"), 501, "--endpoints", consul=500)


def test_wan_members(registry, agent):
    """`agent/members?wan`"""
    assert_refused(registry, agent.get("/v1/agent/members?wan=1"), 400, "wan")


def test_other_websites(registry, agent):
    """requests from other websites"""
    headers = {"Origin": "https://other.example"}
    response = requests.get(f"{agent.url}/v1/catalog/services", headers=headers, timeout=DEADLINE_SECONDS)
    assert_refused(registry, response, 403, "another website")


@pytest.mark.parametrize("name", ["flags", "cas"])
def test_wrong_numbers(registry, agent, name):
    """an invalid `flags`, `cas`, `dc`, `filter` or write to the catalog"""
    assert_refused(registry, agent.put(f"/v1/kv/a?{name}=x", 1), 400, name, consul=500)


def test_datacenters(registry, agent):
    """an invalid `flags`, `cas`, `dc`, `filter` or write to the catalog"""
    assert_refused(registry, agent.get("/v1/health/service/web?dc=dc2"), 400, "dc1", consul=500)


def test_invalid_catalog_requests(registry, agent):
    """an invalid `flags`, `cas`, `dc`, `filter` or write to the catalog"""
    assert_refused(registry, agent.put("/v1/catalog/register", {"Address": "127.0.0.1"}), 400, "Node", consul=500)
    assert_refused(registry, agent.get("/v1/health/service/web?filter=Nothing==1"), 400, "Nothing", consul=500)


def test_long_keys(registry, agent):
    """a key above 16 KiB, a filter above 8 KiB or 32 levels, or more than 256 checks of an instance"""
    assert_refused(registry, agent.put("/v1/kv/" + "k" * 16385, 1), 400, "16384 bytes")


def test_filters(registry, agent):
    """a key above 16 KiB, a filter above 8 KiB or 32 levels, or more than 256 checks of an instance"""
    for text in ["Node==" + "a" * 8192, "not " * 33 + "Node==a"]:
        assert_refused(registry, agent.get(f"/v1/catalog/nodes?filter={text}"), 400, "filter")


def test_many_checks(registry, agent):
    """a key above 16 KiB, a filter above 8 KiB or 32 levels, or more than 256 checks of an instance"""
    assert_refused(registry, agent.put(REGISTER, {"Name": "web", "Checks": [{"TTL": "10m"}] * 257}), 400, "256 checks")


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
    """a session with an unknown field, the body `null`, or a negative `LockDelay`"""
    wait_for("the node", lambda: agent.put("/v1/session/create").ok)
    assert_refused(registry, agent.put("/v1/session/create", {"LockDealy": "1s"}), 400, "LockDelay")


def test_odd_sessions(registry, agent):
    """a session with an unknown field, the body `null`, or a negative `LockDelay`"""
    wait_for("a session", lambda: agent.put("/v1/session/create", {}).ok)
    assert_refused(registry, agent.put("/v1/session/create", {"LockDelay": -1}), 400, "LockDelay")
    null = requests.put(f"http://127.0.0.1:{agent.port}/v1/session/create", data="null", timeout=DEADLINE_SECONDS)
    assert_refused(registry, null, 400, "JSON object")


def test_catalog_writes(registry, agent):
    """a write to the catalog for the node of a running agent"""
    register(agent)
    write = {"Node": agent.node, "SkipNodeUpdate": True, "Service": {"Service": "db"}}
    assert_refused(registry, agent.put("/v1/catalog/register", write), 409, agent.node)


def test_instance_index(registry, agent):
    """`ModifyIndex` of an instance"""
    before = register(agent, Check={"TTL": "10m"})["Service"]["ModifyIndex"]
    agent.put("/v1/agent/check/pass/service:web").raise_for_status()
    (after,) = wait_for("the report", lambda: agent.get("/v1/health/service/web?passing").json())
    assert (after["Service"]["ModifyIndex"] > before) == registry.pick(consul=False, tenure=True)


def test_slash_in_name(registry, agent):
    """a service name with a slash, or above 120 bytes"""
    assert_refused(registry, agent.put(REGISTER, {"Name": "a/b"}), 400, "slash")
    assert_refused(registry, agent.put(REGISTER, {"Name": "a" * 121}), 400, "120")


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


def test_alias_checks(registry, agent):
    """alias checks"""
    assert_refused(registry, agent.put(REGISTER, {"Name": "web", "Check": {"AliasService": "db"}}), 400, "AliasService")


def test_check_output(processes, registry, agent):
    """the output of an HTTP check"""
    site = Website(processes).register(agent)
    wait_for("the check to pass", lambda: list(checks(agent, "Status").values()) == ["passing"])
    (output,) = checks(agent, "Output").values()
    assert (site.health.read_text() in output) == registry.pick(consul=True, tenure=False)


def test_output_without_a_change(processes, registry, agent):
    """a new output of an HTTP, TCP or gRPC check"""
    site = Website(processes)
    register(agent, Check={"HTTP": f"http://127.0.0.1:{site.port}/health", "Interval": "1s", "Status": "passing"})
    wait_for("the second request", lambda: site.process.stderr.read_text().count("GET /health") >= 2)
    assert bool(agent.get("/v1/agent/checks").json()["service:web"]["Output"]) == registry.pick(consul=True, tenure=False)


def test_name_server(registry, agent):
    """the NS record"""
    assert registry.pick(consul=b"\x06node-1", tenure=b"\x06node-2") in ask(registry.add_agent(), "consul", NS)


def test_dns_errors(registry, agent):
    """DNS queries for `service.consul`, and for other domains"""
    codes = [ask(agent, name, A)[3] & 15 for name in ["service.consul", "other.example"]]
    assert codes == registry.pick(consul=[NXDOMAIN, SERVFAIL], tenure=[NOERROR, REFUSED])


def test_instances_of_other_agents(registry, agent):
    """a deregistration of `ID@NODE`"""
    other = registry.add_agent()
    register(agent)
    wait_for("the other agent to list it", lambda: instances(other))
    for name, count in [("web", 1), (f"web@{agent.node}", registry.pick(consul=1, tenure=0))]:
        other.put(f"/v1/agent/service/deregister/{name}")
        assert len(other.get("/v1/health/service/web?consistent").json()) == count


def test_duplicate_ids(processes, registry):
    """a service ID twice in files"""
    agent, process = reload_with(processes, registry, '{"services": [{"name": "a"}, {"name": "a"}]}')
    if registry.pick(consul=False, tenure=True):
        process.wait_for("the error", lambda: "also declared" in process.stderr.read_text())
    process.wait_for("the reload", lambda: list(agent.get("/v1/agent/services").json()) == [registry.pick(consul="a", tenure="web")])


def test_early_deregistration(registry, agent):
    """`DeregisterCriticalServiceAfter`"""
    register(agent, Check={"TTL": "10m", "Status": "passing", "DeregisterCriticalServiceAfter": "1s"})
    failed = time.monotonic()
    agent.put("/v1/agent/check/fail/service:web").raise_for_status()
    wait_for("the deregistration", lambda: not instances(agent))
    assert (time.monotonic() - failed >= 60) == registry.pick(consul=True, tenure=False)


def test_long_dns_answers(registry, agent):
    """a DNS answer over UDP for many instances"""
    for number in range(40):
        register(agent, ID=f"web-{number}", Address=f"10.0.0.{number + 1}")
    wait_for("all instances", lambda: len(agent.get("/v1/health/service/web?passing").json()) == 40)
    response = ask(agent, "web.service.consul", A)
    is_truncated, answer_count = bool(response[2] & 2), response[7]
    assert (is_truncated, answer_count) == registry.pick(consul=(False, 3), tenure=(False, 29))


def test_version(agent):
    assert agent.get("/v1/agent/self").json()["Config"]["Version"] not in run("tenure", "--version").split()


def test_dead_agents(registry, agent):
    other = registry.add_agent(ttl="3s")

    def statuses():
        return [member["Status"] for member in agent.get("/v1/agent/members").json() if member["Name"] == other.node]

    wait_for("the member", lambda: statuses() == [ALIVE])
    registry.process_of[other].kill()
    wait_for("its failure", lambda: statuses() == [FAILED])


def test_own_service(agent):
    assert agent.get("/v1/catalog/services").json() == {"consul": []}


def test_node_address(agent):
    for node in [register(agent, Address="10.0.0.1")["Node"], *agent.get("/v1/catalog/service/web").json()]:
        assert node["Address"] == node["TaggedAddresses"]["lan"] == "127.0.0.1"
    assert agent.get("/v1/catalog/nodes").json()[0]["Address"] == "127.0.0.1"


def test_absent_fields(agent):
    entry = register(agent)
    parts = [entry["Node"], entry["Service"], *entry["Checks"]]
    found = {bool(entry["Node"]["ID"])} | {name in part for part in parts for name in ["CreateIndex", "ModifyIndex"]}
    assert found == {True}


def test_default_address(agent):
    assert register(agent)["Service"]["Address"] == ""


def test_other_addresses(agent):
    for address in ["/run/web.sock", "http://web/", "web:80"]:
        agent.put(REGISTER, {"Name": "web", "Address": address}).raise_for_status()


def test_tag_override(agent):
    assert register(agent, EnableTagOverride=True)["Service"]["EnableTagOverride"]


def test_declared_services(processes, registry):
    file = processes.directory / "web.hcl"
    file.write_text('service { name = "web", port = 80 }')
    registry.add_agent(services=file).put(REGISTER, {"Name": "web"}).raise_for_status()


def test_warnings(processes, registry):
    file = processes.directory / "web.hcl"
    file.write_text('service { name = "web", check { args = ["sh", "-c", "echo nearly full; exit 1"], interval = "1s" } }')
    agent = registry.add_agent(services=file)
    wait_for("the result", lambda: "nearly full" in checks(agent, "Output").get("service:web", ""))
    assert checks(agent, "Status") == {"service:web": "warning"}


def test_first_status(agent):
    register(agent, Check={"TTL": "10m", "Status": "warning"})
    assert checks(agent, "Status") == {"service:web": "warning"}


def test_check_added_again(agent):
    for status in ["passing", "critical"]:
        agent.put(ADD_CHECK, {"Name": "disk", "TTL": "10m", "Status": status}).raise_for_status()
    assert agent.get("/v1/agent/checks").json()["disk"]["Status"] == "passing"
    for status in ["passing", "critical"]:
        register(agent, Check={"TTL": "10m", "Status": status})
    assert agent.get("/v1/agent/checks").json()["service:web"]["Status"] == "passing"


@pytest.mark.parametrize("bits", [128, 256])
@pytest.mark.parametrize(("kind", "key"), [("RSA", "rsa:2048"), ("ECDSA", "ec -pkeyopt ec_paramgen_curve:P-256")])
def test_a_server_with_only_cbc_ciphers(processes, agent, kind, key, bits):
    pem = processes.directory / "server.pem"
    run("openssl", "req", "-x509", "-newkey", *key.split(), "-nodes", "-subj", "/CN=old", "-keyout", pem, "-out", pem)
    port = free_port()
    options = f"-quiet -www -accept 127.0.0.1:{port} -tls1_2 -cipher ECDHE-{kind}-AES{bits}-SHA".split()
    wait_for_port(processes.start("openssl", "openssl", "s_server", "-cert", pem, *options), port)
    register(agent, Check={"HTTP": f"https://127.0.0.1:{port}/", "Interval": "1s", "TLSSkipVerify": True})
    wait_for("the check to pass", lambda: checks(agent, "Status") == {"service:web": "passing"})


def test_redirect(processes, agent):
    site = Website(processes)
    (site.health.parent / "folder").mkdir()
    register(agent, Check={"HTTP": f"http://127.0.0.1:{site.port}/folder", "Interval": "1s"})
    wait_for("the result", lambda: " 200 " in checks(agent, "Output")["service:web"])
    assert checks(agent, "Status") == {"service:web": "passing"}


def test_output_max_size(agent):
    register(agent, Check={"TTL": "10m", "OutputMaxSize": 100})
    agent.put("/v1/agent/check/update/service:web", {"Status": "passing", "Output": "x" * 1000}).raise_for_status()
    output = agent.get("/v1/agent/checks").json()["service:web"]["Output"]
    # Tenure counts the three bytes of its ellipsis.
    assert output.count("x") in range(97, 101)


def test_reverse_lookups(agent):
    # The agent is ready before it has stored its node. A session needs that node.
    wait_for("the node", lambda: agent.put("/v1/session/create").ok)
    response = ask(agent, "1.0.0.127.in-addr.arpa", PTR)
    code, answer_count = response[3] & 15, response[7]
    assert (code, answer_count) == (NOERROR, 1)


def test_tagged_addresses(agent):
    register(agent, Address="10.0.0.1", TaggedAddresses={"lan_ipv4": {"Address": "10.0.0.2"}, "lan_ipv6": {"Address": "fd00::1"}})
    assert socket.inet_aton("10.0.0.2") in ask(agent, "web.service.consul", A)
    assert socket.inet_pton(socket.AF_INET6, "fd00::1") in ask(agent, "web.service.consul", AAAA)
    assert b"fd000000" in ask(agent, "web.service.consul", SRV)


def test_srv_targets(agent):
    register(agent)
    assert b"\x06node-1\x04node\x03dc1" in ask(agent, "web.service.consul", SRV)


def test_empty_files(processes, registry):
    agent, process = reload_with(processes, registry, "")
    process.wait_for("the reload", lambda: not agent.get("/v1/agent/services").json())
