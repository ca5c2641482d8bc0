"""Traefik finds its routes, and HAProxy and nginx their servers."""

import pytest
import requests

from ports import free_port
from snippets import snippet
from waiting import DEADLINE_SECONDS, wait_for
from websites import Website, start_haproxy, start_nginx, wait_for_port


def traefik(processes, registry, port):
    config = processes.directory / "traefik.yaml"
    offline = "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
    config.write_text(offline + snippet("Traefik", {"8000": port, "8500": registry.agent.port}))
    wait_for_port(processes.start("traefik", "traefik", f"--configFile={config}"), port)


def haproxy(processes, registry, port):
    start_haproxy(processes, snippet("HAProxy", {"8000": port, "8600": registry.agent.dns_port}), port)


def nginx(processes, registry, port):
    # Consul 1.7.3 answers a question for AAAA with an A record, which nginx refuses.
    options = registry.pick(consul="valid=1s ipv6=off", tenure="valid=1s")
    start_nginx(processes, snippet("nginx", {"8000": port, "8600": registry.agent.dns_port, "valid=1s": options}), port)


@pytest.mark.parametrize("start", [traefik, haproxy, nginx])
def test_a_proxy_uses_the_healthy_instances(processes, registry, agent, start):
    port = free_port()

    def wait_until_served_by(*sites):
        def pages():
            url, headers = f"http://127.0.0.1:{port}/", {"Host": "web.localhost"}
            return {requests.get(url, headers=headers, timeout=DEADLINE_SECONDS).text for _ in range(10)}

        expected = {str(site.port) for site in sites}
        wait_for(f"responses from {expected}", lambda: pages() == expected)

    first = Website(processes).register(agent)
    start(processes, registry, port)
    wait_until_served_by(first)
    second = Website(processes).register(agent)
    wait_until_served_by(first, second)

    # The site still serves its page, so the proxy can learn this only from the agent.
    first.health.unlink()
    wait_until_served_by(second)
    first.health.touch()
    wait_until_served_by(first, second)

    second.process.kill()
    wait_for("the check to fail", lambda: len(agent.get("/v1/health/service/web?passing").json()) == 1)
    wait_until_served_by(first)
