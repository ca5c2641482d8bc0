"""Measures how soon the next holder has a lock, after a release and after `kill -9`. It is no test, so name it:

TENURE_BIN=target/release/tenure clients/scenarios/run.sh bench_takeover.py -q -s
"""

import statistics
import subprocess
import time
from collections.abc import Callable

from conftest import Start
from servers import Servers
from test_witness import OPTION, Agent, agent  # noqa: F401

ROUNDS = 15
TTL_MS = 10_000


def report(what: str, measure: Callable[[bool], float]) -> None:
    rounds = [(measure(False) * 1000, measure(True) * 1000) for _ in range(ROUNDS)]
    released, killed = (statistics.median(times) for times in zip(*rounds, strict=True))
    print(f"\n{what}: median {released:.1f} ms after a release, {killed:.1f} ms after kill -9")


def test_library(servers: Servers, start: Start, agent: Agent, language: str, name: str) -> None:  # noqa: F811
    waiter = start(language)
    waiter.open(TTL_MS)

    def measure(kills: bool) -> float:
        holder = start(language, *OPTION, wrapper=agent.wrapper)
        holder.open(TTL_MS)
        for op in "lock", "unlock", "lock":
            holder.call(op, name=name)
        waiter.send("lock", name=name)
        servers.wait_for_length(name, 2)
        began = time.monotonic()
        if kills:
            holder.crash()
        else:
            holder.call("unlock", name=name)
        took: float = waiter.ok()["received"] - began
        waiter.call("unlock", name=name)
        holder.crash()
        return took

    report(language, measure)


def test_command(servers: Servers, name: str) -> None:
    def run(*command: str) -> subprocess.Popen[bytes]:
        words = ["tenure", f"--endpoints={servers.endpoints}", "lock", "run", name, "--quiet", "--", *command]
        return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def measure(kills: bool) -> float:
        with run("sh", "-c", "echo; exec cat") as holder:
            assert holder.stdin and holder.stdout and holder.stdout.readline()
            with run("echo") as waiter:
                servers.wait_for_length(name, 2)
                began = time.monotonic()
                if kills:
                    holder.kill()
                else:
                    holder.stdin.close()
                assert waiter.stdout and waiter.stdout.readline()
                return time.monotonic() - began

    report("lock run", measure)
