"""Prometheus finds its targets, selects them by their nodes, and alerts if a machine dies."""

import time

import requests

from ports import free_port
from snippets import snippet
from waiting import DEADLINE_SECONDS, wait_for
from websites import Website

SERVICES = "        services: [web]\n"


class Prometheus:
    def __init__(self, processes, agent, selection=SERVICES):
        self.address = f"127.0.0.1:{free_port()}"
        (processes.directory / "rules.yaml").write_text(snippet("Prometheus", {}, place=-1))
        jobs = snippet("Prometheus", {"8500": agent.port, "15s": "1s", SERVICES: selection})
        (processes.directory / "prometheus.yml").write_text("global: {evaluation_interval: 1s}\nrule_files: [rules.yaml]\n" + jobs)
        self.process = processes.start("prometheus", "prometheus", "--config.file=prometheus.yml", f"--web.listen-address={self.address}")

    def get(self, path):
        response = requests.get(f"http://{self.address}/api/v1/{path}", timeout=DEADLINE_SECONDS)
        response.raise_for_status()
        return response.json()["data"]

    def targets(self):
        return {target["labels"]["instance"]: target for target in self.get("targets")["activeTargets"]}

    def wait_for_targets(self, states):
        expected = {label(site): state for site, state in states.items()}
        self.process.wait_for(f"the targets {expected}", lambda: {name: one["health"] for name, one in self.targets().items()} == expected)


def label(site):
    return f"127.0.0.1:{site.port}"


def test_it_scrapes_instances_until_they_are_deregistered(processes, agent):
    first = Website(processes).register(agent)
    prometheus = Prometheus(processes, agent)
    prometheus.wait_for_targets({first: "up"})
    second = Website(processes).register(agent, drop_after="10s")
    prometheus.wait_for_targets({first: "up", second: "up"})
    wait_for("the samples", lambda: len(prometheus.get('query?query=orders_total{service="web"}')["result"]) == 2)

    killed = time.monotonic()
    first.process.kill()
    second.process.kill()
    prometheus.wait_for_targets({first: "down"})
    assert time.monotonic() - killed >= 10


def test_it_selects_machines_and_alerts_if_one_dies(processes, registry, agent):
    victim = registry.add_agent(ttl="10s", meta={"env": "prod", "rack": "7"})
    Website(processes).register(registry.add_agent(meta={"env": "test"}))
    alive = Website(processes).register(registry.add_agent(meta={"env": "prod"}))
    dead = Website(processes).register(victim)
    # Without `services`, it also reads the list of services.
    prometheus = Prometheus(processes, agent, snippet("Prometheus", {}, place=1))
    prometheus.wait_for_targets({alive: "up", dead: "up"})

    def discovered(name):
        return prometheus.targets()[label(dead)]["discoveredLabels"][f"__meta_consul_{name}"]

    def firing():
        return [alert["labels"]["instance"] for alert in prometheus.get("alerts")["alerts"] if alert["state"] == "firing"]

    assert (discovered("node"), discovered("metadata_rack")) == (victim.node, "7")
    wait_for("the check to pass", lambda: discovered("health") == "passing")
    registry.process_of[victim].kill()
    dead.process.kill()
    # The alert waits for a minute.
    wait_for("the alert", lambda: firing() == [label(dead)])
    wait_for("the instance to be critical", lambda: discovered("health") == "critical")
