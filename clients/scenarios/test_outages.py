"""While the cluster works, no lock is lost and no call stalls. After an outage, calls and leases continue."""

import os
import subprocess

import pytest

from recipes import eventually
from waiting import wait_for

# The default of the libraries.
TTL_MS = 10_000


def hold(drivers, name):
    for driver in drivers:
        driver.open(TTL_MS)
        driver.call("lock", name=f"{name}-{driver}")


def assert_still_held(drivers, name):
    for driver in drivers:
        assert not driver.events("lost", "lock_lost"), driver
        driver.call("put", name=f"{name}-{driver}", key=f"{name}-key", value="still held")


def test_a_silent_connection_to_the_only_endpoint_is_replaced(servers, start, new_proxy, languages, name):
    proxy = new_proxy()
    drivers = [start(language, endpoints=proxy.addresses[:1]) for language in languages]
    hold(drivers, name)
    for driver in drivers:
        driver.call("watch", prefix=f"{name}/")
    proxy.forget()
    servers.put(f"{name}/key", "later")
    servers.outlast(TTL_MS)
    assert_still_held(drivers, name)
    for driver in drivers:
        driver.expect("change", value="later")


def test_members_can_get_new_addresses(servers, start, new_proxy, languages, name, tmp_path):
    proxy, hosts = new_proxy(), tmp_path / "hosts"
    hosts.write_text("127.0.0.1 members.test\n")
    wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', hosts]
    if subprocess.run([*wrapper, "true"]).returncode != 0:
        assert "TENURE_TEST_NO_SKIP" not in os.environ, "this test needs a mount namespace"
        pytest.skip("this user cannot create a mount namespace")
    endpoints = [address.replace("127.0.0.1", "members.test") for address in proxy.addresses]
    drivers = [start(language, endpoints=endpoints, wrapper=wrapper) for language in languages]
    hold(drivers, name)
    hosts.write_text("127.0.0.2 members.test\n")
    proxy.move("127.0.0.2")
    servers.outlast(TTL_MS)
    assert_still_held(drivers, name)


def test_a_burst_of_calls_costs_no_lock(start, language, name, pytestconfig):
    driver = start(language)
    hold([driver], name)
    driver.call("burst", key=name, count=20_000 if pytestconfig.getoption("long") else 3000)
    assert_still_held([driver], name)


def test_a_quiet_watch_survives_a_compaction(servers, start, new_proxy, languages, name):
    proxy = new_proxy()
    drivers = [start(language, endpoints=proxy.addresses) for language in languages]
    for driver in drivers:
        driver.call("watch", prefix=f"{name}/")
    for value in "abc":
        servers.put(f"{name}-other", value)
    revision = servers.revision()
    servers.outlast(8000)
    servers.tenure("compaction", str(revision))
    proxy.cut()
    servers.put(f"{name}/key", "later")
    for driver in drivers:
        assert driver.expect("change").get("value") == "later", driver


def test_lock_calls_and_revokes_outlast_an_outage(servers, start, new_proxy, languages, name):
    """They share one outage, because it must be longer than the request timeout."""
    proxy = new_proxy()
    owners, early, late = ([start(each, endpoints=proxy.addresses) for each in languages] for _ in range(3))
    children = []
    for language, owner, waiter in zip(languages, owners, early, strict=True):
        lock = f"{name}-{language}"
        children += owner.call("grant", count=1, ttl_ms=0, parent=owner.open(), resource=lock)["ids"]
        session = waiter.open()
        waiter.send("lock", name=lock)
        servers.wait_for_queue(lock, [children[-1], session])
    for waiter in late:
        waiter.open()

    with proxy.down():
        for owner, child, waiter in zip(owners, children, late, strict=True):
            owner.send("revoke", id=child)
            waiter.send("lock", name=f"{name}-{waiter}")
        servers.outlast(TTL_MS + 1000)
        for owner in owners:
            assert owner.error() == "unavailable", owner
    wait_for("the end of the children", lambda: not servers.live(children))
    for waiter in early + late:
        waiter.ok()


def test_a_child_that_a_late_grant_brings_back_is_revoked(servers, start, new_proxy, language, name):
    proxy = new_proxy()
    driver = start(language, endpoints=proxy.addresses)
    parent = driver.open()
    proxy.lose(name)
    [child] = driver.call("grant", count=1, ttl_ms=0, parent=parent, resource=name)["ids"]
    servers.outlast(3000)
    assert servers.queue(name) == [child], "it is in use"
    driver.call("revoke", id=child)
    # A member that hung applies the first attempt.
    servers.grant_child(child, parent, name)
    servers.wait_for_queue(name, [])


def test_a_session_recovers_in_its_grace_period_without_its_locks(servers, start, new_proxy, languages, name):
    proxy = new_proxy()
    drivers = [start(language, endpoints=proxy.addresses) for language in languages]
    leases = [driver.open(4000, grace_ms=120_000) for driver in drivers]
    tokens = [driver.call("lock", name=f"{name}-{driver}")["token"] for driver in drivers]
    with proxy.down():
        for driver in drivers:
            driver.expect("lock_lost", name=f"{name}-{driver}")
            driver.send("recover")

    for driver, lease, token in zip(drivers, leases, tokens, strict=True):
        lock = f"{name}-{driver}"
        assert driver.ok()["id"] == lease, driver
        assert not servers.queue(lock) and not driver.call("held", name=lock)["held"], driver
        assert driver.call("lock", name=lock)["token"] > token, driver


@pytest.mark.through_agent
def test_a_lock_call_with_a_timeout_reports_an_outage(start, new_proxy, languages, name):
    proxy = new_proxy()
    drivers = [start(language, endpoints=proxy.addresses) for language in languages]
    for driver in drivers:
        driver.open()
    with proxy.down():
        for driver in drivers:
            driver.send("lock", name=f"{name}-{driver}", timeout_ms=1000)
        for driver in drivers:
            assert driver.error() == "unavailable", driver


def test_an_override_ends_during_an_outage_and_in_the_saved_copy(servers, start, new_proxy, languages, tmp_path):
    def items(drivers):
        pairs = zip(drivers, languages, strict=True)
        return [driver.call("config", set="shop", file=str(tmp_path / each))["items"] for driver, each in pairs]

    proxy = new_proxy()
    servers.tenure("config", "set", "shop", "workers", "4")
    servers.tenure("config", "set", "shop", "banner", "sale", "--for", "1h")
    running, restarted = ([start(each, endpoints=proxy.addresses) for each in languages] for _ in range(2))
    items(running)
    servers.tenure("config", "set", "shop", "workers", "8", "--for", "5s")
    eventually(lambda: items(running), [{"banner": "sale", "workers": 8}] * len(languages))
    with proxy.down():
        eventually(lambda: items(running), [{"banner": "sale", "workers": 4}] * len(languages))
        for driver, language in zip(restarted, languages, strict=True):
            driver.send("config", set="shop", file=str(tmp_path / language))
        for driver in restarted:
            assert driver.ok()["items"] == {"banner": "sale", "workers": 4}, driver
