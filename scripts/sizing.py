#!/usr/bin/env python3
"""Runs a load of docs/operations/sizing.md on three new members on this machine, and prints Markdown tables. Needs Linux.

small, medium and large fill the store, and then run three generators at the same time, through etcd's API:
- Each client has a connection and an equal share of the leases, rounded up. It sends their renewals together, as etcd's client does.
- Puts and linearizable gets arrive at even intervals on all members. The puts use 10,000 keys and the gets 1,000, with values of 256 bytes.
- The rest of the data is keys with one version each. The history of the puts completes the data size by the end of the run.

million runs `tenure bench failover`. While it holds the leases, this script kills the leader with SIGKILL, and restarts it later.

Options reduce a load that this machine cannot carry, and the output names them. The data goes to TMPDIR. The exit code is 1 if a goal is
missed, and 2 if memory, disk space or file descriptors do not suffice.
"""

import base64
import contextlib
import json
import math
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from argparse import ArgumentParser, Namespace, RawDescriptionHelpFormatter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NoReturn

MIB = 1 << 20
SIZES = {
    "small": dict(connections=1_000, leases=1_000, writes=50, reads=200, data_mib=100, memory_mib=2048, quota_mib=256),
    "medium": dict(connections=5_000, leases=20_000, writes=500, reads=2_000, data_mib=500, memory_mib=4096, quota_mib=1024),
    "large": dict(connections=15_000, leases=100_000, writes=2_000, reads=10_000, data_mib=4096, memory_mib=20480, quota_mib=6144),
}
# With this retention, the second half of the run includes compactions.
MIXED = dict(seconds=600, retention_s=300)
MILLION = dict(leases=1_000_000, batch=10_000, ttl_s=20, down_s=10)
HELP = dict(
    connections="clients that hold leases",
    leases="leases of all clients",
    writes="puts a second",
    reads="gets a second",
    data_mib="IN USE at the end",
    memory_mib="memory limit of each member",
    quota_mib="quota of the store",
    seconds="length of the measurement",
    retention_s="history that automatic compaction keeps",
    batch="leases per renewal message",
    ttl_s="TTL of the leases",
    down_s="time until the killed member restarts",
)
# What one put adds to IN USE.
PUT_BYTES = 428
# The most puts that one transaction can have.
TXN_PUTS = 128
# A generator must reach this share of its rate.
RATE_MIN = 0.98
# The run ends before less memory or disk space than this is free.
RESERVE_MIB = 1536
IN_USE = "etcd_mvcc_db_total_size_in_use_in_bytes"
# The user's settings could lead a request to another server.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("TENURE_", "ETCD"))}
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory() as directory, contextlib.closing(Cluster(options, Path(directory))) as cluster:
        is_met = million(cluster, options) if options.load == "million" else mixed(cluster, options)
    sys.exit(0 if is_met else "a goal was missed")


def parse_options() -> Namespace:
    parser = ArgumentParser(description=__doc__, formatter_class=RawDescriptionHelpFormatter)
    loads = parser.add_subparsers(dest="load", required=True)
    defaults = {name: size | MIXED for name, size in SIZES.items()} | {"million": MILLION}
    for name, values in defaults.items():
        load = loads.add_parser(name)
        load.add_argument("--program", default=os.environ.get("TENURE_BIN", "target/release/tenure"), help="or TENURE_BIN [%(default)s]")
        load.add_argument("--generator", default=os.environ.get("TENURE_LOAD_BIN"), help="or TENURE_LOAD_BIN: another program for the load")
        for option, value in values.items():
            load.add_argument(flag(option), type=positive, default=value, metavar="N", help=f"{HELP[option]} [%(default)s]")
    options = parser.parse_args()
    options.generator = options.generator or options.program
    for program in options.program, options.generator:
        if not shutil.which(program):
            parser.error(f"no such program: {program}")
    print(f"## The load `{options.load}`, on {len(os.sched_getaffinity(0))} cores\n")
    for option, value in defaults[options.load].items():
        chosen = getattr(options, option)
        print(f"- {flag(option)} {chosen:,}" + (f" **instead of {value:,}**" if chosen != value else ""), flush=True)
    return options


