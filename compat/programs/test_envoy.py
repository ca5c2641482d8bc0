"""Envoy follows services through the agent. The tests run the commands of docs/guides/envoy.md, and name ports as that page does."""

import re
import resource
import socket
import sys
from collections import defaultdict
from contextlib import ExitStack

import pytest
import requests

from envoy import Envoy
from load import Load
from ports import free_port
from snippets import DOCS, code_blocks
from terminal import Terminal
from waiting import DEADLINE_SECONDS, wait_for

EXAMPLE = "Envoy in front of three instances"
INSTANCES = (8081, 8082, 8083)


def blocks(heading):
    return code_blocks(heading, DOCS / "guides" / "envoy.md")


class Guide:
    """Runs commands with free ports in place of the guide's."""

    def __init__(self, processes):
        self.processes = processes
        self.ports = defaultdict(free_port)
        self.terminal = Terminal(processes, {"TENURE_COMMAND_TIMEOUT": "60s", "TENURE_DIAL_TIMEOUT": "60s"})
        self.envoys = []

    def with_free_ports(self, text):
        return re.sub(r"\b[89]\d{3}\b", lambda found: str(self.ports[int(found[0])]), text)

    def run(self, commands):
        return self.terminal.run(self.with_free_ports(commands))

    def save(self, name, text):
        (self.processes.directory / name).write_text(self.with_free_ports(text))

    def start(self, endpoints, agent):
        """Runs the first example, with `agent` in place of `tenure dev`."""
        instances, envoy, commands, shown = blocks(EXAMPLE)
        self.run(f"export TENURE_ENDPOINTS={endpoints}\n{instances.replace('tenure dev', agent)}{envoy}")
        self.envoy = self.envoy_at(9901)
        self.expect(*INSTANCES)
        assert self.run(commands) == self.with_free_ports(shown)
        return self

    def envoy_at(self, admin_port):
        self.envoys.append(Envoy(self.terminal.process, self.ports[admin_port]).wait_until_ready())
        return self.envoys[-1]

    def add_proxy(self, service):
        """Starts another Envoy on port 8070."""
        bootstrap = self.run(f"tenure xds bootstrap envoy --xds 8502 --proxy 127.0.0.1:8070={service}")
        self.envoys.append(Envoy.start(self.processes, bootstrap))

    def load(self, port=8080, connection_count=1):
        return Load(self.ports[port], connection_count)

    def expect(self, *instances, at=8080):
        """Waits until exactly these instances answer, and no request fails."""
        with self.load(at) as load:
            load.wait_for_only(*(self.ports[port] for port in instances))

    def expect_no_instance(self, at=8080):
        with self.load(at) as load:
            load.wait_for_only("no healthy upstream")


@pytest.fixture
def empty_guide(processes):
    guide = Guide(processes)
    yield guide
    try:
        for envoy in guide.envoys:
            rejections = envoy.stats("update_rejected$")
            assert set(rejections.values()) == {0}, rejections
    finally:
        guide.terminal.close()


@pytest.fixture
def guide(empty_guide):
    return empty_guide.start("127.0.0.1:9379", "tenure dev --port 9379 --agent-port 8500 --dns-port 8600")


def test_a_rolling_restart_fails_no_request(guide):
    commands, shown = blocks("Restart without failed requests")
    old_pids = guide.run("cat *.pid").split()

    with guide.load(connection_count=3) as load:
        assert guide.run(commands) == shown
        guide.expect(*INSTANCES)

    assert load.results and not load.failures()
    assert guide.envoy.stat("cluster.web.upstream_rq_retry") == 0
    assert set(guide.run("cat *.pid").split()).isdisjoint(old_pids)


def test_an_instance_drains_after_sigterm_and_in_maintenance(guide):
    guide.run("""
        mkdir 8084 && echo 8084 > 8084/index.html
        tenure service register web --port 8084 --check http=/,every=1s --drain 1h -- \
            python3 -m http.server --bind 127.0.0.1 --directory 8084 8084 2> 8084.log &
    """)
    with guide.load() as load:
        guide.expect(*INSTANCES, 8084)
        guide.run("kill $!; tenure service maintenance web web-8083")
        guide.expect(8081, 8082)
    assert {guide.envoy.endpoints("web")[guide.ports[port]] for port in (8083, 8084)} == {"DRAINING"}
    assert not load.failures()


@pytest.fixture
def raw_instance(guide):
    """A socket that gets the requests for port 8070."""
    with socket.create_server(("127.0.0.1", guide.ports[8084])) as server:
        server.settimeout(DEADLINE_SECONDS)
        guide.run("tenure service register raw --port 8084 &")
        guide.add_proxy("raw")
        guide.envoys[-1].wait_for_healthy("raw", guide.ports[8084])
        yield server


