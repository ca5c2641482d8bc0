#!/usr/bin/env python3
"""Measures a fleet of agents on three new members on this machine. Needs Linux, and free ports from 20000 to 23000 on loopback.

bench runs `tenure bench fleet`, and passes further arguments to it. With --faults, it kills the leader in one phase, and restarts all
members in the next.

clients runs `tenure bench clients --library` in several processes, and kills the leader while all their clients renew.

real starts each agent as a process. It registers 17 instances, and has a blocking query for each of 20 services. If CONSUL_BIN is set,
the same follows with three Consul servers and Consul's agents. The CPU time of servers without agents is subtracted.

TENURE_BIN chooses the program. The default is the release build.
"""

import base64
import contextlib
import itertools
import json
import os
import resource
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from argparse import ArgumentParser, RawDescriptionHelpFormatter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

TENURE = os.environ.get("TENURE_BIN", str(Path(__file__).parent.parent / "target/release/tenure"))
MEMBERS = range(3)
# Each process of clients uses another one. Above about 14,000 connections to one address and port, Linux searches long for a source port.
ADDRESSES = [f"127.0.0.{number}" for number in range(1, 21)]
OWN_COUNT, USED_COUNT = 17, 20
# During a failover, a client can have three connections, and the hard limit of open files can be as low as 20,000.
CLIENTS_PER_PROCESS = 6000
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))

type Process = subprocess.Popen[bytes]


class Processes(contextlib.ExitStack):
    """Kills its processes at the end, and then deletes their folder."""

    def __init__(self) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))

    def start(self, name: str, *command: object) -> Process:
        with (self.folder / f"{name}.log").open("a") as log:
            process = subprocess.Popen([str(word) for word in command], cwd=self.folder, stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)
        return process


def endpoints(address: str = ADDRESSES[0]) -> str:
    return ",".join(f"{address}:{20000 + member}" for member in MEMBERS)


