"""gRPC finds services through the agent's xDS port. The clients are compat/xds/client, compat/grpc-java and compat/xds/client.py."""

import os
import re
import shutil
import signal
import socket
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import requests

from jvm import java
from ports import free_address, free_port
from processes import run
from snippets import DOCS, code_blocks
from waiting import DEADLINE_SECONDS, wait_for

with_python = pytest.mark.parametrize("language", ["go", "java", "python"])

BOOTSTRAP, TRUST_STORE = code_blocks("gRPC clients", DOCS / "guides" / "envoy.md")
# The number of gRPC's status.
UNAVAILABLE = "14 "


class Client:
    """Keeps one channel for each service, and does not retry calls."""

    def __init__(self, processes, language, setup):
        self.port = free_port()
        program = {
            "go": ["grpc-client"],
            "java": [*java("grpc-java"), "tenure.Client"],
            "python": [os.environ["GRPC_PYTHON"], Path(__file__).parents[1] / "xds" / "client.py"],
        }[language]
        self.process = processes.start(language, "sh", "-ec", setup + 'exec "$@"', "sh", *program, str(self.port))

    def call(self, service, method="Port"):
        url = f"http://127.0.0.1:{self.port}/{service}/{method}"
        return requests.get(url, timeout=DEADLINE_SECONDS)

    def ports(self, service, call_count=30):
        """Counts the calls that each backend answers. No call may fail."""
        responses = [self.call(service) for _ in range(call_count)]
        assert [response.text for response in responses if not response.ok] == []
        return Counter(int(response.text) for response in responses)

    def wait_for_ports(self, service, *ports):
        self.process.wait_for(f"{service} to use {ports}", lambda: set(self.ports(service)) == set(ports))

    def wait_for_failure(self, service):
        def failure():
            response = self.call(service)
            return None if response.ok else response.text

        return self.process.wait_for(f"a call of {service} to fail", failure)


class Mesh:
    """An agent that serves xDS, and backends for it."""

    def __init__(self, tenure, language, *flags):
        self.tenure = tenure
        self.processes = tenure.processes
        self.language = language
        self.address = free_address()
        self.agent = tenure.add_agent(flags=[f"--xds={self.address}", *flags])
        self.state = self.processes.directory / f"{self.agent.node}-state"
        self.backends = {}

    def client(self, flags="", setup=""):
        return Client(self.processes, self.language, BOOTSTRAP.replace("127.0.0.1:8502", f"{self.address} {flags}") + setup)

    def backend(self, host="127.0.0.1"):
        port = free_port()
        process = self.processes.start("backend", "grpc-backend", str(port), host)
        process.wait_for("the backend to listen", process.lines)
        return port

    def register(self, service, port, **fields):
        """Registers an instance with the agent."""
        body = {"Name": service, "ID": f"{service}-{port}", "Address": "127.0.0.1", "Port": port, **fields}
        self.agent.put("/v1/agent/service/register", body).raise_for_status()
        return port

    def run(self, service, ttl="2m", grace="30s"):
        """Starts a backend with `tenure service register`, and returns its port once the agent lists it."""
        port = free_port()
        flags = [f"--endpoints={self.tenure.cluster.endpoints}", f"--port={port}", f"--ttl={ttl}", f"--grace={grace}"]
        command = ["tenure", "service", "register", service, *flags, "--check=tcp,every=200ms", "--", "grpc-backend", str(port)]
        self.backends[port] = self.processes.start(service, *command)
        self.backends[port].wait_for("the registration", lambda: port in self.listed(service))
        return port

    def listed(self, service):
        token = self.state / "tokens" / "read"
        headers = {"X-Consul-Token": token.read_text().strip()} if token.exists() else {}
        rows = requests.get(f"{self.agent.url}/v1/health/service/{service}?passing", headers=headers, timeout=DEADLINE_SECONDS).json()
        return [row["Service"]["Port"] for row in rows]

    def log(self):
        """Includes the agent's earlier runs."""
        return "".join(file.read_text() for file in self.processes.directory.glob(f"*-{self.agent.node}.err"))


@pytest.fixture(params=["go", "java"])
def language(request):
    return request.param


@pytest.fixture
def mesh(tenure, language):
    mesh = Mesh(tenure, language)
    yield mesh
    assert "reject" not in mesh.log()


def test_calls_go_to_the_instances_of_their_service_in_turn(mesh):
    orders = [mesh.run("orders") for _ in range(3)]
    stock = mesh.run("stock")
    client = mesh.client()
    client.wait_for_ports("orders", *orders)
    assert client.ports("orders", 30) == dict.fromkeys(orders, 10)
    assert set(client.ports("stock")) == {stock}

    # This update does not mention `orders`.
    client.wait_for_ports("stock", stock, mesh.run("stock"))
    assert set(client.ports("orders")) == set(orders)


