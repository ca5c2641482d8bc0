"""Measures how fast the slots of a pool move, and which requests an idle pool causes.

It is no test. scripts/bench-pools.sh builds what it needs, and runs it.

- Tenure and ZooKeeper have three members each, which fsync. All times are read from CLOCK_BOOTTIME.
- An *interface* is a library or `tenure pool run`. The newest worker of a pool, and every fifth one before it, use the
  measured interface. The others are Rust drivers. The newest worker leaves, and a new process replaces it.
- A *gap* starts when the old work reports its end, or before `kill -9`. It ends when the new work reports its start.
  Only the slots that pass to the measured interface count.
- A *rebalance* starts before a running process gets the command to join. It ends when the last moved slot has started.
  All of Tenure's workers are Rust drivers. Helix has a standalone controller, and one JVM for all participants.
- No two works on a slot of Tenure may overlap. The work of a killed worker counts as ended at the signal. The commands
  of `pool run` outlive that signal, so they also exclude each other with a file lock.
- Helix does not promise this with the model OnlineOffline, so its overlaps are only counted.
"""

import itertools
import math
import os
import re
import socket
import statistics
import time
import urllib.request
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import pytest

from cluster import members
from conftest import Start
from drivers import Driver, Event
from ports import free_address, free_port
from processes import Processes
from servers import Servers
from test_witness import OPTION, Agent, agent  # noqa: F401
from waiting import wait_for

SLOT_COUNT = int(os.environ.get("BENCH_SLOTS", "1024"))
WORKER_COUNT = int(os.environ.get("BENCH_WORKERS", "50"))
ROUND_COUNT = int(os.environ.get("BENCH_ROUNDS", "7"))
MEASURED_EVERY = int(os.environ.get("BENCH_EVERY", "5"))
IDLE_SECONDS = int(os.environ.get("BENCH_IDLE_SECONDS", "20"))
HELIX_CLASSPATH = os.environ.get("BENCH_CLASSPATH")

STOP_TARGET_MS = 50
KILL_TARGET_MS = 100
RATIO_TARGET = 0.5

# Rebalances that do not count, so that Helix's JVMs have compiled their code.
WARM_UP_COUNT = 15
# The default of the libraries. The drivers have none.
TTL_MS = 10_000
# Before and after each change, so that neither the setup nor the polling uses the CPU while slots move.
SETTLE_SECONDS = 0.3
POOL = "bench"
COMMAND = "tenure pool run"

pytestmark = pytest.mark.through_agent


@dataclass
class Table:
    title: str
    header: Sequence[str]
    rows: list[Sequence[object]]

    def print(self) -> None:
        print(f"\n{self.title}\n\n| {' | '.join(self.header)} |\n|---|{'--:|' * (len(self.header) - 1)}")
        for row in self.rows:
            print(f"| {' | '.join(map(str, row))} |")


@pytest.fixture(scope="module")
def tables(pytestconfig: pytest.Config) -> dict[str, Table]:
    tables: dict[str, Table] = {}

    @pytestconfig.add_cleanup
    def print_all() -> None:
        print(f"\n{SLOT_COUNT:,} slots, {WORKER_COUNT} workers, {ROUND_COUNT} rounds.", end=" ")
        print(f"1 in {MEASURED_EVERY} workers uses the named interface, and the others use Rust.")
        for table in tables.values():
            table.print()

    return tables


@pytest.fixture
def interfaces(languages: list[str]) -> list[str]:
    return [*languages, COMMAND]


def test_gaps(
    tables: dict[str, Table],
    new_pool: NewPool,
    agent: Agent,  # noqa: F811
    interfaces: list[str],
) -> None:
    title = f"Time without a holder. The medians should be at most {STOP_TARGET_MS} ms and {KILL_TARGET_MS} ms."
    header = "", "median after a stop", "longest", "slots", "median after `kill -9`", "longest", "slots", "targets"
    table = tables["gaps"] = Table(title, header, [])
    for interface in interfaces:
        stopped: list[float] = []
        killed: list[float] = []
        with new_pool(interface, agent) as pool:
            for _ in range(ROUND_COUNT):
                stopped += pool.leave()
                pool.join()
                killed += pool.leave(kills=True)
                pool.join()
        assert stopped and killed, f"no slot passed to {interface}; lower BENCH_EVERY"
        is_met = statistics.median(stopped) <= STOP_TARGET_MS and statistics.median(killed) <= KILL_TARGET_MS
        cells = *summarize(stopped), len(stopped), *summarize(killed), len(killed)
        table.rows.append((interface, *cells, verdict(is_met)))


