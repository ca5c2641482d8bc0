"""Micronaut applications register, call each other, and read their configuration in each format."""

import pytest

from jvm import STORE, STORE_YAML, Application, import_store, put_keys
from waiting import wait_for


class Micronaut(Application):
    def __init__(self, processes, agent, name, settings=None):
        common = {
            "micronaut.application.name": name,
            "micronaut.config-client.enabled": "true",
            "consul.client.default-zone": f"127.0.0.1:{agent.port}",
            "consul.client.registration.enabled": "true",
            "consul.client.discovery.passing": "true",
            "micronaut.server.host": "127.0.0.1",
            # Otherwise, Micronaut may ask the metadata services of clouds.
            "micronaut.env.deduction": "false",
            "micronaut.environments": "prod",
            "jackson.serialization-inclusion": "ALWAYS",
        }
        super().__init__(processes, "micronaut", name, "micronaut.server.port", common | (settings or {}))

    def wait_for_watch(self, key):
        """The watch misses changes before its first answer. Needs the settings `WATCH`."""
        line = f"Init watcher for kvPath={key}\n"
        self.process.wait_for(f"the watch of {key}", lambda: line in self.process.stderr.read_text())


WATCH = {"consul.client.watch.enabled": "true", "org.slf4j.simpleLogger.log.io.micronaut.discovery.consul.watch": "debug"}


def test_two_applications_register_and_one_calls_the_other(processes, registry, agent):
    registry.configure("application", "greeting.text", "hello")
    registry.configure("billing", "greeting.text", "please pay")
    # By default, an application has a TTL check. `shop` asks for an HTTP check.
    billing = Micronaut(processes, registry.add_agent(), "billing")
    http = {
        "consul.client.registration.check.http": "true",
        "consul.client.registration.check.interval": "1s",
        "micronaut.server.netty.access-logger.enabled": "true",
    }
    shop = Micronaut(processes, agent, "shop", http)
    shop.wait_for("/greeting", "shop: hello")
    shop.wait_for("/call/billing", "billing: please pay")
    # This status includes Micronaut's own checks of the agent.
    assert billing.get("/health").json()["status"] == "UP"
    shop.process.wait_for("the HTTP check", lambda: '"GET /health HTTP/1.1" 200' in shop.process.stderr.read_text())
    wait_for("a healthy instance", lambda: agent.get("/v1/health/service/shop?passing").json())

    billing.process.stop()
    wait_for("the deregistration", lambda: agent.get("/v1/health/service/billing").json() == [])
    shop.process.kill()
    wait_for("the check to fail", lambda: agent.get("/v1/health/service/shop?passing").json() == [])


def test_single_keys_with_an_environment_are_bound_and_watched(processes, agent):
    keys = {
        "application/store.hosts": "a.test,b.test",
        "shop/store.database.user": "shop",
        "shop/store.colors[0]": "red, dark",
        "shop/store.servers[0].name": "a",
        "shop/store.servers[0].port": "1",
        "shop/store.servers[0].tags[0]": "new",
        "shop/greeting.text": "hello",
        "shop,prod/greeting.text": "welcome",
        "shop,test/greeting.text": "wrong environment",
        "shopping/store.database.password": "wrong application",
    }
    put_keys(agent, {f"config/{key}": value for key, value in keys.items()})
    shop = Micronaut(processes, agent, "shop", WATCH | {"consul.client.config.format": "NATIVE"})
    assert shop.get("/greeting").text == "shop: welcome"
    assert shop.get("/store").json() == {
        "database": {"user": "shop", "password": None},
        "hosts": ["a.test", "b.test"],
        "colors": ["red, dark"],
        "servers": [{"name": "a", "port": 1, "tags": ["new"]}],
    }

    shop.wait_for_watch("config/shop,prod/")
    put_keys(agent, {"config/shop,prod/greeting.text": "sale"})
    shop.wait_for("/greeting", "shop: sale")


@pytest.mark.parametrize(
    ("form", "common", "own", "environment"),
    [
        ("YAML", "config/application", "config/shop", "config/shop,prod"),
        ("FILE", "config/application.yml", "config/shop.yml", "config/shop-prod.yml"),
    ],
    ids=["YAML", "FILE"],
)
def test_documents_with_an_environment_are_bound(processes, agent, form, common, own, environment):
    put_keys(agent, {common: STORE_YAML, own: "greeting.text: hello", environment: "greeting.text: welcome"})
    shop = Micronaut(processes, agent, "shop", {"consul.client.config.format": form})
    assert shop.get("/greeting").text == "shop: welcome"
    assert shop.get("/store").json() == STORE


def test_a_set_with_lists_and_empty_values_is_bound_and_watched(processes, tenure):
    import_store(tenure, "shop")
    tenure.configure("shop", "greeting.text", "hello")
    tenure.configure("shop,prod", "greeting.text", "welcome")
    shop = Micronaut(processes, tenure.agent, "shop", WATCH)
    assert shop.get("/greeting").text == "shop: welcome"
    assert shop.get("/store").json() == STORE

    shop.wait_for_watch("config/shop,prod/")
    tenure.configure("shop,prod", "greeting.text", "sale")
    shop.wait_for("/greeting", "shop: sale")
