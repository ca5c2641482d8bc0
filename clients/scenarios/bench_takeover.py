"""Measures how soon a lock passes on, and an instance leaves DNS and Envoy, after a clean release and after `kill -9`.

It is no test. scripts/bench-takeover.sh installs what it needs, and runs it.

- Tenure and etcd have three members. ZooKeeper and Redis are one process each, as in clients/java/bench.sh. All fsync.
- A time starts before the command to release, or before the signal. For a lock, it ends when the waiter reports it.
- The holder's agent is its witness. A second agent serves DNS and xDS, as it would on a client's machine.
- DNS and Envoy's admin port are polled, so their times are too high by up to one request and one pause.
- Nothing listens on the port of the killed instance, so the witness finds it closed at its first attempt.
- The *peers* are the locks of etcd, Curator and Redisson, with default settings. Their time depends on the last
  renewal, so the kills are spread evenly over the interval between two renewals.
"""

import os
import select
import socket
import statistics
import struct
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass

import pytest

from cluster import Cluster, members
from conftest import Start
from envoy import Envoy
from ports import free_address, free_port
from processes import Processes, run
from servers import Servers
from test_witness import OPTION, Agent, agent  # noqa: F401
from waiting import DEADLINE_SECONDS

ROUND_COUNT = int(os.environ.get("BENCH_ROUNDS", "15"))
PEER_KILL_COUNT = int(os.environ.get("BENCH_PEER_KILLS", "3"))
# The default of the libraries. The drivers have none.
TTL_MS = 10_000
# Before each measurement, so that the waiter is waiting and the setup no longer uses the CPU.
SETTLE_SECONDS = 0.3
POLL_PAUSE_SECONDS = 0.001
# The drivers register this port.
INSTANCE_PORT = 80


class Table:
    def __init__(self) -> None:
        self._rows: list[str] = []

    def measure(self, what: str, seconds: Callable[[bool], float]) -> None:
        """Releases and kills take turns. The argument of `seconds` says whether to kill."""
        released, killed = zip(*((seconds(False), seconds(True)) for _ in range(ROUND_COUNT)), strict=True)
        self.add(what, released, killed)

    def add(self, what: str, released: Sequence[float], killed: Sequence[float]) -> None:
        release, kill = statistics.median(released), statistics.median(killed)
        cells = [f"{seconds * 1000:,.1f} ms" for seconds in (release, kill, kill - release, max(killed))]
        self._rows.append(f"| {what} | {' | '.join(cells)} | {len(killed)} |")

    def print(self) -> None:
        print("\n| | median after a release | median after `kill -9` | difference | longest after `kill -9` | kills |")
        print("|---|--:|--:|--:|--:|--:|", *self._rows, sep="\n")


@pytest.fixture(scope="module")
def table(pytestconfig: pytest.Config) -> Table:
    table = Table()
    pytestconfig.add_cleanup(table.print)
    return table


@pytest.mark.through_agent
def test_library(table: Table, servers: Servers, start: Start, agent: Agent, language: str, name: str) -> None:  # noqa: F811
    waiter = start(language, *OPTION, wrapper=agent.wrapper)
    waiter.open(TTL_MS)

    def seconds(kills: bool) -> float:
        holder = start(language, *OPTION, wrapper=agent.wrapper)
        holder.open(TTL_MS)
        for op in "lock", "unlock", "lock":
            holder.call(op, name=name)
        waiter.send("lock", name=name)
        servers.wait_for_length(name, 2)
        time.sleep(SETTLE_SECONDS)
        assert waiter.is_waiting()
        began = time.monotonic()
        if kills:
            holder.crash()
        else:
            holder.call("unlock", name=name)
        took: float = waiter.ok()["received"] - began
        waiter.call("unlock", name=name)
        holder.crash()
        return took

    table.measure(f"next holder: {language}", seconds)


def test_command(table: Table, servers: Servers, name: str) -> None:
    def lock_run(*command: str) -> subprocess.Popen[bytes]:
        words = ["tenure", f"--endpoints={servers.endpoints}", "lock", "run", name, "--quiet", "--", *command]
        return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def seconds(kills: bool) -> float:
        with lock_run("sh", "-c", "echo; exec cat") as holder:
            assert holder.stdin and holder.stdout and holder.stdout.readline()
            with lock_run("echo") as waiter:
                servers.wait_for_length(name, 2)
                time.sleep(SETTLE_SECONDS)
                began = time.monotonic()
                if kills:
                    holder.kill()
                else:
                    holder.stdin.close()
                assert waiter.stdout and waiter.stdout.readline()
                return time.monotonic() - began

    table.measure("next holder: `tenure lock run`", seconds)


def test_peers(table: Table, own_processes: Processes) -> None:
    peers = start_peers(own_processes)
    released = [peer.time_releases() for peer in peers]
    with ThreadPoolExecutor(len(peers)) as threads:
        killed = list(threads.map(Peer.time_kills, peers))
    for peer, releases, kills in zip(peers, released, killed, strict=True):
        table.add(f"next holder: {peer.title}", releases, kills)


@pytest.mark.through_agent
@pytest.mark.parametrize("place", ["DNS", "Envoy"])
def test_instance(
    table: Table,
    start: Start,
    agent: Agent,  # noqa: F811
    discovery: Discovery,
    language: str,
    place: str,
) -> None:
    is_listed = discovery.is_in_dns if place == "DNS" else discovery.is_in_envoy

    def seconds(kills: bool) -> float:
        instance = start(language, wrapper=agent.wrapper)
        instance.call("register", service="web", id=instance.name)
        poll_until(is_listed)
        time.sleep(SETTLE_SECONDS)
        assert is_listed()
        began = time.monotonic()
        if kills:
            instance.crash()
        else:
            instance.send("deregister", service="web")
        poll_until(lambda: not is_listed())
        took = time.monotonic() - began
        if not kills:
            instance.ok()
            instance.crash()
        return took

    table.measure(f"instance leaves {place}: {language}", seconds)