@with_python
def test_ten_thousand_calls_are_open_at_once(mesh):
    port = mesh.run("orders")
    client = mesh.client()
    client.wait_for_ports("orders", port)
    assert client.call("orders", "Gather/10000").text == str(port)


@with_python
def test_one_process_calls_a_hundred_services(mesh):
    port = mesh.backend()
    services = [f"service-{number}" for number in range(100)]
    for service in services:
        mesh.register(service, port)
    wait_for("the registrations", lambda: all(map(mesh.listed, services)))
    client = mesh.client()
    client.wait_for_ports(services[0], port)
    with ThreadPoolExecutor(len(services)) as pool:
        assert {response.text for response in pool.map(client.call, services)} == {str(port)}


@with_python
def test_an_instance_can_listen_on_any_address_of_its_host(mesh):
    hosts = {found[4][0] for found in socket.getaddrinfo("localhost", 0)}
    ports = [mesh.register("orders", mesh.backend(host), Address="localhost") for host in hosts]
    wait_for("the registrations", lambda: len(mesh.listed("orders")) == len(ports))
    mesh.client().wait_for_ports("orders", *ports)


def test_calls_follow_the_weights_of_healthy_instances(mesh):
    small = [mesh.run("orders") for _ in range(2)]
    large = mesh.register("orders", mesh.backend(), Weights={"Passing": 4})
    for _ in range(3):
        mesh.register("orders", mesh.backend(), Weights={"Passing": 4}, Check={"TTL": "1h", "Status": "critical"})
    client = mesh.client()
    client.wait_for_ports("orders", large, *small)
    # The choice is random. The margin is 5.5 standard deviations.
    assert client.ports("orders", 600) == pytest.approx({large: 400, **dict.fromkeys(small, 100)}, abs=64)

    mesh.register("orders", large)
    wait_for("equal shares", lambda: client.ports("orders", 60) == dict.fromkeys([large, *small], 20))


def test_no_call_fails_when_the_weight_of_the_only_instance_changes(mesh):
    port = mesh.register("orders", mesh.backend())
    wait_for("the registration", lambda: mesh.listed("orders"))
    client = mesh.client()
    client.wait_for_ports("orders", port)
    for weight in (2, 3, 1):
        mesh.register("orders", port, Weights={"Passing": weight})
        assert set(client.ports("orders")) == {port}


def test_a_stopping_instance_finishes_its_call_and_gets_no_new_ones(mesh):
    old = mesh.run("orders")
    stopping = mesh.backends[old]
    client = mesh.client()
    client.wait_for_ports("orders", old)
    with ThreadPoolExecutor() as pool:
        held = pool.submit(client.call, "orders", "Hold")
        stopping.wait_for("the call", lambda: "holding" in stopping.lines())
        new = mesh.run("orders")
        client.wait_for_ports("orders", old, new)
        stopping.child.terminate()
        client.wait_for_ports("orders", new)
        stopping.child.send_signal(signal.SIGUSR1)
        assert held.result().text == str(old)


def test_instances_with_expired_and_late_leases_get_no_calls(mesh):
    steady = mesh.run("orders")
    silent = [mesh.run("orders", ttl="2s", grace=grace) for grace in ("0s", "1h")]
    client = mesh.client()
    client.wait_for_ports("orders", steady, *silent)
    # Only the renewals stop. The backends would still answer.
    for port in silent:
        mesh.backends[port].child.send_signal(signal.SIGSTOP)
    client.wait_for_ports("orders", steady)
    for port in silent:
        mesh.backends[port].child.send_signal(signal.SIGCONT)
    client.wait_for_ports("orders", steady, *silent)


def test_calls_fail_until_the_service_registers(mesh):
    client = mesh.client()
    assert client.wait_for_failure("orders").startswith(UNAVAILABLE)
    port = mesh.run("orders")
    wait_for("a call to succeed", lambda: client.call("orders").text == str(port))


@pytest.mark.parametrize("removal", ["check/fail/service:", "service/deregister/"])
def test_calls_fail_whenever_the_last_instance_goes(mesh, removal):
    last = mesh.backend()
    client = mesh.client()
    for _ in range(3):
        mesh.register("orders", last, Check={"TTL": "1h"})
        mesh.agent.put(f"/v1/agent/check/pass/service:orders-{last}").raise_for_status()
        client.process.wait_for("a call to succeed", lambda: client.call("orders").ok)
        mesh.agent.put(f"/v1/agent/{removal}orders-{last}").raise_for_status()
        assert client.wait_for_failure("orders").startswith(UNAVAILABLE)
        assert not any(client.call("orders").ok for _ in range(30))
    new = mesh.run("orders")
    wait_for("the replacement", lambda: client.call("orders").text == str(new))
    assert set(client.ports("orders")) == {new}


