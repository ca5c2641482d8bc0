"""Rows of the catalog, `filter` and `node-meta`. The same expectations hold for Consul and for Tenure."""

import select
import socket
from urllib.parse import quote

import pytest

from waiting import wait_for

# The IDs that each filter selects from health/service/web.
FILTERS = {
    'Service.Port==80 or Service["Port"] == "82"': "ac",
    "blue in Service.Tags": "b",
    "Service.Tags not contains blue": "ac",
    "blu in Service.Tags or BLUE in Service.Tags": "",
    "a.b in Service.Tags": "b",
    "xter in Node.Node": "c",
    "Service.Meta is empty and Service.Tags is empty": "ac",
    "Checks is not empty": "ab",
    "`app-version` in Service.Meta": "b",
    "Service.Meta[ `app-version` ] == 1.5": "b",
    'Service.Meta["app-version"] != "1.5"': "ac",
    'Service.Meta.missing == "" or "" in Service.Meta.missing': "",
    "x not in Service.Meta.missing": "abc",
    "Service.Meta.missing matches x and Service.Meta.missing not matches x": "abc",
    "Checks.Status == passing": "ab",
    "Checks.Status != passing": "a",
    "not Checks.Status == passing": "c",
    "Checks.CheckID == serfHealth and Checks.Status == critical": "a",
    "Service.ID == a or Service.ID == b and Service.Port == 1": "a",
    "not (Service.ID == a or Service.ID == b) and not not Service.Port != -1": "c",
    r'Service.ID == "\x61" or Service.ID == "\u0062" or Service.ID == "\143"': "abc",
    r"Node.Node matches `(?i)^NODE\b-\d$`": "ab",
    r"Node.Node matches `^\Qnode\E[\pN-.ü]\d{id}?|^\pL+[\d-.]\d$`": "ab",
    'Service.Kind == "" and Service.Connect.Native == false and Service.Proxy.Upstreams is empty': "abc",
    "Service.Weights.Passing == 1 and Node.Meta.rack == 2": "c",
}

INVALID_FILTERS = [
    " ",
    "service.Port == 1",
    "Service.CreateIndex == 1",
    "Service.Port == 1.5",
    "Service.Port > 1",
    "1 in Service.Port",
    "Service.Tags == a",
    "Service.Tags matches a",
    "Service.ID is empty",
    "Service.ID == 'a'",
    "Service.ID == a-b",
    "Service.ID == 01",
    r'Service.ID == "\d"',
    r'Service.ID == "a\"b"',
    "Service.ID == a AND Service.ID == b",
    "(Service.ID == a",
    "Service.ID matches `(`",
    "a in Checks",
]


@pytest.fixture
def agent(registry):
    """It is in rack 1, and has the instances a and b. An external node in rack 2 has c."""
    agent = registry.add_agent(meta={"rack": "1"})
    for fields in [
        {"ID": "a", "Port": 80, "Check": {"TTL": "1h"}},
        {"ID": "b", "Port": 81, "Address": "127.0.0.2", "Tags": ["blue", "a.b"], "Meta": {"app-version": "1.5"}},
    ]:
        agent.put("/v1/agent/service/register", {"Name": "web", **fields}).raise_for_status()
    service = {"Service": "web", "ID": "c", "Port": 82}
    external = {"Node": "external", "Address": "127.0.0.3", "NodeMeta": {"rack": "2"}, "Service": service}
    agent.put("/v1/catalog/register", external).raise_for_status()
    wait_for("the instances", lambda: ids(agent, "node-meta=rack:1") == "ab" and ids(agent, "") == "abc")
    return agent


def read(agent, path):
    response = agent.get(f"/v1/{path}")
    assert response.ok, f"{path}: {response.text}"
    return response.json()


def ids(agent, query):
    return "".join(sorted(entry["Service"]["ID"] for entry in read(agent, f"health/service/web?{query}")))


def test_the_language_of_filters(registry, agent):
    assert {text: ids(agent, f"filter={quote(text)}") for text in FILTERS} == FILTERS
    for text in INVALID_FILTERS:
        assert agent.get(f"/v1/health/service/none?filter={quote(text)}").status_code == registry.pick(consul=500, tenure=400), text


