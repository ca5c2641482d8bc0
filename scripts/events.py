#!/usr/bin/env python3
"""Measures `tenure explain` and `tenure events` with many ended leases, on a server that it starts. It prints Markdown tables.

The times of commands include the start of the program. Meanwhile, a client renews a lease every few milliseconds. The baseline for
its delays is `tenure get`, which competes for the CPUs in the same way. The exit code is 1 if a command takes 300 ms or more, or if a
mass expiry needs a second or more to become one entry.
"""

import argparse
import base64
import contextlib
import http.client
import json
import os
import socket
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

COMMAND_MS_MAX = 300
ENTRY_MS_MAX = 1000
# The most leases that one request can grant.
BATCH = 10_000
# The user's settings could lead a command to another server.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("TENURE_", "ETCD"))}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=os.environ.get("TENURE_BIN", "target/release/tenure"), help="or TENURE_BIN [%(default)s]")
    parser.add_argument("--ended", type=positive, default=100_000, help="the number of ended leases [%(default)s]")
    parser.add_argument("--seconds", type=positive, default=5, help="how long each command is repeated [%(default)s]")
    parser.add_argument("--rounds", type=positive, default=5, help="the number of mass expiries [%(default)s]")
    options = parser.parse_args()
    with Server(options.program).running() as server:
        for start in range(0, options.ended, BATCH):
            server.grant("workers/", range(start, min(start + BATCH, options.ended)), ttl_ms=100)
        wait_until("the leases have expired", lambda: not server.run("get", "-p", "workers/", "--limit=1", "-o=name"))
        are_met = [measure_commands(server, options.ended, options.seconds), measure_expiries(server, options.rounds)]
    sys.exit(0 if all(are_met) else "a target was missed")


def measure_commands(server, ended, seconds):
    print(f"With {ended:,} ended leases, in ms:\n")
    print("| command | median | slowest | renewals meanwhile: median | p99 | slowest |\n|---|---:|---:|---:|---:|---:|")
    baseline = "get -p workers/"
    commands = ["explain workers/0", f"explain workers/{ended - 1}", "explain no/such/key"]
    commands += ["events", "events --ungrouped", "events --name nobody"]
    (lease,) = server.grant("alive/", [0], ttl_ms=60_000)
    is_met = True
    for command in [baseline, *commands, baseline]:
        with renewing(server, lease) as renewals:
            times, end = [], time.monotonic() + seconds
            while time.monotonic() < end:
                times.append(timed(server.run, *command.split(), codes=[3] if "no/such" in command else [0]))
        renewals.sort()
        figures = statistics.median(times), max(times), statistics.median(renewals), renewals[len(renewals) * 99 // 100], renewals[-1]
        print("| baseline" if command == baseline else f"| `{command}`", *(f"{ms:.1f}" for ms in figures), sep=" | ", end=" |\n")
        is_met &= command == baseline or max(times) < COMMAND_MS_MAX
    return is_met


def measure_expiries(server, rounds):
    """Each time counts from the earliest possible deadline: one TTL after the request for the leases was sent."""
    ttl_s, times = 3, []
    for number in range(rounds):
        prefix = f"round-{number}/"
        server.grant(prefix, range(BATCH), ttl_ms=ttl_s * 1000)
        deadline = server.sent_at + ttl_s
        time.sleep(max(0, deadline - time.monotonic()))

        def is_one_entry():
            entries = json.loads(server.run("events", "-o=json"))["entries"]
            return any(entry["count"] == BATCH and prefix in entry["text"] for entry in entries)

        wait_until("the expiries are one entry", is_one_entry)
        times.append((time.monotonic() - deadline) * 1000)
    print("\n| | median | slowest |\n|---|---:|---:|")
    print(f"| from the deadline of {BATCH:,} leases until `events` shows one entry | {statistics.median(times):.0f} | {max(times):.0f} |")
    return max(times) < ENTRY_MS_MAX


@contextlib.contextmanager
def renewing(server, lease):
    """Yields a list that gets the duration of each renewal."""
    times, stop = [], threading.Event()

    def renew():
        while not stop.wait(0.002):
            times.append(timed(server.post, "/tenure/v1/leases/keepalive", {"ids": [lease]}))

    with ThreadPoolExecutor() as threads:
        renewer = threads.submit(renew)
        try:
            yield times
        finally:
            stop.set()
        renewer.result()


class Server:
    def __init__(self, program):
        self.program = program
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        self.sent_at = None

    @contextlib.contextmanager
    def running(self):
        command = [self.program, "dev", "--no-agent", f"--port={self.port}", "--log-level=error"]
        with subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.DEVNULL) as process:
            try:
                wait_until("the server answers", lambda: self.run("put", "ready", "yes", codes=[0, 69]))
                yield self
            finally:
                self.connection.close()
                process.terminate()

    def run(self, *words, codes=(0,)):
        command = [self.program, *words, f"--endpoints=127.0.0.1:{self.port}", "--command-timeout=60s"]
        done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True)
        if done.returncode not in codes:
            sys.exit(f"`{' '.join(words)}` exited with {done.returncode}: {done.stderr}")
        return done.stdout

    def post(self, path, request):
        body = json.dumps(request).encode()
        self.sent_at = time.monotonic()
        self.connection.request("POST", path, body)
        response = json.load(self.connection.getresponse())
        if "error" in response:
            sys.exit(f"{path}: {response}")
        return response

    def grant(self, prefix, numbers, ttl_ms):
        """Returns the IDs of new leases. Like those of etcd's clients, each has a key and no holder."""
        leases = [{"ttl_ms": ttl_ms, "keys": [{"key": base64.b64encode(f"{prefix}{number}".encode()).decode()}]} for number in numbers]
        return [result["lease"]["id"] for result in self.post("/tenure/v1/leases/grant", {"leases": leases})["results"]]


def timed(function, *arguments, **options):
    start = time.monotonic()
    function(*arguments, **options)
    return (time.monotonic() - start) * 1000


def wait_until(what, is_true):
    end = time.monotonic() + 60
    while not is_true():
        if time.monotonic() > end:
            sys.exit(f"timed out while waiting until {what}")
        time.sleep(0.01)


def positive(text):
    if int(text) < 1:
        raise ValueError
    return int(text)


if __name__ == "__main__":
    main()
