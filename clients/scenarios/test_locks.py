"""Locks and elections while nothing fails."""

import json

import pytest

from conftest import THROUGH_AGENT
from waiting import wait_for


@pytest.mark.through_agent
def test_waiters_get_the_lock_in_the_order_of_their_arrival(servers, start, languages, name):
    drivers = [start(language) for language in languages * 2]
    leases = [driver.open() for driver in drivers]
    for count, driver in enumerate(drivers, 1):
        driver.send("lock", name=name)
        servers.wait_for_queue(name, leases[:count])
    tokens = [int(claim["create_revision"]) for claim in servers.claims(name)]

    for place, driver in enumerate(drivers):
        assert driver.ok()["token"] == tokens[place], driver
        driver.call("put", name=name, key=f"{name}-last", value=driver.name)
        assert all(later.is_waiting() for later in drivers[place + 1 :])
        driver.call("unlock", name=name)
    servers.wait_for_queue(name, [])
    assert servers.get(f"{name}-last") == (drivers[-1].name, len(drivers))


def test_waiters_that_share_a_session_keep_their_places(servers, start, language, name):
    shared, other = start(language), start(language)
    shared.open()
    other.open()
    shared.call("lock", name=name)
    waiters = [shared, other, shared]
    for length, waiter in enumerate(waiters, 2):
        waiter.call("enqueue", name=name)
        servers.wait_for_length(name, length)
    claims = servers.claims(name)[1:]

    shared.call("unlock", name=name)
    for waiter, claim in zip(waiters, claims, strict=True):
        waiter.expect("locked", token=int(claim["create_revision"]))
        waiter.call("put", name=name, key=f"{name}-key", value="guarded")
        waiter.call("unlock", name=name)
    servers.wait_for_queue(name, [])
    children = [int(claim["lease"]) for claim in claims[::2]]
    wait_for("the end of the children", lambda: not servers.live(children))
    turns = json.loads(servers.tenure("lock", "history", name, "--output=json"))
    assert len(turns) == 4 and all(turn.get("holder") for turn in turns), turns


@pytest.mark.through_agent
def test_readers_share_a_lock_and_do_not_overtake_a_writer(servers, start, languages, name):
    readers, writers, late = ([start(language) for language in languages] for _ in range(3))
    leases = [driver.open() for driver in readers + writers + late]
    for reader in readers:
        reader.call("lock", name=name, shared=True)
    for count, driver in enumerate(writers + late, len(readers) + 1):
        driver.send("lock", name=name, shared=driver in late)
        servers.wait_for_queue(name, leases[:count])

    for reader in readers:
        assert all(driver.is_waiting() for driver in writers + late)
        reader.call("unlock", name=name)
    for writer in writers:
        writer.ok()
        assert all(driver.is_waiting() for driver in late)
        writer.call("unlock", name=name)
    for reader in late:
        reader.ok()


@pytest.mark.parametrize(
    ("orphan", "kind"),
    [("\0shared", {}), ("\0permitted", {}), ("", {"shared": True}), ("\0shared", {"permits": 2})],
    ids=["shared-exclusive", "permit-exclusive", "exclusive-shared", "shared-permit"],
)
def test_a_stray_claim_of_another_kind_is_not_taken_up(servers, start, language, name, orphan, kind):
    driver, other = start(language), start(language)
    leases = [other.open(), driver.open()]
    servers.put(f"{name}/{leases[1]:x}", orphan, leases[1])
    # If it can, it holds the lock together with the stray claim.
    other.send("lock", name=name, **{"\0shared": {"shared": True}, "\0permitted": {"permits": 2}, "": {}}[orphan])
    servers.wait_for_queue(name, leases[::-1])

    driver.send("lock", name=name, **kind)
    servers.wait_for_queue(name, leases)
    token = other.ok()["token"]
    assert driver.is_waiting()
    other.call("unlock", name=name)
    assert driver.ok()["token"] > token


@pytest.mark.through_agent
def test_a_semaphore_has_as_many_holders_as_permits(servers, start, languages, name):
    holders, waiters = ([start(language) for language in languages] for _ in range(2))
    permits = 2 * len(holders)
    for holder in holders:
        holder.open()
        # Callers that share a session have a permit each.
        holder.call("lock", name=name, permits=permits)
        holder.call("lock", name=name, permits=permits)
    for length, waiter in enumerate(waiters, permits + 1):
        waiter.open()
        assert waiter.fails("lock", name=name, permits=permits + 1) in ("invalid", "other"), waiter
        waiter.send("lock", name=name, permits=permits)
        servers.wait_for_length(name, length)

    for place, holder in enumerate(holders):
        assert all(waiter.is_waiting() for waiter in waiters[place:])
        holder.call("unlock", name=name)
        waiters[place].ok()


