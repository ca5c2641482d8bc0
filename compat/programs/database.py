"""A PostgreSQL server that Patroni manages."""

import contextlib
import json
import os
import signal
import urllib.request
from typing import Any

from cluster import Cluster
from ports import free_address
from processes import run, unprivileged_owner

LEADER_KEY = "/service/shop/leader"
TTL_SECONDS = 30


class Database:
    def __init__(self, name: str, cluster: Cluster) -> None:
        self.name = name
        self._api, self._address = free_address(), free_address()
        self._home = cluster.processes.directory / name
        self._home.mkdir()
        self._config = self._home / "patroni.yaml"
        self._config.write_text(json.dumps(self._settings(cluster)))
        # PostgreSQL does not run as root.
        user = unprivileged_owner(self._home)
        self.patroni = cluster.processes.start(name, "patroni", self._config, env={"HOME": str(self._home)}, user=user)

    def _settings(self, cluster: Cluster) -> dict[str, Any]:
        return {
            "scope": "shop",
            "name": self.name,
            "etcd3": {"hosts": [member.address for member in cluster.members]},
            "restapi": {"listen": self._api, "connect_address": self._api},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                # Without a synchronous standby, PostgreSQL itself may lose commits in a failover.
                "dcs": {"ttl": TTL_SECONDS, "loop_wait": 2, "retry_timeout": 14, "synchronous_mode": True},
                "initdb": ["no-sync", {"locale": "C"}],
            },
            "postgresql": {
                "listen": self._address,
                "connect_address": self._address,
                "data_dir": str(self._home / "data"),
                "pgpass": str(self._home / "pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "basebackup": [{"checkpoint": "fast"}],
                # With mmap, a killed server leaves no files outside its directory.
                "parameters": {"unix_socket_directories": "", "dynamic_shared_memory_type": "mmap"},
            },
        }

    def status(self, role: str = "patroni") -> Any:
        """Asks Patroni's API. A role such as `primary` or `synchronous` fails unless the server has it."""
        with urllib.request.urlopen(f"http://{self._api}/{role}", timeout=30) as response:
            return json.load(response)

    def wait_until(self, role: str) -> None:
        self.patroni.wait_for(f"{self.name} to be {role}", lambda: self.status(role))

    def patronictl(self, *words: str) -> None:
        run("patronictl", "--config-file", self._config, *words)

    def sql(self, statement: str) -> str:
        url = f"postgresql://postgres@{self._address}/postgres"
        return run("psql", "--no-psqlrc", "--tuples-only", "--no-align", "--command", statement, url).strip()

    def kill(self) -> None:
        """Kills Patroni and PostgreSQL, which has its own process group. Its children exit when they notice."""
        self.patroni.kill()
        pid_file = self._home / "data" / "postmaster.pid"
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            # During initdb, the number is negative.
            os.kill(abs(int(pid_file.read_text().split()[0])), signal.SIGKILL)
        pid_file.unlink(missing_ok=True)
