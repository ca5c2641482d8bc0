"""A cluster whose members can fail. Tests inspect it over HTTP, so without any of the libraries."""

import base64
import json
import random
import signal
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from cluster import Cluster, Member
from processes import run
from waiting import wait_for


class Servers(Cluster):
    _failed: Member | None = None
    _token = ""

    def pick(self, role: str) -> Member:
        """Returns the `leader`, or a `follower`."""

        def leader() -> Member | None:
            statuses = {member: _post(member, "/v3/maintenance/status", {}, self._token) for member in self.members}
            return next((m for m, s in statuses.items() if s.get("leader") == s["header"]["member_id"]), None)

        found = wait_for("a leader", leader)
        return found if role == "leader" else self.others(found)[0]

    def others(self, member: Member) -> list[Member]:
        return [other for other in self.members if other != member]

    @contextmanager
    def failure(self, how: str, member: Member) -> Iterator[None]:
        """The member `hangs` or `dies`, and comes back afterwards."""
        child = self._running[member].child
        if how == "hangs":
            child.send_signal(signal.SIGSTOP)
        else:
            self.kill(member)
        self._failed = member
        try:
            yield
        finally:
            self._failed = None
            child.send_signal(signal.SIGCONT)
            self.start()

    @contextmanager
    def slow_disk(self, member: Member, fsync_ms: int) -> Iterator[None]:
        delay = ["--trace=fsync,fdatasync", f"--inject=fsync,fdatasync:delay_enter={fsync_ms}ms"]
        attach = f"--attach={self._running[member].child.pid}"
        strace = self.processes.start("strace", "strace", "--follow-forks", "--output=/dev/null", attach, *delay)
        try:
            strace.wait_for("strace to attach", lambda: "attached" in strace.stderr.read_text())
            yield
        finally:
            strace.kill()

    @contextmanager
    def hung_disk(self, member: Member) -> Iterator[None]:
        with self.slow_disk(member, 1_800_000):
            self._failed = member
            try:
                yield
            finally:
                self._failed = None

    def enable_auth(self) -> None:
        """The other methods then act as root."""
        self.tenure("user", "add", "root:root")
        self.tenure("auth", "enable")
        self.client_flags = [*self.client_flags, "--user=root:root"]
        self._token = self.post("/v3/auth/authenticate", name="root", password="root")["token"]

    def tenure(self, *words: str) -> str:
        timeouts = ["--dial-timeout=60s", "--command-timeout=60s"]
        return run("tenure", f"--endpoints={self.endpoints}", *timeouts, *self.client_flags, *words)

    def post(self, path: str, **body: object) -> Any:
        """Repeats a request until it succeeds."""
        member = next(member for member in self.members if member != self._failed)
        return wait_for(path, lambda: _post(member, path, body, self._token))

    def put(self, key: str, value: str, lease: int = 0) -> None:
        self.post("/v3/kv/put", key=_encode(key), value=_encode(value), lease=lease)

    def delete(self, key: str) -> None:
        self.post("/v3/kv/deleterange", key=_encode(key))

    def get(self, key: str) -> tuple[str | None, int]:
        """The value of a key, and how often it was written."""
        for record in self.post("/v3/kv/range", key=_encode(key)).get("kvs", []):
            return base64.b64decode(record["value"]).decode(), int(record["version"])
        return None, 0

    def claims(self, name: str) -> list[Any]:
        """The keys in the queue of a lock, oldest first."""
        records = self.post("/v3/kv/range", key=_encode(f"{name}/"), range_end=_encode(f"{name}0")).get("kvs", [])
        return sorted(records, key=lambda record: int(record["create_revision"]))

    def queue(self, name: str) -> list[int]:
        return [int(claim["lease"]) for claim in self.claims(name)]

    def wait_for_queue(self, name: str, leases: Sequence[int | str]) -> None:
        """A name stands for any lease of that holder."""

        def matches(lease: int, expected: int | str) -> bool:
            if isinstance(expected, int):
                return lease == expected
            return [row["holder"] for row in self.live([lease])] == [expected]

        def has_queue() -> bool:
            queue = self.queue(name)
            return len(queue) == len(leases) and all(map(matches, queue, leases, strict=True))

        wait_for(f"the queue {leases} for {name}", has_queue)

    def wait_for_length(self, name: str, length: int) -> None:
        """For callers that share a session, whose claims can have other leases."""
        wait_for(f"{length} claims for {name}", lambda: len(self.claims(name)) == length)

    def revision(self) -> int:
        return int(self.post("/v3/kv/range", key=_encode("any"))["header"]["revision"])

    def entry_count(self) -> int:
        """Unlike the revision, this also counts transactions whose comparison failed."""
        return int(_post(self.pick("leader"), "/v3/maintenance/status", {}, self._token)["raftIndex"])

    def contents(self) -> dict[str, tuple[str, str]]:
        """The value and the last revision of each key. For a claim, it is the token: a rewrite only wakes waiters."""
        contents = {}
        for record in self.post("/v3/kv/range", key=_encode("\0"), range_end=_encode("\0"))["kvs"]:
            key = base64.b64decode(record["key"]).decode()
            is_claim = key.endswith(f"/{int(record.get('lease', 0)):x}")
            contents[key] = record.get("value", ""), record["create_revision" if is_claim else "mod_revision"]
        return contents

    def hold(self, resource: str, ttl_ms: int = 3_600_000) -> int:
        """Grants a lease on a resource. Its ID makes a repeated request harmless."""
        lease = random.randrange(1, 2**63)
        self.post("/tenure/v1/leases/grant", leases=[{"id": lease, "ttl_ms": ttl_ms, "resource": _encode(resource)}])
        return lease

    def live(self, ids: list[int]) -> list[Any]:
        return list(self.post("/tenure/v1/leases/list", ids=ids).get("leases", []))

    def grant_child(self, child: int, parent: int, resource: str) -> None:
        lease = {"id": child, "parent": parent, "resource": _encode(resource)}
        assert "lease" in self.post("/tenure/v1/leases/grant", leases=[lease])["results"][0]

    def revoke(self, lease: int, reason: str = "") -> None:
        self.post("/tenure/v1/leases/revoke", ids=[lease], reason=reason)

    def outlast(self, ttl_ms: int) -> None:
        """Waits until the cluster has ended all leases with this TTL that nobody renews."""
        witness = self.post("/tenure/v1/leases/grant", leases=[{"ttl_ms": ttl_ms}])["results"][0]["lease"]["id"]
        wait_for("a lease to expire", lambda: not self.live([witness]))


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _post(member: Member, path: str, body: object, token: str) -> Any:
    request = urllib.request.Request(member.client_url + path, json.dumps(body).encode())
    request.add_header("Content-Type", "application/json")
    if token:
        request.add_header("Authorization", token)
    with urllib.request.urlopen(request, timeout=3) as response:
        return json.load(response)