def test_a_resized_semaphore_accepts_its_earlier_numbers(start, language, name):
    operator, program = start(language), start(language)
    operator.open()
    program.open()
    operator.call("lock", name=name, permits=1)
    operator.call("resize", name=name, permits=5)
    operator.call("resize", name=name, permits=3)
    assert program.fails("lock", name=name, permits=4) in ("invalid", "other")
    program.call("lock", name=name, permits=1)
    program.call("lock", name=name, permits=5)
    assert program.fails("lock", name=name, permits=5, timeout_ms=300) == "timeout"


def test_a_resize_overwrites_no_other_data(servers, start, language, name):
    servers.put(name, "hello")
    driver = start(language)
    driver.open()
    assert driver.fails("resize", name=name, permits=2) == "invalid"
    assert servers.get(name) == ("hello", 1)


def test_a_resized_semaphore_accepts_its_first_number_after_a_compaction(servers, start, language, name):
    servers.put(name, "1")
    servers.put(name, "2")
    servers.post("/v3/kv/compaction", revision=servers.revision())
    program = start(language)
    program.open()
    for _ in range(2):
        program.call("lock", name=name, permits=1)


@pytest.mark.through_agent
def test_an_ephemeral_semaphore_leaves_no_key(servers, start, languages, name):
    drivers = [start(language) for language in languages]
    semaphore = {"name": name, "permits": len(drivers), "ephemeral": True}
    for driver in drivers:
        driver.open()
        driver.call("lock", **semaphore)
    for driver in drivers:
        assert driver.fails("lock", **semaphore, timeout_ms=200) == "timeout", driver
        assert driver.fails("lock", **semaphore | {"permits": 100}, timeout_ms=200) == "timeout", driver
    for driver in drivers:
        driver.call("unlock", name=name)
    servers.wait_for_queue(name, [])
    assert servers.get(name) == (None, 0)


@pytest.mark.through_agent
def test_concurrent_readers_exclude_a_writer_until_the_last_one_leaves(start, language, name):
    readers, writer = start(language), start(language)
    readers.open()
    writer.open()
    readers.call("readers", name=name, count=50)
    writer.send("lock", name=name)
    for _ in range(50):
        assert readers.call("held", name=name)["held"] and writer.is_waiting()
        readers.call("unlock", name=name)
    writer.ok()


@pytest.mark.through_agent
def test_a_timeout_leaves_no_claim(servers, start, language, name):
    holder, waiter = start(language), start(language)
    lease = holder.open()
    waiter.open()
    holder.call("lock", name=name)
    # The shortest ones end while the request that enters the queue is on its way.
    for timeout_ms in (1, 2, 5, 300):
        assert waiter.fails("lock", name=name, timeout_ms=timeout_ms) == "timeout"
        servers.wait_for_queue(name, [lease])
    holder.call("unlock", name=name)
    waiter.call("lock", name=name, timeout_ms=60_000)


def test_a_reentered_lock_is_held_until_the_last_unlock(servers, start, language, name):
    driver = start(language)
    lease = driver.open()
    token = driver.call("lock", name=name)["token"]
    assert driver.call("reenter", name=name)["token"] == token
    driver.call("unlock", name=name)
    driver.call("put", name=name, key=f"{name}-key", value="still held")
    assert servers.queue(name) == [lease]
    driver.call("unlock", name=name)
    servers.wait_for_queue(name, [])
    assert driver.call("lock", name=name)["token"] > token
    assert not driver.events("lock_lost")


@pytest.mark.through_agent
def test_a_lock_does_not_wait_for_one_with_a_longer_name(start, language, name):
    inner, outer = start(language), start(language)
    inner.open()
    outer.open()
    inner.call("lock", name=f"{name}/inner")
    outer.call("lock", name=name)


@pytest.mark.through_agent
def test_data_below_the_name_of_a_lock_is_no_claim(servers, start, language, name):
    holder, waiter = start(language), start(language)
    session = holder.open()
    waiter.open()
    servers.put(f"{name}/17", "paid")
    servers.put(f"{name}/18", "reserved", servers.hold(f"{name}-other") if language in THROUGH_AGENT else session)
    holder.call("lock", name=name, timeout_ms=0)
    servers.put(f"{name}/19", "paid")
    assert waiter.fails("lock", name=name, timeout_ms=0) == "timeout"
    waiter.send("lock", name=name)
    servers.wait_for_length(name, 5)
    assert waiter.is_waiting()
    holder.call("unlock", name=name)
    waiter.ok()


