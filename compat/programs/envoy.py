"""Starts Envoy, and reads its state from its admin port. scripts/programs.sh installs it."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import requests

from ports import free_port
from processes import Process, Processes
from waiting import DEADLINE_SECONDS


def socket_address(port: int) -> dict[str, Any]:
    return {"socket_address": {"address": "127.0.0.1", "port_value": port}}


@dataclass(frozen=True)
class Envoy:
    process: Process
    admin_port: int

    @staticmethod
    def start(processes: Processes, bootstrap: str, more: Mapping[str, Any] = {}) -> Envoy:
        """`bootstrap` is JSON or YAML. Envoy merges `more` into it, and appends to its lists."""
        admin_port = free_port()
        file = processes.directory / f"envoy-{admin_port}.yaml"
        file.write_text(bootstrap)
        merged = json.dumps({**more, "admin": {"address": socket_address(admin_port)}})
        process = processes.start("envoy", "envoy", "-c", file, "--config-yaml", merged, "--disable-hot-restart", "--concurrency", "1")
        return Envoy(process, admin_port).wait_until_ready()

    def wait_until_ready(self) -> Envoy:
        self.process.wait_for("Envoy to be ready", lambda: self._get("/ready").ok)
        return self

    def stats(self, pattern: str) -> dict[str, Any]:
        """The counters and gauges whose names match a regular expression."""
        return {
            stat["name"]: stat["value"] for stat in self._get("/stats", format="json", filter=pattern).json()["stats"] if "name" in stat
        }

    def stat(self, name: str) -> int:
        return int(self.stats(f"^{name}$")[name])

    def endpoints(self, cluster: str) -> dict[int, str]:
        """The health that the agent has sent, by port."""
        return {
            host["address"]["socket_address"]["port_value"]: host["health_status"]["eds_health_status"]
            for status in self._get("/clusters", format="json").json()["cluster_statuses"]
            if status["name"] == cluster
            for host in status.get("host_statuses", [])
        }

    def wait_for_healthy(self, cluster: str, *ports: int) -> None:
        def matches() -> bool:
            return {port for port, health in self.endpoints(cluster).items() if health == "HEALTHY"} == set(ports)

        self.process.wait_for(f"the healthy ports of {cluster} to be {ports}", matches)

    def _get(self, path: str, **query: str) -> requests.Response:
        return requests.get(f"http://127.0.0.1:{self.admin_port}{path}", params=query, timeout=DEADLINE_SECONDS)
