"""The differences from Consul. The docstring of each test is the topic of its row in docs/guides/integrations.md."""

import re
import socket
import time

import pytest
import requests

from snippets import section
from waiting import DEADLINE_SECONDS, wait_for
from websites import Website

REGISTER = "/v1/agent/service/register"


def test_the_page_lists_exactly_these_differences():
    topics = re.findall(r"^\| (.+?) \|", section("Differences from Consul"), re.MULTILINE)[1:]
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


def test_kv_writes(registry, agent):
    """writes to the KV store"""
    assert_refused(registry, agent.put("/v1/kv/config/shop/workers", 4), 405, "tenure config set")


def test_keys(registry, agent):
    """keys"""
    registry.configure("shop", "workers", "4")
    assert_refused(registry, agent.get("/v1/kv/?recurse"), 400, "configuration set")
    agent.put("/v1/kv/greeting", "hello")
    assert_refused(registry, agent.get("/v1/kv/greeting"), 404, "config/")


def test_modify_index(registry, agent):
    """`ModifyIndex` of a key"""

    def index_after_setting(item):
        registry.configure("shop", item, "1")
        wait_for(item, lambda: agent.get(f"/v1/kv/config/shop/{item}").ok)
        return agent.get("/v1/kv/config/shop/first").json()[0]["ModifyIndex"]

    has_changed = index_after_setting("first") != index_after_setting("second")
    assert has_changed == registry.pick(consul=False, tenure=True)


def test_sessions(registry, agent):
    """sessions"""
    assert_refused(registry, agent.put("/v1/session/create"), 501, "sessions")


def test_acls(registry, agent):
    """ACLs"""
    assert_refused(registry, agent.get("/v1/acl/tokens"), 501, "ACLs", consul=401)


def test_connect(registry, agent):
    """Connect"""
    assert_refused(registry, agent.get("/v1/connect/intentions"), 501, "Connect")


def test_catalog_writes(registry, agent):
    """writes to the catalog"""
    assert_refused(registry, agent.put("/v1/catalog/register", {"Node": "a", "Address": "127.0.0.1"}), 501, "catalog")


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


def test_default_address(registry, agent):
    """an instance without an address"""
    assert register(agent)["Service"]["Address"] == registry.pick(consul="", tenure="127.0.0.1")


def test_several_checks(registry, agent):
    """several checks of an instance"""
    register(agent, Checks=[{"CheckID": "disk", "TTL": "10m"}, {"CheckID": "queue", "TTL": "10m"}])
    agent.put("/v1/agent/check/pass/disk").raise_for_status()
    one = registry.pick(consul={"disk": "passing", "queue": "critical"}, tenure={"service:web": "critical"})
    wait_for("one passing check", lambda: checks(agent, "Status") == one)
    agent.put("/v1/agent/check/pass/queue").raise_for_status()
    wait_for("two passing checks", lambda: checks(agent, "Status") == dict.fromkeys(one, "passing"))


def test_node_checks(registry, agent):
    """checks without a service"""
    assert_refused(registry, agent.put("/v1/agent/check/register", {"Name": "disk", "TTL": "10m"}), 501, "checks")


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


def test_unknown_check(registry, agent):
    """a report for an unknown check"""
    assert_refused(registry, agent.put("/v1/agent/check/pass/nothing"), 404, "nothing", consul=500)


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


def test_node_names(registry, agent):
    """DNS names of nodes"""
    header, type_a = bytes.fromhex("0001 0000 0001 0000 0000 0000"), bytes.fromhex("0001 0001")
    with socket.socket(type=socket.SOCK_DGRAM) as connection:
        connection.settimeout(DEADLINE_SECONDS)
        connection.sendto(header + b"\6node-1\4node\6consul\0" + type_a, ("127.0.0.1", agent.dns_port))
        response = connection.recv(512)
    code, answer_count = response[3] & 15, response[7]
    assert (code, answer_count) == registry.pick(consul=(0, 1), tenure=(3, 0))