def test_rebalance(tables: dict[str, Table], new_pool: NewPool, own_processes: Processes) -> None:
    header = "", "median", "longest", "slots moved", "shares", "moves with two works"
    table = tables["rebalance"] = Table("Rebalance after a join.", header, [])

    def measure(title: str, pool: Pool | Helix) -> float:
        for _ in range(WARM_UP_COUNT):
            pool.leave()
            pool.join()
        times, moved_counts, shares, overlap_count = [], [], [], 0
        for _ in range(ROUND_COUNT):
            pool.leave()
            began_ns = pool.join()
            works = pool.works()
            moved = [work for work in works if work.start_ns > began_ns]
            times.append((max(work.start_ns for work in moved) - began_ns) / 1e6)
            moved_counts.append(len({work.slot for work in moved}))
            shares += shares_of(works)
            overlap_count += sum(later in moved for _, later in overlaps(works))
        table.rows.append((title, *summarize(times), span(moved_counts), span(shares), overlap_count))
        return statistics.median(times)

    with new_pool("rust") as pool:
        tenure_ms = measure("Tenure", pool)
    if HELIX_CLASSPATH:
        with closing(Helix(own_processes)) as helix:
            ratio = tenure_ms / measure("Helix", helix)
        table.title += f" Tenure takes {ratio:.2f} of Helix's time."
        table.title += f" The target of {RATIO_TARGET} is {verdict(ratio <= RATIO_TARGET)}."


def test_idle(tables: dict[str, Table], new_pool: NewPool, interfaces: list[str]) -> None:
    with ExitStack() as stack:
        pools = [stack.enter_context(new_pool(interface)) for interface in interfaces]
        before = [count_requests(pool.servers) for pool in pools]
        time.sleep(IDLE_SECONDS)
        counts = [count_requests(pool.servers) - earlier for pool, earlier in zip(pools, before, strict=True)]
    rows = [(f"`{method}`", *(count[method] for count in counts)) for method in sorted(set().union(*counts))]
    title = f"Requests of an idle pool in {IDLE_SECONDS} s. Each message of a stream counts."
    tables["idle"] = Table(title, ("method", *interfaces), [*rows])


def test_the_check_finds_overlaps() -> None:
    first, second, third = Work(0, 7, 10, 20), Work(1, 7, 21, math.inf), Work(2, 7, 30, 40)
    assert overlaps([third, Work(0, 8, 15, 35), second, first]) == [(second, third)]


def summarize(times_ms: Sequence[float]) -> tuple[str, str]:
    return f"{statistics.median(times_ms):,.1f} ms", f"{max(times_ms):,.1f} ms"


def span(counts: Sequence[int]) -> str:
    return " to ".join(map(str, sorted({min(counts), max(counts)})))


def verdict(is_met: bool) -> str:
    return "met" if is_met else "**missed**"


def count_requests(servers: Servers) -> Counter[str]:
    sample = r'^grpc_server_msg_received_total\{grpc_method="(\w+)",grpc_service="([\w.]+)".*\} (\d+)$'
    counts: Counter[str] = Counter()
    for member in servers.members:
        with urllib.request.urlopen(f"{member.metrics_url}/metrics") as response:
            for method, service, count in re.findall(sample, response.read().decode(), re.MULTILINE):
                counts[f"{service}/{method}"] += int(count)
    assert counts, "the metrics have no requests"
    return counts


def now_ns() -> int:
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


@dataclass(frozen=True)
class Work:
    worker: object
    slot: int
    start_ns: int
    end_ns: float

    @property
    def is_running(self) -> bool:
        return self.end_ns == math.inf


def works_of(driver: Driver, killed_ns: float = math.inf) -> list[Work]:
    def key(event: Event) -> tuple[int, int]:
        return event["slot"], event["token"]

    starts = driver.events("slot_started")
    restarted = [work for work, count in Counter(map(key, starts)).items() if count > 1]
    assert not restarted, f"{driver} has restarted the works with these slots and tokens: {restarted}"
    ends = {key(event): event["at_ns"] for event in driver.events("slot_ended")}
    return [Work(e.get("worker", driver), e["slot"], e["at_ns"], ends.get(key(e), killed_ns)) for e in starts]


def overlaps(works: Iterable[Work]) -> list[tuple[Work, Work]]:
    pairs = itertools.pairwise(sorted(works, key=lambda work: (work.slot, work.start_ns)))
    return [(old, new) for old, new in pairs if old.slot == new.slot and new.start_ns < old.end_ns]


