"""Workers of a pool. The slow scenarios run all languages side by side, each in a pool of its own."""

import itertools

import pytest

from recipes import HOUR_MS
from waiting import wait_for

pytestmark = pytest.mark.through_agent


def join(driver, pool, **fields):
    driver.call("pool_work", **{"pool": pool, "ttl_ms": HOUR_MS, "address": str(driver), **fields})
    return driver


def held(driver):
    """The token of each slot whose work runs."""
    ended = {(event["slot"], event["token"]) for event in driver.events("slot_ended")}
    started = [(event["slot"], event["token"]) for event in driver.events("slot_started")]
    return dict(slot for slot in started if slot not in ended)


def wait_for_shares(workers, shares):
    wait_for(f"the shares {shares}", lambda: sorted(len(held(worker)) for worker in workers) == sorted(shares))


def assert_no_overlap(workers):
    kinds = "slot_started", "slot_ended"
    events = sorted((e for worker in workers for e in worker.events(*kinds)), key=lambda e: (e["slot"], e["at_ns"]))
    for earlier, later in itertools.pairwise(events):
        if earlier["slot"] == later["slot"]:
            assert earlier["event"] != later["event"], (earlier, later)
            assert (earlier["token"] < later["token"]) == (later["event"] == "slot_started"), (earlier, later)


def test_all_languages_share_a_pool_and_move_little(start, languages, name):
    workers = [start(language) for language in [*languages, languages[0]]]
    for count, worker in enumerate(workers, 1):
        stop_count = sum(len(each.events("slot_stopping")) for each in workers)
        join(worker, name, slots=60)
        wait_for_shares(workers[:count], [60 // count] * count)
        moved_count = sum(len(each.events("slot_stopping")) for each in workers) - stop_count
        assert moved_count == (60 // count if count > 1 else 0)

    addresses = {slot: str(worker) for worker in workers for slot in held(worker)}
    for worker in workers:
        wait_for(
            f"{worker} to know the holders",
            lambda worker=worker: dict(enumerate(worker.call("pool_holders", pool=name)["addresses"])) == addresses,
        )

    for count in reversed(range(1, len(workers))):
        kept = [held(worker) for worker in workers[:count]]
        workers[count].call("shutdown")
        wait_for_shares(workers[:count], [60 // count] * count)
        assert all(old.items() <= held(worker).items() for old, worker in zip(kept, workers, strict=False))
    assert_no_overlap(workers)


def test_a_slot_passes_on_after_its_work_or_a_break(servers, start, language, name):
    first = join(start(language), name, slots=4, hangs=True)
    wait_for_shares([first], [4])
    second = join(start(language), name)
    for slot in 2, 3:
        first.expect("slot_stopping", slot=slot)
    servers.outlast(200)
    assert not second.events("slot_started")
    if language != "node":
        first.call("slot_put", slot=3, key=f"{name}-data", value="its last write")

    servers.tenure("lock", "break", f"/pools/{name}/slots/3")
    assert second.expect("slot_started", slot=3)["token"] > held(first)[0]
    if language != "node":
        assert first.fails("slot_put", slot=3, key=f"{name}-data", value="too late") == "lost"
    first.call("slot_finish")
    wait_for_shares([first, second], [2, 2])

    servers.tenure("lock", "break", f"/pools/{name}/slots/0")
    first.expect("slot_ended", slot=0)


def test_a_draining_worker_gets_no_slots(servers, start, language, name):
    draining = join(start(language, "--close-timeout-ms", "50000"), name, slots=2, hangs=True, one=True)
    draining.expect("slot_started", slot=0)
    [lease] = servers.queue(f"/pools/{name}/slots/0")
    draining.send("shutdown")
    draining.expect("slot_stopping", slot=0)
    wait_for("the drain", lambda: "draining" in servers.tenure("pool", "show", name))
    successor = join(start(language), name)
    successor.expect("slot_started", slot=1)
    assert servers.queue(f"/pools/{name}/slots/0") == [lease]

    servers.revoke(lease)
    successor.expect("slot_started", slot=0)
    assert len(draining.events("slot_started")) == 1
    draining.crash()


def test_workers_follow_a_resize_and_join_again_after_a_loss(servers, start, language, name):
    worker = join(start(language), name, slots=2)
    wait_for_shares([worker], [2])
    worker.call("pool_set", pool=name, slots=300)
    wait_for_shares([worker], [300])
    worker.call("pool_set", pool=name, slots=3)
    wait_for("the release", lambda: servers.tenure("lock", "ls", "-o", "name").count(f"/{name}/") == 3)
    assert not [event for event in worker.events("slot_stopping") if event["slot"] < 3]

    token = max(held(worker).values())
    servers.revoke(*servers.queue(f"/pools/{name}/slots/0"))
    wait_for("new slots", lambda: sum(new > token for new in held(worker).values()) == 3)
    assert_no_overlap([worker])

    assert "has 3 slots, not 2" in join(start(language), name, slots=2).expect("pool_failed")["message"]


def test_a_worker_that_is_cut_off_stops_before_its_slot_passes_on(start, new_proxy, languages, name):
    proxy = new_proxy()
    pairs = [(start(language, endpoints=proxy.addresses), start(language)) for language in languages]
    for first, second in pairs:
        join(first, f"{name}-{first}", slots=1, one=True, ttl_ms=9000).expect("slot_started")
        join(second, f"{name}-{first}", one=True)
    with proxy.silent():
        for first, second in pairs:
            assert first.expect("slot_ended")["at_ns"] < second.expect("slot_started")["at_ns"], first
    for _, second in pairs:
        second.call("shutdown")
    for first, _ in pairs:
        wait_for_shares([first], [1])