def mixed(cluster: Cluster, options: Namespace) -> bool:
    # Periodic compaction runs ten times per retention.
    history_mib = options.writes * min(options.seconds, 1.1 * options.retention_s) * PUT_BYTES / MIB
    data_mib = max(options.data_mib, history_mib)
    require(memory_mib=3 * (1.3 * data_mib + 256) + options.connections / 10, disk_mib=3 * (1.4 * data_mib + 512))
    allow_files(options.connections + 1000)
    cluster.start(
        f"--quota-backend-bytes={options.quota_mib * MIB}",
        f"--memory-limit-bytes={options.memory_mib * MIB}",
        f"--auto-compaction-retention={options.retention_s}s",
    )
    fill(cluster, (data_mib - history_mib) * MIB)

    def generate(workload: str, rate: float, *flags: str) -> None:
        goals = ["--goal=errors<=0", f"--goal=throughput_per_s>={RATE_MIN * rate:.1f}"]
        cluster.generate(workload, f"--duration={options.seconds}s", "--connections=3", *flags, *goals)

    share = math.ceil(options.leases / options.connections)
    leases = share * options.connections
    generate("clients", leases * 3 / 10, f"--clients={options.connections}", f"--leases-per-client={share}", "--pipeline", "--goal=lost<=0")
    # After the grants, all three generators warm up for about 6 s.
    cluster.wait_for_grants(leases)
    generate("put", options.writes, f"--rate={options.writes}", "--in-flight=510")
    generate("get", options.reads, f"--rate={options.reads}", "--keys=1000", "--in-flight=510")
    cluster.sleep(min(6, options.seconds))
    elections = cluster.measure("mixed load", lambda: cluster.sleep(options.seconds))
    return cluster.report() and elections == 0


def fill(cluster: Cluster, size: float) -> None:
    say("filling the store")
    leader = cluster.leader()
    value = base64.b64encode(os.urandom(256)).decode()

    def write(number: int) -> None:
        keys = (base64.b64encode(b"fill/%030d" % (number * TXN_PUTS + at)).decode() for at in range(TXN_PUTS))
        puts = ",".join(f'{{"request_put":{{"key":"{key}","value":"{value}"}}}}' for key in keys)
        HTTP.open(f"{leader.url}/v3/kv/txn", f'{{"success":[{puts}]}}'.encode(), timeout=60).read()

    written = 0
    with ThreadPoolExecutor(8) as pool:
        while (missing := size - leader.metrics()[IN_USE]) > 0:
            count = min(500, math.ceil(missing / TXN_PUTS / PUT_BYTES))
            list(pool.map(write, range(written, written + count)))
            written += count
            cluster.check()


def million(cluster: Cluster, options: Namespace) -> bool:
    require(memory_mib=768 + options.leases / 500, disk_mib=1536 + options.leases / 500)
    cluster.start()
    before_s = options.ttl_s / 2
    after_s = options.down_s + 1.25 * options.ttl_s
    flags = [f"--leases={options.leases}", f"--batch={options.batch}", f"--ttl={options.ttl_s}s"]
    cluster.generate("failover", *flags, f"--duration={math.ceil(before_s + after_s)}s", "--goal=errors<=0")
    cluster.measure("grants", lambda: cluster.wait_for_grants(options.leases))
    cluster.measure("renewals", lambda: cluster.sleep(before_s))

    def fail_over() -> None:
        end = time.monotonic() + after_s
        leader = cluster.leader()
        leader.kill()
        elected_s = timed(cluster.leader)
        cluster.sleep(options.down_s - elected_s)
        leader.start()
        served_s = timed(lambda: cluster.wait_until(f"{leader.name} serves", leader.serves))
        print(f"\nThe leader {leader.name} was killed, and another member led {elected_s:.1f} s later.")
        print(f"{leader.name} served a linearizable read {served_s:.1f} s after its restart.")
        cluster.sleep(end - time.monotonic())

    cluster.measure("failover", fail_over)
    cluster.measure("expiry", cluster.wait_for_generators)
    return cluster.report()