def test_the_last_instance_finishes_its_call_and_stays_unused_after_a_restart_of_the_agent(mesh, tenure):
    last = mesh.run("orders")
    stopping = mesh.backends[last]
    client = mesh.client()
    client.wait_for_ports("orders", last)
    with ThreadPoolExecutor() as pool:
        held = pool.submit(client.call, "orders", "Hold")
        stopping.wait_for("the call", lambda: "holding" in stopping.lines())
        stopping.child.terminate()
        client.wait_for_failure("orders")
        stopping.child.send_signal(signal.SIGUSR1)
        assert held.result().text == str(last)

    def has_endpoints():
        assert not any(client.call("orders").ok for _ in range(30))
        return re.search('xds_responses_total{type="eds"} [1-9]', mesh.agent.get("/metrics").text)

    tenure.restart(mesh.agent)
    wait_for("the client to reconnect", has_endpoints)
    new = mesh.run("orders")
    wait_for("the replacement", lambda: client.call("orders").text == str(new))


def test_unusual_registrations_hide_no_instance(mesh):
    service = "Orders_v1.eu"
    plain = mesh.run(service)
    mesh.register(service, plain, ID="duplicate")
    mesh.register(service, plain, ID="critical-duplicate", Weights={"Passing": 2}, Check={"TTL": "1h"})
    mesh.register(service, 0, ID="no-port")
    mesh.register(service, free_port(), ID="refuses-connections", Address="::1", Weights={"Passing": 65535})
    named = mesh.register(service, mesh.backend(), Address="localhost")
    mesh.client().wait_for_ports(service, plain, named)


def test_no_call_fails_during_outages_of_the_cluster_and_the_agent(mesh, tenure):
    ports = [mesh.run("orders", ttl="1h") for _ in range(2)]
    stock = mesh.run("stock", ttl="1h")
    client = mesh.client()
    client.wait_for_ports("orders", *ports)

    tenure.cluster.stop()
    wait_for("the agent to notice the outage", lambda: not mesh.agent.get("/health").ok)
    assert set(client.ports("orders")) == set(ports)
    tenure.process_of[mesh.agent].stop()
    assert set(client.ports("orders")) == set(ports)

    def restart_and_keep_calling():
        def has_reconnected():
            assert set(client.ports("orders")) == set(ports)
            return re.search("^tenure_agent_xds_streams [1-9]", mesh.agent.get("/metrics").text, re.MULTILINE)

        tenure.restart(mesh.agent)
        wait_for("the client to reconnect", has_reconnected)
        assert set(client.ports("orders", 100)) == set(ports)

    restart_and_keep_calling()
    assert set(client.ports("stock")) == {stock}, "a new channel gets the saved copy"

    tenure.process_of[mesh.agent].kill()
    shutil.rmtree(mesh.state / "copy")
    restart_and_keep_calling()

    tenure.cluster.start()
    wait_for("the end of the outage", lambda: mesh.agent.get("/health").ok)
    client.wait_for_ports("orders", *ports, mesh.run("orders"))


def test_tls_needs_the_right_ca_and_a_known_token(processes, tenure, language):
    for name in ("certs", "other"):
        run("tenure", "cert", "init", "--dir", processes.directory / name)
    run("tenure", "cert", "agent", "edge=127.0.0.1", "--dir", processes.directory / "certs")
    mesh = Mesh(tenure, language, "--require-tokens", "--tls-cert=certs/edge.pem", "--tls-key=certs/edge.key")
    port = mesh.run("orders")
    unknown = processes.directory / "unknown"
    unknown.write_text("0123456789abcdef" * 4)

    def client(ca, token):
        (processes.directory / "trust.p12").unlink(missing_ok=True)
        trust = TRUST_STORE.replace("certs/", f"{ca}/") if language == "java" else ""
        return mesh.client(f"--ca-file {ca}/ca.pem --token-file {token}", trust)

    known = mesh.state / "tokens" / "app"
    client("certs", known).wait_for_ports("orders", port)
    assert "reject" not in mesh.log()
    assert "token" in client("certs", unknown).wait_for_failure("orders")
    assert "certificat" in client("other", known).wait_for_failure("orders")
    for token in (known, unknown):
        assert token.read_text().strip() not in mesh.log()
