"""Agents of Tenure or Consul. Both serve Consul's HTTP API and DNS."""

import itertools
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import requests

from cluster import Cluster, members
from ports import free_port
from processes import Process, Processes, run
from waiting import DEADLINE_SECONDS


@dataclass(frozen=True)
class Agent:
    node: str
    port: int
    dns_port: int

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def url(self) -> str:
        return f"http://{self.address}"

    def get(self, path: str) -> requests.Response:
        return requests.get(self.url + path, timeout=DEADLINE_SECONDS)

    def put(self, path: str, body: Any = None) -> requests.Response:
        return requests.put(self.url + path, json=body, timeout=DEADLINE_SECONDS)


@dataclass(frozen=True)
class Settings:
    ttl: str
    services: Path | None
    meta: Mapping[str, str]
    needs_tokens: bool
    tenure_flags: Sequence[str]


class Registry(ABC):
    """A cluster and its agents."""

    def __init__(self, processes: Processes) -> None:
        self.processes = processes
        self._numbers = itertools.count(1)
        self.process_of: dict[Agent, Process] = {}
        self.agent = self.add_agent()

    def add_agent(
        self,
        ttl: str = "2m",
        services: Path | None = None,
        meta: Mapping[str, str] = {},
        needs_tokens: bool = False,
        flags: Sequence[str] = (),
    ) -> Agent:
        """Tenure notices after `ttl` that the agent is dead. With the agent's default, instances could become late on a busy machine."""
        agent = Agent(f"node-{next(self._numbers)}", free_port(), free_port())
        self.process_of[agent] = self._start(agent, Settings(ttl, services, meta, needs_tokens, flags))
        return agent

    @abstractmethod
    def _start(self, agent: Agent, settings: Settings) -> Process:
        """Returns when the agent is ready."""

    @abstractmethod
    def configure(self, app: str, item: str, value: str) -> None:
        """Sets the key config/APP/ITEM."""

    @abstractmethod
    def pick[T](self, *, consul: T, tenure: T) -> T:
        """Chooses between the expectations of a difference from Consul."""

    @abstractmethod
    def token(self, agent: Agent, *roles: str) -> str:
        """Returns a token with these roles, for an agent with `needs_tokens`."""


class Tenure(Registry):
    def __init__(self, processes: Processes, tenure_as_etcd: Path, member_count: int = 1) -> None:
        first, *others = members(member_count)
        # Members are nodes too. As with Consul below, the first agent shares its node with a server.
        first = replace(first, name="node-1")
        self.cluster = Cluster(processes, tenure_as_etcd, [first, *others]).start()
        super().__init__(processes)

    def _start(self, agent: Agent, settings: Settings) -> Process:
        process = self.processes.start(
            agent.node,
            "tenure",
            "agent",
            f"--endpoints={self.cluster.endpoints}",
            f"--listen={agent.url}",
            f"--dns=127.0.0.1:{agent.dns_port}",
            f"--state-dir={agent.node}-state",
            f"--node={agent.node}",
            f"--ttl={settings.ttl}",
            *([f"--services={settings.services}"] if settings.services else []),
            *(f"--node-meta={name}:{value}" for name, value in settings.meta.items()),
            *(["--require-tokens"] if settings.needs_tokens else []),
            *settings.tenure_flags,
        )
        process.wait_for("the agent to be ready", lambda: agent.get("/health").ok)
        return process

    def restart(self, agent: Agent) -> None:
        """Stops the agent if it runs, and starts it with the same flags. Does not wait for the cluster."""
        stopped = self.process_of[agent]
        stopped.stop()
        assert isinstance(stopped.child.args, tuple)
        self.process_of[agent] = self.processes.start(agent.node, *stopped.child.args)
        self.process_of[agent].wait_for("the agent to listen", lambda: agent.get("/livez").ok)

    def configure(self, app: str, item: str, value: str) -> None:
        run("tenure", "config", "set", f"--endpoints={self.cluster.endpoints}", app, item, value)

    def pick[T](self, *, consul: T, tenure: T) -> T:
        return tenure

    def token(self, agent: Agent, *roles: str) -> str:
        return ",".join((self.processes.directory / f"{agent.node}-state" / "tokens" / role).read_text().strip() for role in roles)


class Consul(Registry):
    """The first agent is also the server."""

    _gossip_port: int | None = None

    def _start(self, agent: Agent, settings: Settings) -> Process:
        gossip_port = free_port()
        if self._gossip_port is None:
            self._gossip_port = gossip_port
            role = ["-dev", f"-server-port={free_port()}", "-serf-wan-port=-1", "-grpc-port=-1"]
            # These are the defaults without -dev. With its own, an agent counts as dead after a pause of 0.3 s.
            role.append('-hcl=gossip_lan { probe_interval = "1s" probe_timeout = "500ms" suspicion_mult = 4 }')
        else:
            role = [f"-data-dir={agent.node}", f"-retry-join=127.0.0.1:{self._gossip_port}", "-retry-interval=1s"]
        process = self.processes.start(
            agent.node,
            "consul",
            "agent",
            *role,
            "-bind=127.0.0.1",
            f"-serf-lan-port={gossip_port}",
            f"-http-port={agent.port}",
            f"-dns-port={agent.dns_port}",
            f"-node={agent.node}",
            "-log-level=info",
            "-hcl=disable_update_check = true",
            *([f"-config-file={settings.services}", "-enable-local-script-checks"] if settings.services else []),
            *(f"-node-meta={name}:{value}" for name, value in settings.meta.items()),
        )

        def is_in_catalog() -> bool:
            response = agent.get(f"/v1/catalog/node/{agent.node}")
            return bool(response.ok and response.json() and response.json()["Node"]["TaggedAddresses"])

        process.wait_for("the agent to be ready", is_in_catalog)
        # Sessions need this check.
        process.wait_for("the check of the node", lambda: "serfHealth" in agent.get(f"/v1/health/node/{agent.node}").text)
        return process

    def configure(self, app: str, item: str, value: str) -> None:
        run("consul", "kv", "put", f"-http-addr={self.agent.url}", f"config/{app}/{item}", value)

    def pick[T](self, *, consul: T, tenure: T) -> T:
        return consul

    def token(self, agent: Agent, *roles: str) -> str:
        return "ignored-without-acls"