def call(port: int, path: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    return json.load(OPENER.open(f"http://127.0.0.1:{port}{path}", data, timeout=30))


def wait_until(is_done: Callable[[], object]) -> None:
    end = time.monotonic() + 120
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            if is_done():
                return
        time.sleep(0.2)
    sys.exit("a process did not get ready within 2 minutes")


def start_member(processes: Processes, member: int) -> Process:
    peers = [f"http://127.0.0.1:{20010 + one}" for one in MEMBERS]
    urls = ",".join(f"http://{address}:{20000 + member}" for address in ADDRESSES)
    return processes.start(
        f"m{member}", TENURE, "serve", f"--name=m{member}", f"--listen-client-urls={urls}",
        f"--listen-peer-urls={peers[member]}", f"--initial-advertise-peer-urls={peers[member]}",
        "--initial-cluster=" + ",".join(f"m{one}={peers[one]}" for one in MEMBERS),
    )


def start_members(processes: Processes) -> list[Process]:
    members = [start_member(processes, member) for member in MEMBERS]
    wait_until(lambda: all(call(20000 + member, "/health") for member in MEMBERS))
    return members


def bench(arguments: list[str]) -> int:
    with Processes() as processes:
        members = start_members(processes)
        faults = {b"stop one member": kill_leader, b"restart all members": restart_all}
        command = [TENURE, "bench", "fleet", f"--endpoints={endpoints()}", "--keep", *arguments]
        # The benchmark shows its phases only on a terminal.
        screen, terminal = os.openpty()
        with subprocess.Popen(command, stderr=terminal) as run, contextlib.suppress(OSError):
            os.close(terminal)
            while progress := os.read(screen, 4096):
                os.write(sys.stderr.fileno(), progress)
                for request in [request for request in faults if request in progress]:
                    time.sleep(1)
                    faults.pop(request)(processes, members)
        return run.returncode


def hold_clients(count: int, ttl_s: int) -> int:
    def have_all_leases() -> bool:
        time.sleep(2)
        for number, run in enumerate(runs):
            if run.poll() is not None:
                sys.exit((processes.folder / f"c{number}.log").read_text())
        return len(call(20000, "/v3/lease/leases", {}).get("leases", [])) == count

    with Processes() as processes:
        members = start_members(processes)
        before_mib = memory_mib(members, "RssAnon")
        command = [TENURE, "bench", "clients", "--library", "--keep", "--goal=lost<=0"]
        command += [f"--ttl={ttl_s}s", f"--duration={4 * ttl_s // 3}s"]
        counts = [min(CLIENTS_PER_PROCESS, count - first) for first in range(0, count, CLIENTS_PER_PROCESS)]
        runs = [
            processes.start(f"c{number}", *command, f"--clients={one}", f"--endpoints={endpoints(address)}")
            for number, (one, address) in enumerate(zip(counts, itertools.cycle(ADDRESSES)))
        ]
        wait_until(have_all_leases)
        time.sleep(ttl_s / 3)
        print(f"members, % of a core: {100 * cpu_share(members, ttl_s / 3):.0f}")
        kib = (memory_mib(members, "RssAnon") - before_mib) * 1024 * len(members) / count
        print(f"memory of the median member for each of its clients, KiB: {kib:.1f}")
        kill_leader(processes, members)
        failed = [number for number, run in enumerate(runs) if run.wait()]
        for number in failed:
            print((processes.folder / f"c{number}.log").read_text())
        print("leases were lost" if failed else f"all {count} clients have kept their leases")
        return len(failed)


def kill_leader(_: Processes, members: list[Process]) -> None:
    statuses = [call(20000 + member, "/v3/maintenance/status", {}) for member in MEMBERS]
    members[[one["header"]["member_id"] for one in statuses].index(statuses[0]["leader"])].kill()


def restart_all(processes: Processes, members: list[Process]) -> None:
    for process in members:
        process.kill()
    for member, process in enumerate(members):
        process.wait()
        start_member(processes, member)


def cpu_share(servers: list[Process], seconds: float) -> float:
    """The part of a core that these processes use, from the exact times of their threads."""

    def times() -> dict[Path, int]:
        files = [file for one in servers for file in Path(f"/proc/{one.pid}/task").glob("*/schedstat")]
        return {file: int(file.read_text().split()[0]) for file in files}

    before = times()
    time.sleep(seconds)
    return sum(ns - before.get(file, 0) for file, ns in times().items()) / 1e9 / seconds


def memory_mib(agents: list[Process], field: str) -> float:
    lines = [line.split() for one in agents for line in Path(f"/proc/{one.pid}/status").read_text().splitlines()]
    return statistics.median(int(words[1]) for words in lines if words[0] == f"{field}:") / 1024


def received_count() -> float:
    pages = [OPENER.open(f"http://127.0.0.1:{20000 + member}/metrics").read().decode() for member in MEMBERS]
    lines = [line for page in pages for line in page.splitlines() if line.startswith("grpc_server_msg_received_total")]
    return sum(float(line.split()[-1]) for line in lines)


def service_files(processes: Processes, agent_count: int) -> Iterator[tuple[int, Path]]:
    """The services `s0` and up get 34 instances each."""
    for agent in range(agent_count):
        names = [f"s{(agent * OWN_COUNT + at) % max(agent_count // 2, USED_COUNT)}" for at in range(OWN_COUNT)]
        file = processes.folder / f"a{agent}.json"
        file.write_text(json.dumps({"services": [{"name": name, "port": 8080} for name in names]}))
        yield agent, file


def block_queries(processes: Processes, agent_count: int) -> None:
    for agent in range(agent_count):
        for at in range(USED_COUNT):
            path = f"/v1/health/service/s{(agent + at) % max(agent_count // 2, USED_COUNT)}"
            index = OPENER.open(f"http://127.0.0.1:{21000 + agent}{path}").headers["X-Consul-Index"]
            connection = processes.enter_context(socket.create_connection(("127.0.0.1", 21000 + agent)))
            connection.sendall(f"GET {path}?index={index}&wait=10m HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())


def fill_catalog(instance_count: int) -> None:
    value = base64.b64encode(b'{"address":"10.0.0.1","port":8080,"tags":["v1","prod"]}').decode()
    for first in range(0, instance_count, 100):
        keys = [f"/services/other-{number // 34}/{number}" for number in range(first, first + 100)]
        puts = [{"request_put": {"key": base64.b64encode(key.encode()).decode(), "value": value}} for key in keys]
        call(20000, "/v3/kv/txn", {"success": puts})


def measure(name: str, servers: list[Process], start_agents: Callable[[], list[Process]], seconds: float) -> None:
    time.sleep(10)
    base = cpu_share(servers, seconds / 3)
    agents = start_agents()
    time.sleep(20)
    before = received_count() if name == "Tenure" else None
    share = cpu_share(servers, seconds)
    print(f"{name}: servers without agents, % of a core: {100 * base:.2f}")
    print(f"{name}: server CPU per idle agent, µs/s: {1e6 * (share - base) / len(agents):.0f}")
    if before is not None:
        print(f"{name}: requests of an idle agent, 1/s: {(received_count() - before) / seconds / len(agents):.2f}")
    print(f"{name}: CPU of an idle agent, µs/s: {1e6 * cpu_share(agents, seconds / 6) / len(agents):.0f}")
    print(f"{name}: median agent, MiB: {memory_mib(agents, 'RssAnon'):.1f} private, {memory_mib(agents, 'VmRSS'):.1f} resident")


def run_agents(processes: Processes, count: int, command: Callable[[int, Path], list[object]]) -> list[Process]:
    agents = []
    for agent, file in service_files(processes, count):
        agents.append(processes.start(f"a{agent}", *command(agent, file)))
        wait_until(lambda: call(21000 + agent, "/v1/status/leader"))
    time.sleep(10)
    block_queries(processes, count)
    return agents


def real_tenure(count: int, instance_count: int, seconds: float) -> None:
    def command(agent: int, file: Path) -> list[object]:
        return [
            TENURE, "agent", f"--endpoints={endpoints()}", f"--node=a{agent:03}", f"--state-dir=a{agent}",
            f"--listen={21000 + agent}", "--dns=off", "--services", file,
        ]

    with Processes() as processes:
        members = start_members(processes)
        fill_catalog(instance_count)
        measure("Tenure", members, lambda: run_agents(processes, count, command), seconds)


def real_consul(consul: str, count: int, seconds: float) -> None:
    def command(number: int, *flags: object) -> list[object]:
        return [
            consul, "agent", f"-node=n{number}", f"-data-dir=n{number}", "-bind=127.0.0.1", f"-http-port={21000 + number}",
            f"-serf-lan-port={22000 + number}", "-serf-wan-port=-1", "-dns-port=-1", "-retry-join=127.0.0.1:22990",
            "-retry-interval=1s", "-log-level=warn", "-hcl=disable_update_check = true", "-disable-host-node-id", *flags,
        ]

    with Processes() as processes:
        flags = [("-server", "-bootstrap-expect=3", f"-server-port={20010 + one}") for one in MEMBERS]
        servers = [processes.start(f"s{one}", *command(990 + one, *flags[one])) for one in MEMBERS]
        wait_until(lambda: call(21990, "/v1/status/leader"))
        agents = lambda: run_agents(processes, count, lambda agent, file: command(agent, "-config-file", file))
        measure("Consul", servers, agents, seconds)


def main() -> int:
    parser = ArgumentParser(description=__doc__, formatter_class=RawDescriptionHelpFormatter)
    modes = parser.add_subparsers(dest="mode", required=True)
    modes.add_parser("bench")
    clients = modes.add_parser("clients")
    clients.add_argument("--clients", type=int, default=30_000)
    clients.add_argument("--ttl", type=int, default=120, help="in seconds; all clients connect within a third of it")
    real = modes.add_parser("real")
    real.add_argument("--agents", type=int, default=100, choices=range(1, 991), metavar="N")
    real.add_argument("--instances", type=int, default=170_000, help="further instances in Tenure's catalog")
    real.add_argument("--seconds", type=float, default=60, help="how long the CPU time is measured")
    options, rest = parser.parse_known_args()
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    if options.mode == "bench":
        return bench(rest)
    parser.parse_args()
    if options.mode == "clients":
        return hold_clients(options.clients, options.ttl)
    real_tenure(options.agents, options.instances, options.seconds)
    if consul := os.environ.get("CONSUL_BIN"):
        real_consul(consul, options.agents, options.seconds)
    return 0


if __name__ == "__main__":
    sys.exit(main())