def shares_of(works: Iterable[Work], worker_count: int = WORKER_COUNT) -> list[int]:
    """How many slots each worker runs. It is empty unless each slot has exactly one running work."""
    running = [work for work in works if work.is_running]
    if sorted(work.slot for work in running) != list(range(SLOT_COUNT)):
        return []
    shares = list(Counter(work.worker for work in running).values())
    return shares + [0] * (worker_count - len(shares))


class NewPool(Protocol):
    def __call__(self, interface: str, witness: Agent | None = None) -> AbstractContextManager[Pool]: ...


@pytest.fixture
def new_pool(start: Start, servers: Servers, own_processes: Processes, program: Path) -> NewPool:
    @contextmanager
    def new_pool(interface: str, witness: Agent | None = None) -> Iterator[Pool]:
        # Without a witness, the pool gets a cluster of its own, whose metrics then count nothing else.
        cluster = servers if witness else Servers(own_processes, program, members(3))
        cluster.start()
        with closing(Pool(cluster, start, interface, witness)) as pool:
            pool.fill()
            yield pool
            pool.assert_no_overlap()

    return new_pool


class Pool:
    """A pool of Tenure, with its workers."""

    def __init__(self, servers: Servers, start: Start, interface: str, witness: Agent | None) -> None:
        self.servers = servers
        self._start, self._interface, self._witness = start, interface, witness
        self._name = interface.replace(" ", "-")
        self._workers: list[Driver] = []
        self._measured: set[Driver] = set()
        self._past_works: list[Work] = []

    def fill(self) -> None:
        """Which workers receive slots depends on their age. So they join in turn, and the measured ones are spread."""
        # At the full size, the first workers would start thousands of works only to stop them again.
        self._resize(WORKER_COUNT)
        for later_count in reversed(range(WORKER_COUNT)):
            self._add("rust" if later_count % MEASURED_EVERY else self._interface)
            self._workers[-1].expect("slot_started")
        self._resize(SLOT_COUNT)
        self._wait_until_even()

    def join(self) -> int:
        """Adds a worker, and returns when it began to join."""
        began_ns = self._add(self._interface, SETTLE_SECONDS)
        self._wait_until_even()
        return began_ns

    def leave(self, kills: bool = False) -> list[float]:
        """Removes the newest worker, and returns the gaps in milliseconds."""
        time.sleep(SETTLE_SECONDS)
        worker = self._workers.pop()
        began_ns = now_ns()
        if kills:
            worker.crash()
        elif isinstance(worker, CommandWorker):
            worker.stop()
        else:
            worker.call("shutdown")
        self._wait_until_even()
        worker.crash()
        old_works = works_of(worker, began_ns if kills else math.inf)
        self._past_works += old_works
        ends = {work.slot: work.end_ns for work in old_works if work.end_ns >= began_ns}
        moved = [work for work in self._works_of_present() if work.start_ns > began_ns]
        assert sorted(work.slot for work in moved) == sorted(ends), "other slots than those of the worker have moved"
        return [(work.start_ns - ends[work.slot]) / 1e6 for work in moved if work.worker in self._measured]

    def works(self) -> list[Work]:
        return self._past_works + self._works_of_present()

    def assert_no_overlap(self) -> None:
        assert not overlaps(self.works())
        assert not [event for worker in self._measured for event in worker.events("slot_overlaps")]

    def close(self) -> None:
        # Otherwise, the last workers would start all slots while the others are killed.
        self._resize(1)
        for worker in {*self._workers, *self._measured}:
            worker.crash()

    def _resize(self, slot_count: int) -> None:
        self.servers.tenure("pool", "set", self._name, f"--slots={slot_count}")

    def _add(self, interface: str, pause_seconds: float = 0) -> int:
        worker = CommandWorker(self.servers, self._name) if interface == COMMAND else self._start_driver(interface)
        self._workers.append(worker)
        if interface == self._interface:
            self._measured.add(worker)
        time.sleep(pause_seconds)
        began_ns = now_ns()
        if interface != COMMAND:
            worker.call("pool_work", pool=self._name, ttl_ms=TTL_MS)
        return began_ns

    def _start_driver(self, language: str) -> Driver:
        flags, wrapper = (OPTION, self._witness.wrapper) if self._witness else ((), ())
        driver = self._start(language, *flags, endpoints=self.servers.addresses, wrapper=wrapper)
        # This shows that the process runs, and sends no request.
        driver.call("slot_finish")
        return driver

    def _works_of_present(self) -> list[Work]:
        return [work for worker in self._workers for work in works_of(worker)]

    def _wait_until_even(self) -> None:
        def is_even() -> bool:
            shares = shares_of(self._works_of_present(), len(self._workers))
            return bool(shares) and max(shares) - min(shares) <= 1

        time.sleep(SETTLE_SECONDS)
        wait_for("even shares", is_even)


