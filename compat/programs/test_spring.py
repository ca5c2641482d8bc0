"""Spring Boot applications with Spring Cloud Consul register, call each other, and follow their configuration."""

import time
from pathlib import Path

import requests

from ports import free_port
from snippets import snippet
from waiting import DEADLINE_SECONDS, wait_for

BUILD = Path(__file__).parents[1] / "spring" / "target"


class Application:
    def __init__(self, processes, agent, name):
        self.port = free_port()
        properties = processes.directory / f"{name}.properties"
        properties.write_text(snippet("Spring Boot", {"8500": agent.port, "shop": name}))
        self.process = processes.start(
            name,
            "java",
            "-XX:TieredStopAtLevel=1",
            f"--class-path={BUILD / 'classes'}:{(BUILD / 'classpath').read_text()}",
            "tenure.Application",
            f"--spring.config.location={properties}",
            f"--server.port={self.port}",
            "--server.address=127.0.0.1",
            "--spring.cloud.consul.discovery.ip-address=127.0.0.1",
            "--spring.cloud.consul.discovery.health-check-interval=1s",
            "--spring.cloud.loadbalancer.cache.enabled=false",
        )

    def wait_for(self, path, text):
        def get():
            return requests.get(f"http://127.0.0.1:{self.port}{path}", timeout=DEADLINE_SECONDS).text

        self.process.wait_for(f"{text!r} at {path}", lambda: get() == text)


def test_two_applications_call_each_other(processes, registry, agent):
    registry.configure("application", "greeting.text", "hello")
    registry.configure("billing", "greeting.text", "please pay")
    shop, billing = (Application(processes, agent, name) for name in ("shop", "billing"))
    shop.wait_for("/call/billing", "billing: please pay")
    billing.wait_for("/call/shop", "shop: hello")

    registry.configure("shop", "greeting.text", "welcome")
    billing.wait_for("/call/shop", "shop: welcome")

    billing.process.stop()
    wait_for("the deregistration", lambda: agent.get("/v1/health/service/billing").json() == [])
    shop.process.kill()
    wait_for("the check to fail", lambda: agent.get("/v1/health/service/shop?passing").json() == [])


def test_an_override_changes_a_running_application_and_ends(processes, tenure):
    def run(command):
        environment = {"TENURE_ENDPOINTS": tenure.cluster.endpoints}
        assert processes.start("config", "sh", "-c", command, env=environment).wait() == 0

    publish, override = snippet("Spring Boot", {}, place=1).splitlines()
    run(publish)
    shop = Application(processes, tenure.agent, "shop")
    shop.wait_for("/greeting", "shop: hello")

    started = time.monotonic()
    run(override)
    shop.wait_for("/greeting", "shop: sale")
    shop.wait_for("/greeting", "shop: hello")
    assert time.monotonic() - started >= 20
