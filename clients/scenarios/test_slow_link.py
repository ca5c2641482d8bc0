"""A slow link is not a silent one. Large values arrive, and are not sent again and again."""

import pytest

from recipes import HOUR_MS, eventually

pytestmark = pytest.mark.failover

BYTES_PER_SECOND = 100_000


@pytest.fixture
def link(new_proxy):
    proxy = new_proxy()
    proxy.bytes_per_second = BYTES_PER_SECOND
    return proxy


@pytest.fixture
def driver(start, language, link):
    driver = start(language, endpoints=link.addresses)
    driver.call("get", key="ready")
    return driver


def test_large_requests_and_responses_are_sent_once(servers, driver, link, name):
    # This takes longer than a client waits for a silent member, but less than its timeout.
    value = "x" * (BYTES_PER_SECOND * 5 // 2)
    driver.call("set", key=name, value=value)
    driver.call("set_expiring", key=name, value=value, ttl_ms=HOUR_MS)
    assert len(driver.call("get", key=name)["value"]) == len(value)
    assert servers.get(name)[1] == 2
    assert link.byte_count < 4 * len(value)


def test_a_large_event_arrives(servers, driver, link, name):
    value = "x" * 1_000_000
    driver.call("watch", prefix=f"{name}/")
    servers.put(f"{name}/key", value)
    servers.put(f"{name}/key", "end")
    eventually(lambda: [len(event["value"]) for event in driver.events("change")], [len(value), len("end")])
    # A library that cannot see the bytes arrive may open the stream again, with a longer timeout.
    assert link.byte_count < 3 * len(value)