def test_each_route_selects_its_own_kind_of_rows(agent):
    for path, field, expected in [
        ("catalog/nodes?filter=Meta.rack==2", "Node", ["external"]),
        ("catalog/nodes?node-meta=rack:2&node-meta=rack:1", "Node", [agent.node]),
        ("catalog/nodes?node-meta=rack", "Node", []),
        ("catalog/nodes?node-meta=rack:1&node-meta=row:1", "Node", []),
        ("catalog/service/web?filter=ServicePort!=80&node-meta=rack:1", "ServiceID", ["b"]),
        ("catalog/service/web?filter=NodeMeta.rack==1&tag=blue", "ServiceID", ["b"]),
        ("health/checks/web?filter=Type==ttl&node-meta=rack:1", "CheckID", ["service:a"]),
        ("health/checks/web?filter=Type!=ttl", "CheckID", []),
        ("health/checks/web?node-meta=rack:2", "CheckID", []),
        ("health/state/any?filter=Status==passing&node-meta=rack:1", "CheckID", ["serfHealth"]),
        ("health/state/any?node-meta=rack:2", "CheckID", []),
        (f"health/node/{agent.node}?filter=ServiceID==a", "CheckID", ["service:a"]),
    ]:
        assert [row[field] for row in read(agent, path)] == expected, path
    assert read(agent, "catalog/services?node-meta=rack:2") == {"web": []}
    assert list(read(agent, f"catalog/node/{agent.node}?filter=Port==81")["Services"]) == ["b"]
    assert read(agent, "catalog/node-services/external?filter=Port==81")["Services"] == []
    assert list(read(agent, "agent/services?filter=Port==81")) == ["b"]
    assert list(read(agent, "agent/checks?filter=Status==critical")) == ["service:a"]
    assert read(agent, "agent/checks?filter=Status==passing") == {}


def test_addresses_ids_and_indexes(agent):
    c, a, b = entries = read(agent, "health/service/web")
    node = a["Node"]
    assert node == b["Node"] == read(agent, f"catalog/node/{agent.node}")["Node"]
    assert node["ID"] == read(agent, "agent/self")["Config"]["NodeID"]
    assert node["Meta"] == {"rack": "1", "consul-network-segment": ""}
    assert node["TaggedAddresses"] == dict.fromkeys(["lan", "lan_ipv4", "wan", "wan_ipv4"], "127.0.0.1")
    assert (c["Node"]["ID"], c["Node"]["Address"], c["Node"]["TaggedAddresses"], c["Checks"]) == ("", "127.0.0.3", None, [])
    assert [entry["Service"]["Address"] for entry in entries] == ["", "", "127.0.0.2"]
    assert "TaggedAddresses" not in a["Service"]
    assert b["Service"]["TaggedAddresses"] == {tag: {"Address": "127.0.0.2", "Port": 81} for tag in ["lan_ipv4", "wan_ipv4"]}
    assert b["Checks"][0]["Output"] == "Agent alive and reachable"
    for row in [node, c["Node"], a["Service"], c["Service"], *a["Checks"]]:
        assert 0 < row["CreateIndex"] <= row["ModifyIndex"]
    listed = read(agent, "catalog/service/web")[1]
    assert (listed["ID"], listed["NodeMeta"], listed["CreateIndex"]) == (node["ID"], node["Meta"], a["Service"]["CreateIndex"])
    assert read(agent, "agent/services")["a"]["Address"] == listed["ServiceAddress"] == ""

    [server] = read(agent, "health/service/consul?passing")
    assert (server["Service"]["ID"], server["Service"]["Address"]) == ("consul", "")
    assert f"{server['Node']['Address']}:{server['Service']['Port']}" == read(agent, "status/leader")


def test_a_slow_filter_does_not_block_the_agent(tenure):
    agent = tenure.agent
    for number in range(200):
        agent.put("/v1/agent/service/register", {"Name": "web", "ID": str(number), "Meta": {"a": "a" * 512}}).raise_for_status()
    slow = quote(" or ".join(["Service.Meta.a matches `a{1,300}b`"] * 16))
    with socket.create_connection(("127.0.0.1", agent.port)) as connection:
        connection.sendall(f"GET /v1/health/service/web?filter={slow} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        for _ in range(3):
            assert "web" in read(agent, "catalog/services")
            assert "web" in read(agent, "catalog/services?filter=ServiceID==7")
        assert not select.select([connection], [], [], 0)[0], "the filter should still run"
    assert ids(agent, "filter=Service.ID==7") == "7"
