"""The rules that keep two holders apart. Breaking one usually has no effect, so each test creates the case in which it
has.
"""

import pytest

TTL_MS = 3000
DELAY_MS = 200


@pytest.mark.through_agent
def test_a_deadline_counts_from_the_request_and_not_from_its_response(start, new_proxy, languages, name):
    proxy = new_proxy()
    proxy.response_delay = DELAY_MS / 1000
    workers = [start(language, endpoints=proxy.addresses) for language in languages]
    for worker in workers:
        worker.call("work", name=f"{name}-{worker}", key=f"{name}-{worker}-count", ttl_ms=TTL_MS, holder=str(worker))
    for worker in workers:
        while len(worker.events("held")) < 9:
            worker.expect_next("held")
        longest_ms = max(event["until_ns"] - event["at_ns"] for event in worker.events("held")) / 1e6
        assert longest_ms <= TTL_MS - DELAY_MS, worker


def test_a_guarded_write_is_refused_after_the_deadline_although_the_claim_exists(
    servers, start, new_proxy, languages, name
):
    proxy = new_proxy()
    holders = {start(language, endpoints=proxy.addresses): f"{name}-{language}" for language in languages}
    for holder, lock in holders.items():
        holder.open(2 * TTL_MS, grace_ms=120_000)
        holder.call("lock", name=lock)
    with proxy.down():
        for holder, lock in holders.items():
            holder.expect("lock_lost", name=lock)
    for holder, lock in holders.items():
        assert holder.fails("put", name=lock, key=name, value="late") == "lost", holder
    assert servers.get(name)[0] is None


@pytest.mark.through_agent
def test_a_holder_does_not_write_under_a_later_claim_with_its_key(servers, start, language, name):
    holder = start(language)
    holder.open()
    holder.call("lock", name=name)
    [lease] = servers.queue(name)
    claim = f"{name}/{lease:x}"
    with holder.paused():
        servers.delete(claim)
        servers.put(claim, "", lease)
        holder.send("put", name=name, key=f"{name}-data", value="late")
    assert holder.error() == "lost"
    assert servers.get(f"{name}-data")[0] is None
