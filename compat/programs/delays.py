"""Measures how long the most expensive requests delay the renewals of another client. `scripts/delays.sh` runs it."""

import argparse
import base64
import http.client
import json
import multiprocessing
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from cluster import Cluster, members
from processes import Processes

type Json = dict[str, Any]

# The most leases or keys in one grant.
BATCH = 10_000
DAY_MS = 86_400_000


def text(key: str) -> str:
    return base64.b64encode(key.encode()).decode()


ALL = {"key": text("k"), "range_end": text("l")}


def send(address: str, path: str, body: Json) -> http.client.HTTPResponse:
    connection = http.client.HTTPConnection(address, timeout=600)
    connection.request("POST", path, json.dumps(body, separators=(",", ":")))
    return connection.getresponse()


def renew(address: str, pipe: Connection) -> None:
    """Renews a lease 200 times a second. Answers each message with the longest wait since the last one."""
    lease = json.load(send(address, "/v3/lease/grant", {"TTL": 600}))["ID"]
    connection = http.client.HTTPConnection(address, timeout=600)
    longest = 0.0
    while True:
        began = time.monotonic()
        connection.request("POST", "/v3/lease/keepalive", json.dumps({"ID": lease}))
        assert b'"TTL"' in connection.getresponse().read(), "the lease is lost"
        longest = max(longest, time.monotonic() - began)
        if pipe.poll(0.005):
            pipe.recv()
            pipe.send(longest)
            longest = 0.0


class Store:
    """Sends the expensive requests."""

    def __init__(self, address: str, key_count: int) -> None:
        self.address, self.key_count = address, key_count

    def post(self, path: str, body: Json) -> str:
        response = send(self.address, path, body)
        data = response.read()
        return "done" if response.status == 200 else "refused: " + json.loads(data)["message"][:60]

    def grant(self, leases: list[Json]) -> None:
        assert self.post("/tenure/v1/leases/grant", {"leases": leases}) == "done"

    def fill(self, root: int) -> None:
        """Attaches the keys to the children of a new lease."""
        self.grant([{"id": root, "ttl_ms": DAY_MS}])
        for first in range(0, self.key_count, BATCH):
            self.grant([{"parent": root, "keys": [{"key": text(f"k{n:09}")} for n in range(first, first + BATCH)]}])

    def watch(self, start: int = 0) -> Callable[[], str]:
        """Returns a function that waits for the first events."""
        response = send(self.address, "/v3/watch", {"create_request": {**ALL, "start_revision": start}})
        response.readline()
        reader = threading.Thread(target=response.readline)
        reader.start()

        def wait() -> str:
            reader.join()
            response.close()
            return "done"

        return wait

    def requests(self) -> Iterator[tuple[str, Callable[[], str]]]:
        """Prepares each request, and returns its name and a function that sends it."""

        def post(path: str, body: Json) -> Callable[[], str]:
            return lambda: self.post(path, body)

        def nested(operation: Json, *counts: int) -> Json:
            for count in counts:
                operation = {"request_txn": {"success": [operation] * count}}
            return {"success": [operation]}

        def pause() -> str:
            time.sleep(2)
            return "done"

        yield "nothing", pause
        self.fill(1)
        newest = {"request_range": {**ALL, "limit": 1, "sort_order": "DESCEND", "sort_target": "MOD"}}
        yield "read all keys, sorted", post("/v3/kv/range", {**ALL, "sort_order": "DESCEND", "sort_target": "MOD"})
        yield "hash all keys", post("/v3/maintenance/hashkv", {})
        yield "defragment", post("/v3/maintenance/defragment", {})
        yield "save a snapshot", post("/v3/maintenance/snapshot", {})
        yield "read-only transaction, 16 scans", post("/v3/kv/txn", {"success": [newest] * 16})
        yield "nested transaction, 18,000 scans", post("/v3/kv/txn", nested(newest, 30, 30, 20))
        get = {"request_range": {"key": ALL["key"]}}
        yield "nested transaction, 18,000 gets", post("/v3/kv/txn", nested(get, 30, 30, 20))
        puts: list[object] = [{"request_put": {"key": text(f"p{n}")}} for n in range(14_400)]
        for count in (24, 24, 25):
            puts = [{"request_txn": {"success": puts[at : at + count]}} for at in range(0, len(puts), count)]
        for level in range(24):
            puts = [{"request_delete_range": {"key": text(f"d{level}")}}, {"request_txn": {"success": puts}}]
        yield "nested transaction, 14,400 puts, 27 levels", post("/v3/kv/txn", {"success": puts})

        wait = self.watch()
        yield "delete all keys, with a watcher", lambda: self.post("/v3/kv/deleterange", ALL) and wait()
        revision = int(json.load(send(self.address, "/v3/kv/range", {"key": ALL["key"]}))["header"]["revision"])
        yield "watch that revision again", lambda: self.watch(revision)()
        yield "compact", post("/v3/kv/compaction", {"revision": revision, "physical": True})
        self.fill(2)
        yield "delete all keys in a transaction", post("/v3/kv/txn", {"success": [{"request_delete_range": ALL}]})
        self.fill(3)
        yield "revoke the lease of all keys", post("/v3/lease/revoke", {"ID": 3})

        children = [{"parent": 2, "resource": text(f"locks/{n}")} for n in range(BATCH)]
        yield "grant 10,000 leases with claims", post("/tenure/v1/leases/grant", {"leases": children})
        for _ in range(self.key_count // 10 // BATCH):
            self.grant(children)
        yield "revoke a lease with a child for every tenth key", post("/v3/lease/revoke", {"ID": 2})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path)
    parser.add_argument("--keys", type=int, default=1_000_000, help="a multiple of 10,000")
    parser.add_argument("--members", type=int, default=1)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        program = Path(directory, "etcd")
        program.symlink_to(arguments.program.resolve())
        cluster = Cluster(Processes(Path(directory)), program, members(arguments.members))
        pipe, its_pipe = multiprocessing.Pipe()
        renewer = multiprocessing.Process(target=renew, args=(cluster.members[-1].address, its_pipe), daemon=True)

        def longest_wait() -> float:
            pipe.send(None)
            return float(pipe.recv())

        try:
            cluster.start()
            renewer.start()
            print("| request | took | slowest renewal | result |\n|---|---:|---:|---|")
            for name, request in Store(cluster.members[0].address, arguments.keys).requests():
                time.sleep(2)
                longest_wait()
                began = time.monotonic()
                result = request()
                took = time.monotonic() - began
                print(f"| {name} | {took * 1000:,.0f} ms | {longest_wait() * 1000:,.0f} ms | {result} |", flush=True)
        finally:
            if renewer.is_alive():
                renewer.kill()
            cluster.stop()


if __name__ == "__main__":
    main()
