"""Closing a client, and stopping the work of a leader loop."""

import pytest

from recipes import HOUR_MS
from waiting import wait_for


@pytest.mark.through_agent
def test_closing_waits_for_a_leader_and_then_hands_over(servers, start, language, name):
    leader, successor = start(language, "--close-timeout-ms", "50000"), start(language)
    leader.call("lead", name=name, ttl_ms=HOUR_MS, linger_ms=500)
    leader.expect("leading")
    successor.call("lead", name=name, ttl_ms=HOUR_MS, linger_ms=0)
    servers.wait_for_length(name, 2)

    leader.call("shutdown")
    [stopped] = leader.events("stopped")
    assert stopped["at_ns"] < successor.expect("leading")["at_ns"]
    successor.call("shutdown")
    servers.wait_for_queue(name, [])


@pytest.mark.through_agent
def test_the_lock_of_work_that_outlasts_the_close_expires(servers, start, languages, name):
    leaders = [start(language, "--close-timeout-ms", "200") for language in languages]
    leases = []
    for leader in leaders:
        leader.call("lead", name=f"{name}-{leader}", ttl_ms=5000, linger_ms=HOUR_MS)
        leader.expect("leading")
        leases += servers.queue(f"{name}-{leader}")
        leader.call("shutdown")
        leader.expect("stopping")
    wait_for("the leases to end", lambda: not servers.live(leases))
    ended = servers.post("/tenure/v1/leases/list", ids=leases, ended=True)["leases"]
    assert [lease["state"] for lease in ended] == ["EXPIRED"] * len(leaders)


@pytest.mark.through_agent
def test_a_leader_that_is_cut_off_is_told_before_the_next_one_starts(start, new_proxy, languages, name):
    proxy = new_proxy()
    pairs = [(start(language, endpoints=proxy.addresses), start(language)) for language in languages]
    for leader, successor in pairs:
        leader.call("lead", name=f"{name}-{leader}", ttl_ms=9000, linger_ms=0)
        leader.expect("leading")
        successor.call("lead", name=f"{name}-{leader}", ttl_ms=HOUR_MS, linger_ms=0)
    with proxy.silent():
        for leader, successor in pairs:
            assert leader.expect("stopping")["at_ns"] < successor.expect("leading")["at_ns"], leader


def test_closing_sends_pending_touches(servers, start, language):
    driver = start(language)
    token = driver.call("web_create", user="alice", namespace=language, idle_ms=HOUR_MS)["token"]
    # A library may send the first touch at once.
    driver.call("web_get", token=token, namespace=language)
    servers.outlast(500)
    witness = servers.hold(f"witness-{language}")
    servers.outlast(100)
    driver.call("web_get", token=token, namespace=language)
    driver.call("shutdown")

    [lease] = servers.queue(f"/web-sessions/{language}/sessions")
    left = {int(each["id"]): int(each["remaining_ms"]) for each in servers.live([lease, witness])}
    assert left[lease] > left[witness]


@pytest.mark.through_agent
def test_closing_does_not_hand_over_a_lock_that_another_thread_holds(servers, start, languages, name):
    """A client in Rust has no call to close it. Its locks last as long as their owners keep them."""
    holders = [start(each, "--close-timeout-ms", "200") for each in languages if each != "rust"]
    for holder in holders:
        session = holder.open()
        holder.call("enqueue", name=f"{name}-{holder}")
        holder.expect("locked")
        servers.wait_for_queue(f"{name}-{holder}", [session])
        [lease] = servers.queue(f"{name}-{holder}")
        holder.call("shutdown")
        assert servers.queue(f"{name}-{holder}") == [lease], holder
