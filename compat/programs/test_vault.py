"""Vault keeps its data and its lock in the KV store, and registers itself as a service."""

import json

import requests

from ports import free_port
from waiting import DEADLINE_SECONDS, wait_for


class Vault:
    """A server, which starts sealed."""

    def __init__(self, processes, agent):
        self.port, self.token = free_port(), ""
        self.url = f"http://127.0.0.1:{self.port}"
        cluster_address = f"127.0.0.1:{free_port()}"
        config = {
            "storage": {"consul": {"address": agent.address, "path": "vault/", "session_ttl": "10s"}},
            "service_registration": {"consul": {"address": agent.address}},
            "listener": {"tcp": {"address": f"127.0.0.1:{self.port}", "cluster_address": cluster_address, "tls_disable": True}},
            "api_addr": self.url,
            "cluster_addr": f"https://{cluster_address}",
            "disable_mlock": True,
        }
        path = processes.directory / f"vault-{self.port}.json"
        path.write_text(json.dumps(config))
        self.process = processes.start("vault", "vault", "server", f"-config={path}", env={"HOME": str(processes.directory)})
        self.process.wait_for("Vault to listen", lambda: self.call("GET", "sys/seal-status"))

    def request(self, method, path, body=None):
        return requests.request(method, f"{self.url}/v1/{path}", json=body, headers={"X-Vault-Token": self.token}, timeout=DEADLINE_SECONDS)

    def call(self, method, path, body=None):
        response = self.request(method, path, body)
        if not response.ok:
            raise requests.HTTPError(f"{method} {path}: {response.status_code} {response.text}")
        return response.json() if response.content else None

    def initialize(self):
        """Makes this the active server with a store for secrets, and returns the keys."""
        keys = self.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.unseal(keys)
        self.wait_until_active()
        self.call("POST", "sys/mounts/secret", {"type": "kv"})
        return keys

    def unseal(self, keys):
        self.token = keys["root_token"]
        assert not self.call("PUT", "sys/unseal", {"key": keys["keys"][0]})["sealed"]

    def wait_until_active(self):
        self.process.wait_for("Vault to be active", lambda: self.request("GET", "sys/health").status_code == 200)

    def wait_until_standby_of(self, active):
        self.process.wait_for("Vault to follow", lambda: self.call("GET", "sys/leader")["leader_address"] == active.url)
        assert self.request("GET", "sys/health").status_code == 429

    def read(self, name):
        return self.call("GET", f"secret/{name}")["data"]


def wait_until_healthy(agent, *servers, tag=None):
    def ports():
        entries = agent.get("/v1/health/service/vault?passing" + (f"&tag={tag}" if tag else "")).json()
        return {one["Service"]["Port"] for one in entries}

    expected = {server.port for server in servers}
    wait_for(f"the healthy ports {expected} with the tag {tag}", lambda: ports() == expected)


def test_secrets_survive_a_restart(processes, registry, agent):
    vault = Vault(processes, agent)
    keys = vault.initialize()
    secrets = {"db/password": {"value": "one"}, "db/replica/password": {"value": "two"}, "large": {"value": "x" * 300_000}}
    for name, secret in {**secrets, "db/old": {"value": "three"}}.items():
        vault.call("PUT", f"secret/{name}", secret)
    vault.call("DELETE", "secret/db/old")
    assert "too large" in vault.request("PUT", "secret/large", {"value": "y" * 600_000}).text
    vault.process.stop()

    vault = Vault(processes, registry.add_agent())
    vault.unseal(keys)
    vault.wait_until_active()
    assert {name: vault.read(name) for name in secrets} == secrets
    assert vault.call("LIST", "secret/db")["data"]["keys"] == ["password", "replica/"]


def test_the_standby_takes_over(processes, registry, agent):
    other = registry.add_agent()
    first, second = Vault(processes, agent), Vault(processes, other)
    second.unseal(first.initialize())
    second.wait_until_standby_of(first)
    first.call("PUT", "secret/password", {"value": "one"})
    assert second.read("password") == {"value": "one"}
    wait_until_healthy(other, first, tag="active")
    wait_until_healthy(agent, second, tag="standby")

    first.process.kill()
    second.wait_until_active()
    assert second.read("password") == {"value": "one"}
    second.call("PUT", "secret/password", {"value": "two"})
    assert second.read("password") == {"value": "two"}
    wait_until_healthy(agent, second, tag="active")
    wait_until_healthy(agent, second)


def test_a_sealed_server_is_not_healthy(processes, agent):
    def wait_until_listed_as_sealed():
        def checks():
            return {one["CheckID"]: one["Status"] for one in agent.get("/v1/health/checks/vault").json()}

        expected = {f"vault:127.0.0.1:{vault.port}:vault-sealed-check": "critical"}
        vault.process.wait_for("the check to fail", lambda: checks() == expected)
        assert agent.get("/v1/health/service/vault?passing").json() == []

    vault = Vault(processes, agent)
    wait_until_listed_as_sealed()
    keys = vault.initialize()
    wait_until_healthy(agent, vault, tag="active")
    vault.call("PUT", "sys/seal")
    wait_until_listed_as_sealed()
    vault.unseal(keys)
    wait_until_healthy(agent, vault, tag="active")

    vault.process.stop()
    wait_for("the deregistration", lambda: agent.get("/v1/health/service/vault").json() == [])