class CommandWorker(Driver):
    """`tenure pool run`, whose commands print the events of a driver. It joins when it starts."""

    # A report starts no process, because that would add to the gap. `read` waits on a pipe that stays empty.
    # The trap comes after the pipe, because Bash fails to run it while it parses a process substitution.
    _SCRIPT = r"""
        offset_ns=$1
        report() {
            printf '{"event": "%s", "slot": %d, "token": %d, "at_ns": %d}\n' \
                "$1" "$TENURE_SLOT" "$TENURE_TOKEN" $((${EPOCHREALTIME/[.,]} * 1000 + offset_ns))
        }
        exec <> <(:) 9>"$2/slot-$TENURE_SLOT"
        trap 'report slot_ended; exit' TERM
        report slot_started
        flock --nonblock 9
        [ $? != 1 ] || report slot_overlaps
        while :; do read -t 5; done
    """

    def __init__(self, servers: Servers, pool: str) -> None:
        # Bash can read only the wall clock. A pause between the two readings makes the difference too small.
        offset_ns = max(now_ns() - time.time_ns() for _ in range(100))
        command = "bash", "-c", self._SCRIPT, "work", str(offset_ns), str(servers.directory)
        words = "tenure", f"--endpoints={servers.endpoints}", "pool", "run", pool, "--quiet", "--", *command
        super().__init__(COMMAND, words)

    def stop(self) -> None:
        self._child.terminate()
        self.finish()


class Helix:
    """A cluster of Helix, with the methods of `Pool`. The same participant leaves and joins again."""

    def __init__(self, processes: Processes) -> None:
        java = "java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", f"--class-path={HELIX_CLASSPATH}"
        zookeeper = start_zookeeper(processes, java)
        sizes = str(SLOT_COUNT), str(WORKER_COUNT)
        self._driver = Driver("helix", [*java, "tenure.Participants", zookeeper, POOL, *sizes])
        self._driver.call("create")
        self._driver.call("join_all")
        main = "org.apache.helix.controller.HelixControllerMain"
        processes.start("controller", *java, main, "--zkSvr", zookeeper, "--cluster", POOL, "--mode", "STANDALONE")
        self._wait_until_stable(WORKER_COUNT)

    def join(self) -> int:
        self._driver.call("prepare", worker=WORKER_COUNT - 1)
        time.sleep(SETTLE_SECONDS)
        began_ns = now_ns()
        self._driver.call("join", worker=WORKER_COUNT - 1)
        self._wait_until_stable(WORKER_COUNT)
        return began_ns

    def leave(self) -> None:
        self._driver.call("leave", worker=WORKER_COUNT - 1)
        self._wait_until_stable(WORKER_COUNT - 1)

    def works(self) -> list[Work]:
        return works_of(self._driver)

    def close(self) -> None:
        self._driver.crash()

    def _wait_until_stable(self, worker_count: int) -> None:
        """Helix need not reach even shares. So all participants must have slots, and none may move for a while."""

        def is_stable() -> bool:
            works = self.works()
            time.sleep(SETTLE_SECONDS)
            shares = shares_of(works, worker_count)
            return len(shares) == worker_count and min(shares) > 0 and works == self.works()

        time.sleep(SETTLE_SECONDS)
        wait_for("Helix to stop moving slots", is_stable)


def start_zookeeper(processes: Processes, java: Sequence[str]) -> str:
    """Returns the addresses of three servers. They have the timeouts of ZooKeeper's sample configuration."""
    ports = {number: free_port() for number in (1, 2, 3)}
    shared = ["tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0", "admin.enableServer=false"]
    shared += [f"server.{number}={free_address()}:{free_port()};127.0.0.1:{port}" for number, port in ports.items()]
    for number in ports:
        directory = processes.directory / f"zookeeper-{number}"
        directory.mkdir()
        (directory / "myid").write_text(str(number))
        (directory / "zoo.cfg").write_text("\n".join([f"dataDir={directory}", *shared]))
        processes.start("zookeeper", *java, "org.apache.zookeeper.server.quorum.QuorumPeerMain", directory / "zoo.cfg")

    def serves(port: int) -> bool:
        with socket.create_connection(("127.0.0.1", port)) as connection:
            connection.sendall(b"srvr")
            return re.search("Mode: (leader|follower)", connection.makefile().read()) is not None

    wait_for("ZooKeeper's quorum", lambda: all(map(serves, ports.values())))
    return ",".join(f"127.0.0.1:{port}" for port in ports.values())
