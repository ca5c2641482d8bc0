"""Clusters of etcd or Tenure. Both take the same flags."""

import json
import tempfile
import urllib.error
import urllib.request
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ports import free_address
from processes import Process, Processes, Word, run
from waiting import wait_for


@dataclass(frozen=True)
class Member:
    name: str
    client_url: str
    peer_url: str
    metrics_url: str

    @property
    def address(self) -> str:
        return self.client_url.partition("://")[2]


def members(count: int, scheme: str = "http") -> list[Member]:
    """Chooses names and free ports."""
    return [
        Member(f"n{n}", f"{scheme}://{free_address()}", f"{scheme}://{free_address()}", f"http://{free_address()}")
        for n in range(1, count + 1)
    ]


@dataclass
class Cluster:
    """A cluster with its own data directories. It does not run until `start`."""

    processes: Processes
    program: Word
    members: list[Member]
    server_flags: Sequence[str] = ()
    client_flags: Sequence[str] = ()
    _running: dict[Member, Process] = field(init=False, default_factory=dict)

    def __post_init__(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="cluster-", dir=self.processes.directory))

    @property
    def addresses(self) -> list[str]:
        return [member.address for member in self.members]

    @property
    def endpoints(self) -> str:
        return ",".join(member.client_url for member in self.members)

    @property
    def initial_cluster(self) -> str:
        return ",".join(f"{member.name}={member.peer_url}" for member in self.members)

    def data_dir(self, member: Member) -> Path:
        return self.directory / member.name

    def identity_flags(self, member: Member) -> list[str]:
        """The flags that a server and a restore have in common."""
        return [
            f"--name={member.name}",
            f"--data-dir={self.data_dir(member)}",
            f"--initial-advertise-peer-urls={member.peer_url}",
            f"--initial-cluster={self.initial_cluster}",
            f"--initial-cluster-token={self.directory.name}",
        ]

    def start(self) -> Cluster:
        """Starts the members that do not run, and waits until all are ready."""
        for member in self.members:
            if member not in self._running:
                self._running[member] = self._launch(member)
        for member, process in self._running.items():
            process.wait_for(f"{member.name} to be ready", lambda: _ready(member))
        return self

    def _launch(self, member: Member) -> Process:
        return self.processes.start(
            member.name,
            self.program,
            *self.identity_flags(member),
            f"--listen-client-urls={member.client_url}",
            f"--advertise-client-urls={member.client_url}",
            f"--listen-peer-urls={member.peer_url}",
            f"--listen-metrics-urls={member.metrics_url}",
            *self.server_flags,
        )

    def stop(self) -> None:
        while self._running:
            self._running.popitem()[1].stop()

    def kill(self, member: Member) -> None:
        self._running.pop(member).kill()

    def etcdctl_command(self, *words: Word, at: Member | None = None) -> list[Word]:
        endpoints = at.client_url if at else self.endpoints
        timeouts = ["--dial-timeout=60s", "--command-timeout=60s"]
        return ["etcdctl", f"--endpoints={endpoints}", *timeouts, *self.client_flags, *words]

    def etcdctl(self, *words: Word, at: Member | None = None) -> str:
        return run(*self.etcdctl_command(*words, at=at)).strip()

    def etcdctl_json(self, *words: Word, at: Member | None = None) -> Any:
        return json.loads(self.etcdctl(*words, "--write-out=json", at=at))

    def make_leader(self, member: Member) -> None:
        def leads() -> bool:
            status = self.etcdctl_json("endpoint", "status", at=member)[0]["Status"]
            member_id: int = status["header"]["member_id"]
            if status.get("leader") == member_id:
                return True
            self.etcdctl("move-leader", f"{member_id:x}")
            return False

        wait_for(f"{member.name} to lead", leads)


def _ready(member: Member) -> bool:
    try:
        with urllib.request.urlopen(f"{member.metrics_url}/readyz", timeout=30):
            return True
    except urllib.error.HTTPError as error:
        # It has the response, whose socket would stay open.
        error.close()
        raise