def read_head(connection):
    with connection.makefile() as lines:
        return list(iter(lambda: lines.readline().strip(), ""))


def test_the_listener_forwards_ordinary_requests_with_their_origin_and_no_deadline(guide, raw_instance):
    for flags, expected in (
        ("--http1.0", "x-forwarded-for: 127.0.0.1"),
        ("-H 'X-Forwarded-Proto: https'", "x-forwarded-proto: http"),
        ("-H 'Connection: Upgrade' -H 'Upgrade: websocket'", "upgrade: websocket"),
        ("-H 'Connection: Upgrade' -H 'Upgrade: TLS/1.2'", "GET / HTTP/1.1"),
    ):
        guide.run(f"curl -s {flags} 127.0.0.1:8070 &")
        with raw_instance.accept()[0] as connection:
            head = read_head(connection)
        guide.run("wait $!")
        assert expected in head
        assert "x-envoy-expected-rq-timeout-ms" not in str(head)


def test_envoy_closes_idle_connections_to_instances(guide, raw_instance):
    guide.run("curl -s 127.0.0.1:8070 &")
    with raw_instance.accept()[0] as connection:
        read_head(connection)
        connection.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
        wait_for("the idle timeout", lambda: guide.envoys[-1].stat("cluster.raw.upstream_cx_idle_timeout"))


# It starts a response on each connection, and never ends it.
EVENT_SERVER = """
import socket, sys
server, connections = socket.create_server(("127.0.0.1", int(sys.argv[1])), backlog=1000), []
print("listening", flush=True)
while True:
    connections.append(server.accept()[0])
    connections[-1].recv(4096)
    connections[-1].sendall(b"HTTP/1.1 200 OK\\r\\nTransfer-Encoding: chunked\\r\\n\\r\\n")
"""


