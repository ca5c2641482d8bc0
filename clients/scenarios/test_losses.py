"""How a holder learns that it has lost its lock, and that it can do no harm before."""

from contextlib import ExitStack

import pytest

from ports import free_address

# Long enough for a busy machine to renew it until the test interferes.
TTL_MS = 5000


@pytest.fixture
def contest(servers, start, languages, name):
    """Returns a holder, a waiter and their lock for each language."""

    def contest(ttl_ms, endpoints=()):
        pairs = [(start(each, endpoints=endpoints), start(each), f"{name}-{each}") for each in languages]
        for holder, waiter, lock in pairs:
            leases = [holder.open(ttl_ms), waiter.open()]
            holder.call("lock", name=lock)
            waiter.send("lock", name=lock)
            servers.wait_for_queue(lock, leases)
        return pairs

    return contest


def test_a_revoke_is_reported_with_its_reason(servers, start, languages, name):
    holders = {start(language): f"{name}-{language}" for language in languages}
    for holder, lock in holders.items():
        lease = holder.open(2 * TTL_MS)
        holder.call("lock", name=lock)
        servers.revoke(lease, "node is drained")
    for holder, lock in holders.items():
        holder.expect("lock_lost", name=lock)
        loss = holder.expect("lost")
        assert (loss["cause"], loss["reason"]) == ("revoked", "node is drained"), holder
        assert holder.fails("lock", name=f"{lock}-other") == "lost", holder


def test_a_waiter_whose_session_is_revoked_never_gets_the_lock(servers, start, languages, name):
    holder, waiters = start(languages[0]), [start(language) for language in languages]
    leases = [holder.open()]
    holder.call("lock", name=name)
    for waiter in waiters:
        leases.append(waiter.open(2 * TTL_MS))
        waiter.send("lock", name=name)
        servers.wait_for_queue(name, leases)
    # In one revision, so each waiter sees the key before its own disappear.
    servers.post("/tenure/v1/leases/revoke", ids=leases)
    for waiter in waiters:
        assert waiter.error() == "lost", waiter


@pytest.mark.through_agent
def test_a_holder_that_is_cut_off_gives_up_before_the_next_one_starts(contest, new_proxy):
    proxy = new_proxy()
    pairs = contest(TTL_MS, proxy.addresses)
    with proxy.silent():
        for holder, waiter, lock in pairs:
            waiter.ok()
            assert holder.events("risk"), holder
            assert not holder.call("held", name=lock)["held"], holder
        for holder, _, lock in pairs:
            holder.expect("lock_lost", name=lock)
            assert holder.expect("lost")["cause"] == "deadline", holder
    for holder, _, lock in pairs:
        assert not holder.call("held", name=lock)["held"], holder


# After a break, the deadline has not passed, so only the guard stops the write.
@pytest.mark.parametrize("how", ["expires", "is broken"])
@pytest.mark.through_agent
def test_a_holder_cannot_write_if_it_is_paused_and_its_lock(servers, contest, how):
    pairs = contest(TTL_MS if how == "expires" else 120_000)
    with ExitStack() as pauses:
        for holder, _, lock in pairs:
            pauses.enter_context(holder.paused())
            if how == "is broken":
                servers.tenure("lock", "break", lock)
        for holder, waiter, lock in pairs:
            waiter.ok()
            waiter.call("put", name=lock, key=f"{lock}-key", value="new")
            holder.send("put", name=lock, key=f"{lock}-key", value="stale")
    for holder, _, lock in pairs:
        assert holder.error() == "lost", holder
        holder.expect("lock_lost", name=lock)
        assert servers.get(f"{lock}-key") == ("new", 1), holder


@pytest.mark.parametrize(("role", "how"), [("follower", "hangs"), ("leader", "hangs"), ("leader", "dies")])
@pytest.mark.through_agent
def test_a_failing_member_costs_no_lock_and_stalls_no_waiter(servers, start, languages, name, role, how):
    member, ttl_ms = servers.pick(role), 2 * TTL_MS
    endpoints = sorted(servers.addresses, key=lambda address: address != member.address)
    pairs = [[start(language, endpoints=endpoints) for _ in range(2)] for language in languages]
    for holder, waiter in pairs:
        leases = [holder.open(ttl_ms), waiter.open(ttl_ms)]
        holder.call("lock", name=f"{name}-{holder}")
        waiter.send("lock", name=f"{name}-{holder}")
        servers.wait_for_queue(f"{name}-{holder}", leases)

    with servers.failure(how, member):
        servers.outlast(ttl_ms)
        for holder, waiter in pairs:
            lock = f"{name}-{holder}"
            assert holder.call("held", name=lock)["held"], holder
            assert waiter.is_waiting(), waiter
            holder.call("put", name=lock, key=f"{lock}-key", value="first")
            holder.call("unlock", name=lock)
            waiter.ok()
            waiter.call("put", name=lock, key=f"{lock}-key", value="second")
            assert not holder.events("lost", "lock_lost") + waiter.events("lost", "lock_lost"), holder


def test_an_unreachable_cluster_is_unavailable(start, new_proxy, languages):
    proxy = new_proxy()
    with proxy.silent():
        drivers = [start(each, endpoints=to) for each in languages for to in ([free_address()], proxy.addresses)]
        for driver in drivers:
            driver.send("session", ttl_ms=TTL_MS, holder=driver.name)
        for driver in drivers:
            assert driver.error() == "unavailable", driver