class Process:
    """It is reaped only by `kill`, so that its CPU time stays readable after it has exited."""

    def __init__(self, name: str, command: list[str]) -> None:
        self.name = name
        self.command = command
        self.child: subprocess.Popen[bytes] | None = None
        self.killed_cpu_s = 0.0

    @property
    def pid(self) -> int:
        assert self.child
        return self.child.pid

    def start(self) -> None:
        self.child = subprocess.Popen(self.command, env=ENVIRONMENT, stdout=subprocess.DEVNULL)

    def kill(self) -> None:
        assert self.child
        self.killed_cpu_s = self.cpu_s()
        self.child.kill()
        self.child.wait()
        self.child = None

    def exit_code(self) -> int | None:
        exited = self.child and os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        return exited.si_status if exited else None

    def cpu_s(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return self.killed_cpu_s + (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def memory_mib(self, field: str) -> float:
        return read_mib(f"/proc/{self.pid}/status", field)


class Member(Process):
    def __init__(self, name: str, command: list[str], url: str, directory: Path) -> None:
        flags = [f"--name={name}", f"--data-dir={directory}", f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
        super().__init__(name, command + flags)
        self.url = url
        self.directory = directory

    def metrics(self) -> dict[str, float]:
        lines = HTTP.open(f"{self.url}/metrics", timeout=60).read().decode().splitlines()
        return {name: float(value) for name, _, value in (line.rpartition(" ") for line in lines if line and line[0] != "#")}

    def term(self) -> int:
        return int(json.load(HTTP.open(f"{self.url}/v3/maintenance/status", b"{}", timeout=60))["raftTerm"])

    def serves(self) -> bool:
        with contextlib.suppress(OSError):
            return bool(HTTP.open(f"{self.url}/v3/kv/range", b'{"key":"none"}', timeout=1).read())
        return False

    def disk_mib(self) -> int:
        du = subprocess.run(["du", "-sm", self.directory], capture_output=True)
        return int(du.stdout.split()[0])


class Cluster:
    """The members and the generators of their load."""

    def __init__(self, options: Namespace, directory: Path) -> None:
        self.options = options
        self.directory = directory
        self.members: list[Member] = []
        self.generators: list[Process] = []
        self.rows: list[str] = []

    def start(self, *flags: str) -> None:
        with contextlib.ExitStack() as stack:
            urls = ["http://%s:%d" % stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname() for _ in range(6)]
        peers = dict(zip(["n1", "n2", "n3"], urls[3:]))
        command = [self.options.program, "serve", "--log-level=warn", *flags]
        command.append("--initial-cluster=" + ",".join(f"{name}={peer}" for name, peer in peers.items()))
        for (name, peer), url in zip(peers.items(), urls):
            peer_flags = [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
            self.members.append(Member(name, command + peer_flags, url, self.directory / name))
            self.members[-1].start()
        self.wait_until("the members serve", lambda: all(member.serves() for member in self.members))

    def close(self) -> None:
        processes = [process for process in self.generators + self.members if process.child]
        # Otherwise, the last members would warn that the first ones are gone.
        for process in processes:
            os.kill(process.pid, signal.SIGSTOP)
        for process in processes:
            process.kill()

    def generate(self, workload: str, *flags: str) -> None:
        endpoints = ",".join(member.url for member in self.members)
        command = [self.options.generator, "bench", workload, *flags, "--keep", f"--endpoints={endpoints}"]
        command.append(f"--json={self.result(workload)}")
        self.generators.append(Process(workload, command))
        self.generators[-1].start()

    def result(self, workload: str) -> Path:
        return self.directory / f"{workload}.json"

    def leader(self) -> Member:
        def find() -> Member | None:
            return next((member for member in self.members if member.child and member.metrics()["etcd_server_is_leader"]), None)

        return self.wait_until("a member leads", find)

    def check(self) -> None:
        require(memory_mib=0, disk_mib=0)
        for process in self.members + self.generators:
            if process.exit_code() is not None and not self.result(process.name).exists():
                sys.exit(f"{process.name} has exited with {process.exit_code()}")

    def wait_until[T](self, what: str, find: Callable[[], T | None], timeout_s: float = 300) -> T:
        end = time.monotonic() + timeout_s
        while not (found := find()):
            self.check()
            if time.monotonic() > end:
                sys.exit(f"timed out while waiting until {what}")
            time.sleep(0.1)
        return found

    def sleep(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self.wait_until("the time is over", lambda: time.monotonic() >= end, math.inf)

    def wait_for_grants(self, count: int) -> None:
        self.wait_until("all leases are granted", lambda: self.members[0].metrics()["tenure_lease_grants_total"] >= count)

    def wait_for_generators(self) -> None:
        self.wait_until("the generators exit", lambda: all(process.exit_code() is not None for process in self.generators), math.inf)

    def measure(self, phase: str, run: Callable[[], None]) -> int:
        """Adds a row for each process to the report. Returns the number of elections."""
        say(f"measuring: {phase}")
        term = self.leader().term()
        before = {process: process.cpu_s() for process in self.members + self.generators}
        seconds = timed(run)
        cores = {process: (process.cpu_s() - cpu_s) / seconds for process, cpu_s in before.items()}
        leader = self.leader()
        elections = leader.term() - term
        self.rows.append(f"| **{phase}**: {seconds:.0f} s, elections: {elections} | {sum(cores.values()):.2f} | | | | |")
        for member in self.members:
            sizes = [member.memory_mib("RssAnon"), member.memory_mib("VmHWM"), member.disk_mib(), member.metrics()[IN_USE] / MIB]
            cells = " | ".join(f"{size:,.0f}" for size in sizes)
            self.rows.append(f"| {member.name}{', leader' if member is leader else ''} | {cores[member]:.2f} | {cells} |")
        self.rows.append(f"| generators | {sum(cores[process] for process in self.generators):.2f} | | | | |")
        return elections

    def report(self) -> bool:
        """Returns whether the generators have met their goals."""
        self.wait_for_generators()
        self.check()
        print("\n| | CPU, cores | memory without mapped files, MiB | peak of all memory, MiB | disk, MiB | IN USE, MiB |")
        print("|---|--:|--:|--:|--:|--:|", *self.rows, "", sep="\n")
        command = [self.options.generator, "bench", "report", *(self.result(process.name) for process in self.generators)]
        for line in subprocess.check_output(command, env=ENVIRONMENT, text=True).splitlines():
            # Each generator would count the cost of the whole load as its own.
            if not line.startswith(("| server CPU", "| disk writes each", "| memory")):
                print(line)
        return all(process.exit_code() == 0 for process in self.generators)


def require(memory_mib: float, disk_mib: float) -> None:
    """Exits unless this much is free in addition to the reserve."""
    directory = tempfile.gettempdir()
    for what, needed, free in [
        ("memory", memory_mib, read_mib("/proc/meminfo", "MemAvailable")),
        (f"disk space in {directory}", disk_mib, shutil.disk_usage(directory).free / MIB),
    ]:
        if free < needed + RESERVE_MIB:
            refuse(f"too little {what}: {needed + RESERVE_MIB:,.0f} MiB must be free, but {free:,.0f} MiB are; reduce --data-mib or --leases")


def allow_files(count: int) -> None:
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit < count:
        refuse(f"a process may open {limit:,} files, but needs {count:,}; raise `ulimit -Hn`, or reduce --connections")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))


def read_mib(path: str, field: str) -> float:
    return int(Path(path).read_text().partition(f"{field}:")[2].split()[0]) / 1024


def timed(function: Callable[[], object]) -> float:
    start = time.monotonic()
    function()
    return time.monotonic() - start


def say(text: str) -> None:
    print(f"sizing: {time.strftime('%T')} {text}", file=sys.stderr)


def refuse(why: str) -> NoReturn:
    say(why)
    sys.exit(2)


def flag(option: str) -> str:
    return "--" + option.replace("_", "-")


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError
    return int(text)


if __name__ == "__main__":
    main()