def test_ten_thousand_requests_are_open_at_once(guide):
    # Envoy needs two descriptors for each request.
    _, file_count_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (file_count_max, file_count_max))
    count = min(10_000, file_count_max // 2 - 100)
    server = guide.processes.start("events", sys.executable, "-c", EVENT_SERVER, str(guide.ports[8084]))
    server.wait_for("the server to listen", server.lines)
    guide.run("tenure service register events --port 8084 &")
    guide.add_proxy("events")
    guide.envoys[-1].wait_for_healthy("events", guide.ports[8084])
    with ExitStack() as stack:
        for _ in range(count):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", guide.ports[8070]), DEADLINE_SECONDS))
            connection.sendall(b"GET / HTTP/1.1\r\nHost: events\r\n\r\n")
            assert read_head(connection)[0] == "HTTP/1.1 200 OK"
        assert guide.envoys[-1].stat("cluster.events.upstream_rq_active") == count


def test_an_instance_can_listen_on_any_address_of_its_host(guide):
    hosts = {found[4][0] for found in socket.getaddrinfo("localhost", 0)}
    ports = dict(zip((8084, 8085), hosts, strict=False))
    for port, host in ports.items():
        guide.run(f"""
            mkdir {port} && echo {port} > {port}/index.html
            tenure service register web --address localhost --port {port} --check tcp,every=1s -- \
                python3 -m http.server --bind {host} --directory {port} {port} 2> {port}.log &
        """)
    guide.expect(*INSTANCES, *ports)


def test_an_instance_needs_its_application_and_its_sidecar(guide):
    config, commands = blocks("Instances behind a sidecar")
    guide.save("sidecar.yaml", config)
    guide.run(commands)
    guide.expect(*INSTANCES, 8084)

    for name in ("app", "sidecar"):
        guide.run(f"kill -9 ${name}")
        guide.expect(*INSTANCES)
        assert guide.envoy.endpoints("web")[guide.ports[9084]] == "UNHEALTHY"

        (start,) = (line for line in commands.splitlines() if line.endswith(f"{name}=$!"))
        guide.run(start)
        guide.expect(*INSTANCES, 8084)


def test_requests_follow_the_weights(guide):
    guide.run(*blocks("Weights"))
    guide.add_proxy("shop")
    guide.expect(8081, 8082, at=8070)
    with guide.load(8070) as load:
        assert load.next_texts(200).count(str(guide.ports[8081])) == pytest.approx(150, abs=2)


def test_unhealthy_instances_get_no_requests_even_if_they_are_the_majority(guide):
    config, commands = blocks("Your own listeners and clusters")
    guide.save("web.yaml", config)
    guide.run(commands)
    own = guide.envoy_at(9902)
    guide.expect(*INSTANCES, at=8090)
    assert "web::added_via_api::false" in guide.run("curl -s 127.0.0.1:9902/clusters")

    guide.run("kill -9 $(cat 8081.pid 8082.pid)")
    for envoy, port in ((guide.envoy, 8080), (own, 8090)):
        envoy.wait_for_healthy("web", guide.ports[8083])
        guide.expect(8083, at=port)
        assert envoy.stat("cluster.web.lb_healthy_panic") == 0


def test_a_service_appears_vanishes_and_returns(guide):
    guide.add_proxy("shop")
    unknown = requests.get(f"http://127.0.0.1:{guide.ports[8070]}")
    assert (unknown.status_code, unknown.text) == (503, "")

    with guide.load() as other_service:
        for port in (8081, 8082):
            guide.run(f"tenure service register shop --port {port} &")
            guide.expect(port, at=8070)
            guide.run("kill $!")
            guide.expect_no_instance(at=8070)
    assert not other_service.failures()


def test_envoy_connects_with_tls_and_a_token(guide):
    guide.run(*blocks("TLS and tokens"))
    envoy = guide.envoy_at(9903)
    guide.expect(*INSTANCES, at=8091)
    assert envoy.stat("cluster.tenure/xds.ssl.handshake") > 0

    token = guide.run("cat agent.tenure/tokens/read").strip()
    bootstrap = guide.run("cat secure.json").replace(token, token[::-1]).replace(f": {guide.ports[8091]}", f": {free_port()}")
    refused = Envoy.start(guide.processes, bootstrap, {"dynamic_resources": {"cds_config": {"initial_fetch_timeout": "1s"}}})
    wait_for("PERMISSION_DENIED", lambda: "closed: 7," in refused.process.stderr.read_text())
    assert not refused.endpoints("web")


def test_odd_registrations_hide_no_instance(guide):
    for registration in (
        {"Name": "web", "ID": "no port"},
        {"Name": "web", "ID": "same address", "Port": guide.ports[8081], "Check": {"TTL": "1h"}},
        {"Name": "web", "ID": "IPv6", "Address": "::1", "Port": free_port(), "Check": {"TTL": "1h"}},
        *({"Name": name, "Port": guide.ports[8081]} for name in ("WEB", "a b:c", "*", "xdstp:x", "订单", "x" * 120)),
        {"Name": "last", "Address": "localhost", "Port": guide.ports[8081]},
    ):
        requests.put(f"http://127.0.0.1:{guide.ports[8500]}/v1/agent/service/register", json=registration).raise_for_status()

    guide.envoy.wait_for_healthy("last", guide.ports[8081])
    guide.expect(*INSTANCES)
    guide.add_proxy("web")
    guide.expect(*INSTANCES, at=8070)


@pytest.mark.parametrize("has_quorum", [True, False], ids=["quorum", "no quorum"])
@pytest.mark.parametrize("has_directory", [True, False], ids=["directory", "no directory"])
def test_an_outage_removes_nothing(empty_guide, three_members, has_quorum, has_directory):
    # The agent notices an outage when a request times out.
    agent = "env -u TENURE_COMMAND_TIMEOUT -u TENURE_DIAL_TIMEOUT tenure agent --listen 8500 --dns off"
    guide = empty_guide.start(three_members.endpoints, agent)
    url = f"http://127.0.0.1:{guide.ports[8500]}"
    changes = guide.envoy.stat("cluster.web.membership_change")

    with guide.load() as load:
        if not has_quorum:
            for member in three_members.members[1:]:
                three_members.kill(member)
            wait_for("the agent to notice the outage", lambda: not requests.get(f"{url}/health").ok)
            guide.expect(*INSTANCES)

        guide.run("kill %1; wait %1" + ("" if has_directory else "; rm -r agent.tenure"))
        wait_for("Envoy to disconnect", lambda: guide.envoy.stat("control_plane.connected_state") == 0)
        guide.expect(*INSTANCES)

        guide.run(f"{agent} --xds 8502 &")
        wait_for("Envoy to reconnect", lambda: "\ntenure_agent_xds_streams 1\n" in requests.get(f"{url}/metrics").text)
        # This request returns when the agent has stopped waiting for the cluster.
        has_copy = requests.get(f"{url}/v1/health/service/web").ok
        assert has_copy == (has_quorum or has_directory)
        guide.expect(*INSTANCES)
        if has_copy:
            guide.add_proxy("web")
            guide.expect(*INSTANCES, at=8070)

        three_members.start()
        guide.run("tenure service register shop --port 8081 &")
        guide.envoy.wait_for_healthy("shop", guide.ports[8081])
        assert guide.envoy.stat("cluster.web.membership_change") == changes
        guide.run("start 8084")
        guide.expect(*INSTANCES, 8084)

    assert not load.failures()
