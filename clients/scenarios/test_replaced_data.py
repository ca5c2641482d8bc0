"""A server comes back with other data and the same cluster ID. No copy of the old data may count as current."""

import json
import shutil
import time

import pytest

from balancers import nginx
from cluster import members
from recipes import HOUR_MS, eventually
from servers import Servers

MAX_AGE_MS = 2000
# In Rust, the age is 0 until the library notices an outage.
NOTICE_MS_MAX = 20_000

CASES = [
    pytest.param(revision, streams, marks=[] if (revision, streams) == ("equal", "silent") else pytest.mark.failover)
    for revision in ("lower", "equal", "higher")
    for streams in ("closed", "silent")
]


@pytest.fixture
def servers(own_processes, program):
    return Servers(own_processes, program, members(1)).start()


def write(servers, version):
    servers.put("cache/key", version)
    # The copy is too large to compare it completely.
    servers.put("cache/newest", "same" * 20_000)
    servers.put("/config/shop", json.dumps({"version": version}))
    servers.put(f"/services/shop/{version}", json.dumps({"address": "127.0.0.1", "port": 80}))


def advance_to(servers, revision):
    while servers.revision() < revision:
        servers.put("other", "value")


def copies(driver):
    """The version and the age of the configuration and of the list of instances."""
    config, instances = driver.call("config", set="shop"), driver.call("discover", service="shop")
    # After a long outage, the old instance stays listed beside the new one for a time.
    version = "+".join(instances["ids"]).replace("new+old", "recovering")
    return [(config["items"]["version"], config["age_ms"]), (version, instances["age_ms"])]


@pytest.mark.parametrize(("revision", "streams"), CASES)
def test_copies_are_loaded_again(servers, start, start_applications, new_proxy, languages, revision, streams):
    proxy = new_proxy()
    endpoints = [nginx(servers.processes, proxy.addresses)] if streams == "silent" else proxy.addresses
    write(servers, "old")
    applications = start_applications(lambda: endpoints)
    for application in applications:
        application.request("POST /login?user=old")
    advance_to(servers, 20)
    drivers = [start(language, endpoints=endpoints) for language in languages]
    for driver in drivers:
        driver.call("set_expiring", key=driver.name, value="old", ttl_ms=HOUR_MS)
        driver.call("cache", prefix="cache/", max_age_ms=MAX_AGE_MS)
        assert [version for version, _ in copies(driver)] == ["old", "old"], driver
        # In the other cases, the new registration would change the revision.
        if revision == "higher":
            driver.call("register", service="kept", id=driver.name)
    target = servers.revision() + {"lower": -10, "equal": 0, "higher": 10}[revision]

    if streams == "silent":
        proxy.forget()
    with proxy.down():
        servers.kill(servers.members[0])
        stopped = time.monotonic()
        shutil.rmtree(servers.data_dir(servers.members[0]))
        servers.start()
        write(servers, "new")
        advance_to(servers, target)

    def versions(driver):
        # The margin is for rounding.
        passed_ms = (time.monotonic() - stopped) * 1000 - 100
        found = copies(driver)
        for version, age_ms in found:
            assert version in ("new", "recovering") or (age_ms or NOTICE_MS_MAX) >= passed_ms, f"{driver}: {found}"
        driver.send("cached", key="cache/key")
        cached = driver.reply().get("value")
        assert cached != "old" or passed_ms <= MAX_AGE_MS, driver
        return [cached, *(version for version, _ in found)]

    eventually(lambda: {driver: versions(driver) for driver in drivers}, dict.fromkeys(drivers, ["new"] * 3))
    eventually(lambda: [driver for driver in drivers if not driver.call("config", set="shop")["current"]], [])
    for driver in drivers:
        driver.call("set_expiring", key=driver.name, value="new", ttl_ms=HOUR_MS)
        assert servers.get(driver.name) == ("new", 1)
    if revision == "higher":
        servers.wait_for_length("/services/kept", len(drivers))
    for application in applications:
        application.request("GET /user", status=401)
        application.request("POST /login?user=new")
        assert application.request("POST /count") == "1"
        if application.name == "spring":
            assert application.request("POST /run?task=report&at_least_ms=0") == "ran"


def test_a_small_copy_notices_a_server_on_an_old_directory(servers, start, new_proxy, languages, tmp_path):
    """The history ID, the number of keys and the newest key are all the same."""
    proxy, member = new_proxy(), servers.members[0]

    def start_and_write(value):
        servers.start()
        servers.put("cache/key", value)
        servers.put("cache/newest", "same")

    servers.kill(member)
    shutil.copytree(servers.data_dir(member), tmp_path / "old")
    start_and_write("old")
    drivers = [start(language, endpoints=proxy.addresses) for language in languages]
    for driver in drivers:
        driver.call("cache", prefix="cache/", max_age_ms=MAX_AGE_MS)
    with proxy.down():
        servers.kill(member)
        shutil.rmtree(servers.data_dir(member))
        shutil.move(tmp_path / "old", servers.data_dir(member))
        start_and_write("new")

    def cached(driver):
        driver.send("cached", key="cache/key")
        return driver.reply().get("value")

    eventually(lambda: {driver: cached(driver) for driver in drivers}, dict.fromkeys(drivers, "new"))


def test_a_strict_cache_without_a_lease_does_not_use_its_copy(servers, start, languages):
    servers.tenure("cache", "allow", "cache/")
    write(servers, "old")
    drivers = [start(language) for language in languages]
    for driver in drivers:
        driver.call("cache", prefix="cache/", strict=True)
        assert driver.call("cached", key="cache/key")["value"] == "old"

    servers.kill(servers.members[0])
    shutil.rmtree(servers.data_dir(servers.members[0]))
    servers.start()
    # The new server allows no strict caches, and does not know the leases that have yet to run out.
    servers.outlast(2000)
    for version in map(str, range(20)):
        write(servers, version)
        for driver in drivers:
            driver.send("cached", key="cache/key")
            reply = driver.reply()
            assert reply.get("value") == version or reply.get("kind") == "unavailable", driver