def poll_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "timed out waiting for the list of instances to change"
        time.sleep(POLL_PAUSE_SECONDS)


@dataclass(frozen=True)
class Discovery:
    """Two views of the service `web`. One of its instances always stays, so that an error cannot pass for a removal."""

    dns: socket.socket
    envoy: Envoy

    def is_in_dns(self) -> bool:
        # A header with one question, which asks for the A records.
        self.dns.send(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + b"\3web\7service\6consul\0" + struct.pack("!2H", 1, 1))
        answer_count: int = struct.unpack_from("!6H", self.dns.recv(512))[3]
        assert answer_count in (1, 2)
        return answer_count == 2

    def is_in_envoy(self) -> bool:
        healthy = [port for port, health in self.envoy.endpoints("web").items() if health == "HEALTHY"]
        assert set(healthy) - {INSTANCE_PORT}
        return INSTANCE_PORT in healthy


@pytest.fixture
def discovery(own_processes: Processes, servers: Servers) -> Iterator[Discovery]:
    tenure = "tenure", f"--endpoints={servers.endpoints}"
    dns_port, other_port, xds = free_port(), free_port(), f"--xds={free_address()}"
    flags = "--node=client", "--state-dir=client", "--listen=0", f"--dns=127.0.0.1:{dns_port}", xds
    own_processes.start("client-agent", *tenure, "agent", *flags)
    other = own_processes.start(
        "other", *tenure, "service", "register", "web", "--address=127.0.0.2", f"--port={other_port}"
    )
    envoy = Envoy.start(own_processes, run("tenure", "xds", "bootstrap", "envoy", xds))
    envoy.wait_for_healthy("web", other_port)
    with socket.socket(type=socket.SOCK_DGRAM) as dns:
        dns.settimeout(DEADLINE_SECONDS)
        dns.connect(("127.0.0.1", dns_port))
        yield Discovery(dns, envoy)
    other.stop()


def start_peers(processes: Processes) -> list[Peer]:
    """ZooKeeper and Redis have the settings of Server.java in clients/java/bench."""
    etcd = Cluster(processes, "real-etcd", members(3)).start()

    def serve(name: str, port: int, *command: str) -> str:
        server = processes.start(name, *command)
        server.wait_for(f"{name} to listen", lambda: socket.create_connection(("127.0.0.1", port))).close()
        return f"127.0.0.1:{port}"

    java = "java", "-cp", os.environ["BENCH_CLASSPATH"]
    port = free_port()
    settings = "dataDir=./zookeeper", "clientPortAddress=127.0.0.1", f"clientPort={port}", "admin.enableServer=false"
    (processes.directory / "zoo.cfg").write_text("\n".join(settings))
    zookeeper = serve("zookeeper", port, *java, "org.apache.zookeeper.server.ZooKeeperServerMain", "./zoo.cfg")

    port = free_port()
    durable = "--appendonly", "yes", "--appendfsync", "always", "--save", ""
    redis = serve("redis", port, "redis-server", "--bind", "127.0.0.1", "--port", str(port), *durable)

    holder = *java, "io.tenure.bench.Holder"
    return [
        Peer("etcd's `Mutex`", ["mutex-holder", *etcd.addresses], renewal_seconds=20),
        Peer("Curator on ZooKeeper", [*holder, "CURATOR", zookeeper], renewal_seconds=20),
        Peer("Redisson on Redis", [*holder, "REDISSON", redis], renewal_seconds=10),
    ]


@dataclass(frozen=True)
class Peer:
    title: str
    command: Sequence[str]
    renewal_seconds: float

    def time_releases(self) -> list[float]:
        with closing(PeerClient(self.command)) as waiter, closing(PeerClient(self.command)) as holder:
            return [self._hand_over(holder, waiter, SETTLE_SECONDS, kills=False) for _ in range(ROUND_COUNT)]

    def time_kills(self) -> list[float]:
        times = []
        with closing(PeerClient(self.command)) as waiter:
            for part in range(PEER_KILL_COUNT):
                with closing(PeerClient(self.command)) as holder:
                    delay = (part + 0.5) / PEER_KILL_COUNT * self.renewal_seconds
                    times.append(self._hand_over(holder, waiter, delay, kills=True))
        return times

    @staticmethod
    def _hand_over(holder: PeerClient, waiter: PeerClient, delay: float, kills: bool) -> float:
        holder.call("hold 1")
        waiter.send("hold 1")
        assert not waiter.replies_within(delay), "both hold the lock"
        began = time.monotonic()
        if kills:
            holder.child.kill()
        else:
            holder.send("hold 0")
        waiter.reply()
        took = time.monotonic() - began
        if not kills:
            holder.reply()
        waiter.call("hold 0")
        return took


class PeerClient:
    """A process that locks at the line `hold 1`, and unlocks at `hold 0`. It replies with one line."""

    def __init__(self, command: Sequence[str]) -> None:
        self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.call("hold 1")
        self.call("hold 0")

    def call(self, line: str) -> None:
        self.send(line)
        self.reply()

    def send(self, line: str) -> None:
        assert self.child.stdin
        self.child.stdin.write(f"{line}\n".encode())

    def replies_within(self, seconds: float) -> bool:
        assert self.child.stdout
        return bool(select.select([self.child.stdout], [], [], seconds)[0])

    def reply(self) -> None:
        assert self.replies_within(DEADLINE_SECONDS), "the client did not reply"
        assert self.child.stdout and self.child.stdout.readline(), "the client has exited"

    def close(self) -> None:
        self.child.kill()
        self.child.communicate()