@pytest.mark.through_agent
def test_a_claim_that_is_overwritten_without_its_lease_is_lost(servers, start, language, name):
    holder = start(language)
    holder.open()
    holder.call("lock", name=name)
    [lease] = servers.queue(name)
    servers.put(f"{name}/{lease:x}", "data")
    holder.expect("lock_lost", name=name)


@pytest.mark.through_agent
def test_a_waiter_whose_claim_is_deleted_queues_again(servers, start, language, name):
    holder, waiter = servers.hold(name), start(language)
    lease = waiter.open()
    waiter.send("lock", name=name)
    servers.wait_for_queue(name, [holder, lease])
    servers.delete(f"{name}/{servers.queue(name)[1]:x}")
    servers.wait_for_length(name, 2)
    assert waiter.is_waiting()
    servers.revoke(holder)
    waiter.ok()


@pytest.mark.through_agent
def test_a_broken_lock_is_lost_but_its_session_is_not(servers, start, language, name):
    holder, waiter = start(language), start(language)
    leases = [holder.open(), waiter.open()]
    token = holder.call("lock", name=name)["token"]
    assert holder.call("held", name=name)["held"]
    waiter.send("lock", name=name)
    servers.wait_for_queue(name, leases)

    servers.tenure("lock", "break", name, "--reason=stuck")
    holder.expect("lock_lost", name=name)
    assert waiter.ok()["token"] > token
    assert not holder.call("held", name=name)["held"]
    assert holder.fails("put", name=name, key=f"{name}-key", value="late") == "lost"
    assert servers.get(f"{name}-key") == (None, 0)
    holder.call("lock", name=f"{name}-other")
    assert not holder.events("lost")


def test_the_release_of_a_lock_that_was_just_broken_reports_the_loss(servers, start, language, name):
    holder = start(language)
    # The release races with the event of the deletion.
    for _ in range(10):
        lease = holder.open()
        holder.call("lock", name=name)
        with holder.paused():
            servers.delete(f"{name}/{lease:x}")
            holder.send("unlock", name=name)
        assert holder.error() == "lost"
        holder.call("close")


def test_closing_a_session_releases_its_locks(servers, start, language, name):
    driver = start(language)
    lease = driver.open()
    driver.call("lock", name=name)
    driver.call("close")
    assert not servers.live([lease])
    assert not servers.queue(name)


@pytest.mark.through_agent
def test_all_observers_see_each_leader_of_an_election(servers, start, languages, name):
    observers = [start(language) for language in languages]
    candidates = [start(language) for language in [*languages, languages[0]]]
    leases = [candidate.open() for candidate in candidates]
    for observer in observers:
        observer.call("observe", name=name)
    for count, candidate in enumerate(candidates, 1):
        candidate.send("campaign", name=name, value=candidate.name)
        servers.wait_for_queue(name, leases[:count])

    for place, candidate in enumerate(candidates):
        candidate.ok()
        for observer in observers:
            observer.expect("leader", name=name, value=candidate.name)
        assert all(later.is_waiting() for later in candidates[place + 1 :])
        candidate.call("resign", name=name)
    servers.wait_for_queue(name, [])
    for observer in observers:
        seen = [event["value"] for event in observer.events("leader") if event["value"]]
        assert seen == [candidate.name for candidate in candidates], observer


def test_waiters_yield_to_a_chosen_successor(servers, start, languages, language, name):
    leader, *others, successor = candidates = [start(each) for each in [language, *languages, language]]
    leases = [candidate.open() for candidate in candidates]
    for count, candidate in enumerate(candidates, 1):
        candidate.send("campaign", name=name, value=candidate.name)
        servers.wait_for_queue(name, leases[:count])
    leader.ok()

    leader.call("choose", name=name, value=successor.name)
    leader.call("resign", name=name)
    successor.ok()
    servers.wait_for_length(name, len(others) + 1)
    assert all(other.is_waiting() for other in others)


def test_wrong_arguments_are_invalid(start, language):
    driver = start(language)
    assert driver.fails("session", ttl_ms=0, holder="nobody") == "invalid"
    assert driver.fails("session", ttl_ms=60_000, holder="x" * 300) == "invalid"
    driver.open()
    assert driver.fails("resize", name="exports", permits=0) == "invalid"
