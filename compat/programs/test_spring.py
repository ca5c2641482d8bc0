"""Spring Boot applications with Spring Cloud Consul register, call each other, and follow their configuration."""

import time

import pytest

from jvm import STORE, STORE_YAML, Application, import_store, put_keys
from snippets import snippet
from waiting import wait_for


class Spring(Application):
    def __init__(self, processes, agent, name, settings=None):
        properties = processes.directory / f"{name}.properties"
        properties.write_text(snippet("Spring Boot", {"8500": agent.port, "shop": name}))
        common = {
            "spring.config.location": properties,
            "server.address": "127.0.0.1",
            "spring.cloud.consul.discovery.ip-address": "127.0.0.1",
            "spring.cloud.consul.discovery.health-check-interval": "1s",
            "spring.cloud.loadbalancer.cache.enabled": "false",
        }
        super().__init__(processes, "spring", name, "server.port", common | (settings or {}))

    def get(self, path):
        # Spring serves requests before it is ready, but drops all refreshes until then.
        super().get("/actuator/health/readiness")
        return super().get(path)

    def wait_for_watch(self, key):
        """Waits until a query for `key` has begun and ended. Needs the settings `WATCH`."""

        def count():
            return sum("ConfigWatch" in line and f"context {key}" in line for line in self.process.lines())

        before = count()
        self.process.wait_for(f"two answers for {key}", lambda: count() >= before + 2)


# Spring watches one key after the other, by default each for 55 s.
WATCH = {
    "spring.cloud.consul.config.watch.wait-time": 1,
    "logging.level.org.springframework.cloud.consul.config.ConfigWatch": "trace",
}


def test_two_applications_call_each_other(processes, registry, agent):
    registry.configure("application", "greeting.text", "hello")
    registry.configure("billing", "greeting.text", "please pay")
    shop, billing = (Spring(processes, agent, name) for name in ("shop", "billing"))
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
    shop = Spring(processes, tenure.agent, "shop")
    shop.wait_for("/greeting", "shop: hello")

    started = time.monotonic()
    run(override)
    shop.wait_for("/greeting", "shop: sale")
    shop.wait_for("/greeting", "shop: hello")
    assert time.monotonic() - started >= 20


@pytest.mark.parametrize(
    ("form", "common", "own", "profile", "watched"),
    [
        ("YAML", "config/application/data", "config/shop/data", "config/shop,prod/data", "config/shop,prod/"),
        ("FILES", "config/application.yml", "config/shop.yml", "config/shop,prod.yml", "config/shop,prod.yml"),
    ],
    ids=["YAML", "FILES"],
)
def test_documents_with_a_profile_refresh_only_after_a_change(processes, agent, form, common, own, profile, watched):
    put_keys(agent, {common: STORE_YAML, own: "greeting.text: hello", profile: "greeting.text: welcome"})
    shop = Spring(processes, agent, "shop", WATCH | {"spring.cloud.consul.config.format": form, "spring.profiles.active": "prod"})
    assert shop.get("/greeting").text == "shop: welcome"
    assert shop.get("/store").json() == STORE

    put_keys(agent, {profile: "greeting.text: welcome", own.replace("shop", "billing"): "greeting.text: please pay", "other": "1"})
    agent.put("/v1/agent/service/register", {"Name": "billing"}).raise_for_status()
    shop.wait_for_watch(watched)
    assert shop.get("/refreshes").json() == 0

    put_keys(agent, {profile: "greeting.text: sale"})
    shop.wait_for("/greeting", "shop: sale")
    shop.wait_for_watch(watched)
    assert shop.get("/refreshes").json() == 1


def test_a_set_with_lists_and_empty_values_is_bound(processes, tenure):
    import_store(tenure, "shop")
    tenure.configure("shop", "greeting.text", "hello")
    tenure.configure("shop,prod", "greeting.text", "welcome")
    shop = Spring(processes, tenure.agent, "shop", WATCH | {"spring.profiles.active": "prod"})
    assert shop.get("/greeting").text == "shop: welcome"
    assert shop.get("/store").json() == STORE

    tenure.configure("billing", "greeting.text", "please pay")
    put_keys(tenure.agent, {"other": "1"})
    shop.wait_for_watch("config/shop/")
    assert shop.get("/refreshes").json() == 0
