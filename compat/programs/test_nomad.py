"""Nomad runs a job with services, checks and a template."""

import json
import shutil
from collections import Counter
from pathlib import Path

import pytest
import requests

from ports import free_port
from processes import run, unprivileged_owner
from recorder import recording
from snippets import snippet
from waiting import DEADLINE_SECONDS
from websites import Website

JOB = Path(__file__).parents[1] / "consul" / "web.nomad.hcl"

# The other fingerprinters and drivers would contact the metadata addresses of clouds, Vault and Docker.
CONFIG = """
disable_update_check = true
client {
  network_interface = "lo"
  cpu_total_compute = 1000
  options = {
    "fingerprint.allowlist" = "arch,consul,cpu,host,memory,network,nomad,signal,storage"
    "fingerprint.denylist"  = "env_aws,env_azure,env_digitalocean,env_gce"
    "driver.allowlist"      = "raw_exec"
  }
}
server {
  heartbeat_grace = "2m"
}
"""


class Nomad:
    """A server that is also a client."""

    def __init__(self, processes, agent_port, token):
        port = free_port()
        self.url = f"http://127.0.0.1:{port}"
        home = processes.directory / "nomad"
        home.mkdir()
        ports = f"ports {{ http = {port}, rpc = {free_port()}, serf = {free_port()} }}\n"
        (home / "nomad.hcl").write_text(CONFIG + ports + snippet("Nomad", {"8500": agent_port}))
        # As root, Nomad would create cgroups and mounts. Another user may have no access to the cache of programs.
        program = shutil.copy(shutil.which("nomad"), home)
        command = [program, "agent", "-dev", "-bind=127.0.0.1", f"-config={home}/nomad.hcl"]
        env = {"HOME": str(home), "TMPDIR": str(home), "CONSUL_HTTP_TOKEN": token}
        self.process = processes.start("nomad", *command, env=env, user=unprivileged_owner(home))

    def get(self, path):
        response = requests.get(f"{self.url}/v1/{path}", timeout=DEADLINE_SECONDS)
        response.raise_for_status()
        return response

    def job(self, command, *arguments):
        run("nomad", "job", command, f"-address={self.url}", *arguments)


@pytest.fixture
def recorder(registry):
    with recording(registry.add_agent(needs_tokens=True)) as recorder:
        yield recorder


@pytest.fixture
def nomad(processes, registry, recorder):
    nomad = Nomad(processes, recorder.port, registry.token(recorder.agent, "app", "kv"))
    yield nomad
    # Tasks have their own process groups, so they would survive SIGKILL.
    nomad.process.stop()


def is_early_report(recorder, exchange):
    """Nomad can report the result of a script before the registration of its check has finished. It retries if the agent refuses."""
    route, _, check = exchange.path.rpartition("/")
    registrations = [one.request for one in recorder.exchanges[: exchange.earlier_count] if one.path.endswith("/register")]
    return route == "/v1/agent/check/update" and not any(check.encode() in request for request in registrations)


def test_a_job_becomes_healthy_is_registered_once_and_stops(processes, agent, recorder, nomad):
    wait_for = nomad.process.wait_for

    def instances(name, query=""):
        return [one["Service"] for one in agent.get(f"/v1/health/service/{name}{query}").json()]

    def wait_for_template(text):
        (allocation,) = nomad.get("job/web/allocations").json()
        path = f"client/fs/cat/{allocation['ID']}?path=worker/local/settings"
        wait_for(f"the template to have {text!r}", lambda: nomad.get(path).text == text)

    site = Website(processes)
    agent.put("/v1/kv/web/workers", 4).raise_for_status()
    wait_for("the client", lambda: [node["Status"] for node in nomad.get("nodes").json()] == ["ready"])
    # It returns when the deployment is healthy.
    nomad.job("run", f"-var=port={site.port}", JOB)
    assert nomad.get("job/web/deployment").json()["Status"] == "successful"
    for name, count in {"web": 1, "worker": 1, "nomad": 3, "nomad-client": 1}.items():
        wait_for(f"healthy instances of {name}", lambda: len(instances(name, "?passing")) == count)
    (web,) = instances("web")
    assert (web["Port"], web["Tags"], web["Meta"]["version"]) == (site.port, ["blue"], "7")

    # Every 30 s, Nomad reads the agent's services, and registers those again that differ from its own.
    read_count = len(recorder.to("/v1/agent/services"))
    wait_for_template(f"4 127.0.0.1:{site.port}")
    agent.put("/v1/kv/web/workers", 8).raise_for_status()
    site.health.unlink()
    wait_for_template("8")
    wait_for("Nomad to compare the services", lambda: len(recorder.to("/v1/agent/services")) > read_count)
    assert [one for one in recorder.refused() if not is_early_report(recorder, one)] == []

    nomad.job("stop", "-detach", "web")
    wait_for("the deregistration", lambda: not instances("web") and not instances("worker"))
    wait_for("the task to end", lambda: [one["ClientStatus"] for one in nomad.get("job/web/allocations").json()] == ["complete"])
    registrations = recorder.to("/v1/agent/service/register") + recorder.to("/v1/agent/check/register")
    counts = Counter(json.loads(one.request)["ID"] for one in registrations)
    assert set(counts.values()) == {1}, counts
