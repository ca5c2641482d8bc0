"""py-consul registers, reports health, and blocks on changes."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import consul
import pytest

from snippets import snippet
from waiting import DEADLINE_SECONDS, wait_for
from websites import Website


@pytest.fixture
def client(agent):
    return consul.Consul(host="127.0.0.1", port=agent.port)


def ids(client, **selection):
    return sorted(one["Service"]["ID"] for one in client.health.service("web", **selection)[1])


def status(client):
    return [check["Status"] for check in client.health.checks("web")[1]]


def test_the_snippet_registers_and_sees_changes(processes, agent, client):
    program = processes.start("snippet", sys.executable, "-c", snippet("Python", {"8500": agent.port}))
    program.wait_for("the instance", lambda: program.lines()[-1:] == ["[9000]"])
    client.agent.check.ttl_fail("service:worker")
    program.wait_for("the failure", lambda: program.lines()[-1] == "[]")


def test_it_registers_and_deregisters(client):
    client.agent.service.register("web", "web-1", address="127.0.0.2", port=81, tags=["blue"], meta={"version": "7"})
    client.agent.service.register("web", "web-2", port=82)
    wait_for("both instances", lambda: ids(client, passing=True) == ["web-1", "web-2"])

    (found,) = client.health.service("web", tag="blue")[1]
    expected = {"ID": "web-1", "Service": "web", "Address": "127.0.0.2", "Port": 81, "Meta": {"version": "7"}}
    assert expected.items() <= found["Service"].items()
    assert (found["Node"]["Node"], found["Node"]["Datacenter"]) == ("node-1", "dc1")
    assert client.catalog.services()[1]["web"] == ["blue"]
    assert sorted(one["ServicePort"] for one in client.catalog.service("web")[1]) == [81, 82]
    assert sorted(client.agent.services()) == ["web-1", "web-2"]

    client.agent.service.deregister("web-1")
    wait_for("the deregistration", lambda: ids(client) == ["web-2"])


def test_it_registers_an_external_service(client):
    service = {"Service": "web", "ID": "hosted", "Port": 443}
    check = {"CheckID": "ping", "Name": "ping", "Status": "passing", "ServiceID": "hosted"}
    assert client.catalog.register("cloud", "127.0.0.9", service=service, check=check)
    wait_for("the instance", lambda: ids(client, passing=True) == ["hosted"])
    (found,) = client.catalog.service("web")[1]
    assert (found["Node"], found["Address"], found["ServicePort"]) == ("cloud", "127.0.0.9", 443)

    assert client.catalog.register("cloud", "127.0.0.9", check={**check, "Status": "critical"})
    wait_for("the failure", lambda: status(client) == ["critical"])
    assert client.catalog.deregister("cloud")
    wait_for("the deregistration", lambda: not ids(client) and client.catalog.node("cloud")[1] is None)


def test_it_selects_instances_by_their_nodes(registry, client):
    client.agent.service.register("web", "web-1")
    registry.add_agent(meta={"rack": "7"}).put("/v1/agent/service/register", {"Name": "web", "ID": "web-2"}).raise_for_status()
    wait_for("both instances", lambda: ids(client) == ["web-1", "web-2"])
    wait_for("the metadata", lambda: ids(client, node_meta={"rack": "7"}) == ["web-2"])
    assert ids(client, node_meta={"rack": "8"}) == []


def test_it_reports_health(client):
    client.agent.service.register("web", check=consul.Check.ttl("10m"))
    wait_for("the first status", lambda: status(client) == ["critical"])
    check = client.agent.check
    for report, expected in [(check.ttl_pass, "passing"), (check.ttl_warn, "warning"), (check.ttl_fail, "critical")]:
        assert report("service:web", notes=f"now {expected}")
        wait_for(expected, lambda: status(client) == [expected])
        assert client.health.checks("web")[1][0]["Output"] == f"now {expected}"
        assert ids(client, passing=True) == (["web"] if expected == "passing" else [])


def test_an_instance_without_reports_becomes_critical(client):
    client.agent.service.register("web", check=consul.Check.ttl("1s"))
    wait_for("a report to count", lambda: client.agent.check.ttl_pass("service:web") and status(client) == ["passing"])
    wait_for("the TTL to end", lambda: status(client) == ["critical"])


@pytest.mark.parametrize("kind", ["http", "tcp"])
def test_the_agent_checks_an_instance(processes, client, kind):
    site = Website(processes)
    checks = {
        "http": consul.Check.http(f"http://127.0.0.1:{site.port}/health", "1s"),
        "tcp": consul.Check.tcp("127.0.0.1", site.port, "1s"),
    }
    client.agent.service.register("web", port=site.port, check=checks[kind])
    wait_for("the check to pass", lambda: status(client) == ["passing"])
    site.process.kill()
    wait_for("the check to fail", lambda: status(client) == ["critical"])


def test_maintenance_hides_an_instance(client):
    client.agent.service.register("web")
    wait_for("the instance", lambda: ids(client, passing=True))
    client.agent.service.maintenance("web", "true", "new disk")
    wait_for("the maintenance", lambda: not ids(client, passing=True))
    (check,) = (check for check in client.health.checks("web")[1] if check["Status"] == "critical")
    assert (check["CheckID"], check["Notes"]) == ("_service_maintenance:web", "new disk")
    client.agent.service.maintenance("web", "false")
    wait_for("its end", lambda: ids(client, passing=True))


def test_checks_are_added_listed_and_removed_by_their_own_ids(client):
    def listed():
        fields = ["Name", "Notes", "Status", "Output", "Type", "ServiceID"]
        return {check["CheckID"]: [check[name] for name in fields] for check in client.health.checks("web")[1]}

    client.agent.service.register("web", "shop/1", check=consul.Check.ttl("10m"))
    assert client.agent.check.register("Disk", consul.Check.ttl("10m"), "disk", "clean it", "shop/1")
    client.agent.check.ttl_pass("service:shop/1")
    client.agent.check.ttl_warn("disk", notes="full")
    expected = {
        "service:shop/1": ["Service 'web' check", "", "passing", "", "ttl", "shop/1"],
        "disk": ["Disk", "clean it", "warning", "full", "ttl", "shop/1"],
    }
    wait_for("both checks", lambda: listed() == expected)
    client.agent.service.register("web", "shop/1", tags=["blue"])
    wait_for("the tag", lambda: ids(client, tag="blue"))
    assert listed() == expected and client.agent.checks().keys() == expected.keys()
    assert client.agent.check.deregister("disk") and client.agent.check.deregister("disk")
    wait_for("the instance to pass", lambda: ids(client, passing=True) == ["shop/1"])


def test_the_node_counts_for_its_instances(agent, client):
    def health():
        response = agent.get("/v1/agent/health/service/name/web?format=text")
        return response.status_code, response.text, ids(client, passing=True)

    client.agent.service.register("web")
    assert client.agent.check.register("disk", consul.Check.ttl("10m"))
    wait_for("the check to count", lambda: health() == (503, "critical", []))
    client.agent.check.ttl_pass("disk")
    wait_for("the check to pass", lambda: health() == (200, "passing", ["web"]))
    assert client.health.checks("web")[1] == []
    client.agent.maintenance("true", "new kernel")
    wait_for("the maintenance", lambda: health() == (503, "maintenance", []))
    assert client.agent.checks()["_node_maintenance"]["Notes"] == "new kernel"
    client.agent.maintenance("false")
    wait_for("its end", lambda: health() == (200, "passing", ["web"]))


def test_a_query_blocks_until_its_service_changes(client):
    client.agent.service.register("web", "web-1")
    wait_for("the instance", lambda: ids(client))
    index, before = client.health.service("web")

    with ThreadPoolExecutor() as pool:
        started = time.monotonic()
        blocked = pool.submit(client.health.service, "web", index=index, wait="2s")
        client.agent.service.register("other")
        assert blocked.result(DEADLINE_SECONDS) == (index, before)
        assert time.monotonic() - started >= 2

        # This wait is longer than the deadline, so only the change can end it in time.
        blocked = pool.submit(client.health.service, "web", index=index, wait="5m")
        client.agent.service.register("web", "web-2")
        new_index, after = blocked.result(DEADLINE_SECONDS)
        assert int(new_index) > int(index) and len(after) == 2


def test_it_reads_configuration_and_blocks_on_it(registry, client):
    assert client.kv.get("config/shop/log.level")[1] is None
    registry.configure("shop", "workers", "4")
    registry.configure("shop", "log.level", "info")
    wait_for("the item", lambda: client.kv.get("config/shop/log.level")[1])
    items = {item["Key"]: item["Value"] for item in client.kv.get("config/shop/", recurse=True)[1]}
    assert items == {"config/shop/log.level": b"info", "config/shop/workers": b"4"}

    index, _ = client.kv.get("config/shop/log.level")
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(client.kv.get, "config/shop/log.level", index=index, wait="5m")
        registry.configure("shop", "log.level", "debug")
        assert blocked.result(DEADLINE_SECONDS)[1]["Value"] == b"debug"


def test_it_writes_to_the_catalog(registry, client):
    service = {"Service": "web", "ID": "web-1", "Tags": ["v1"], "Port": 80}
    check = {"Node": "partner", "CheckID": "ping", "Name": "Ping", "ServiceID": "web-1"}
    assert client.catalog.register("partner", "127.0.0.2", service, check | {"Status": "passing"}, dc="dc1", node_meta={"a": "b"})
    assert not client.catalog.node("partner")[1]["Node"]["Meta"], "the client sends it as a parameter, which is ignored"
    assert ids(client, passing=True) == ["web-1"]

    assert client.catalog.register("partner", "127.0.0.2", check=check | {"Status": "unknown"})
    assert (ids(client, passing=True), status(client)) == ([], [registry.pick(consul="unknown", tenure="warning")])

    assert client.catalog.deregister("partner", check_id="ping")
    assert ids(client, passing=True) == ["web-1"]
    assert client.catalog.deregister("partner")
    assert ids(client) == []
