"""Locks and elections, with threads and with asyncio."""

import asyncio
import contextlib
import gc
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, until

import tenure
from tenure import Cause, Loss


def queue_has(client, count):
    return until(lambda: len(client.get_prefix("a/")) == count)


def test_waiters_get_the_lock_in_order(client):
    def take():
        with client.lock("a", ttl=60) as lock:
            return lock.token

    with ThreadPoolExecutor() as pool:
        with client.lock("a", ttl=60):
            waiters = []
            for count in range(2, 6):
                waiters.append(pool.submit(take))
                queue_has(client, count)
            assert not any(waiter.done() for waiter in waiters)
        tokens = [waiter.result() for waiter in waiters]
    assert tokens == sorted(set(tokens))


def lease_of(lock):
    return lock.key.removeprefix(b"a/").decode()


def test_a_free_lock_needs_two_requests_after_the_first(client, wiretap, monkeypatch):
    monkeypatch.setattr("tenure._locks.claim.WATCH_DELAY", TIMEOUT)
    client.lock("a", ttl=600).release()
    methods = []
    wiretap.on_call = lambda tapped: methods.append(tapped.method)
    client.lock("b", ttl=600).release()
    assert methods == ["/etcdserverpb.KV/Txn"] * 2


def test_a_session_serves_one_lock_at_a_time_and_only_with_its_own_terms(client):
    def session_of(**options):
        with client.lock("a", shared=True, **options) as lock:
            return lease_of(lock)

    first = session_of(ttl=600)
    assert first not in (session_of(ttl=500), session_of(ttl=600, holder="other"))
    with client.lock("a", shared=True, ttl=600) as outer:
        assert lease_of(outer) == first != session_of(ttl=600)


def test_a_lock_replaces_an_idle_session_that_was_revoked(client, server):
    with client.lock("a", ttl=600) as lock:
        revoked = lease_of(lock)
    server.cli("lease", "revoke", revoked)
    with client.lock("a", ttl=600, timeout=0) as lock:
        assert lease_of(lock) != revoked


def test_an_idle_session_is_revoked(client):
    client.lock("a", ttl=3, holder="idle").release()
    until(lambda: not client.leases(holder="idle"))


def test_the_child_of_a_lock_ends_with_it(client):
    with client.lock("a", ttl=600) as lock:
        child = client.grant(tenure.LeaseSpec(600, parent=lock))
    assert child.wait_lost(TIMEOUT)


def test_threads_of_one_session_exclude_each_other(client):
    session = client.session(60)
    client.put("count", "0")

    def increment(_):
        with session.lock("a") as lock:
            lock.put("count", str(int(client.get("count").value) + 1))

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(increment, range(20)))
    assert client.get("count").value == b"20"


@pytest.mark.parametrize("timeout", [0, 0.1])
def test_a_timeout_leaves_no_claim(client, timeout):
    session = client.session(60)
    with session.lock("a", timeout=timeout):
        for waiter in session, client.session(60):
            with pytest.raises(tenure.LockTimeout):
                waiter.lock("a", timeout=timeout)
            assert len(client.get_prefix("a/")) == 1


def test_the_last_release_frees_the_lock(client):
    outer = client.session(60).lock("a")
    with outer.reenter() as inner:
        outer.release()
        outer.release()
        assert client.leader("a").create_revision == inner.token == outer.token
        with pytest.raises(tenure.LockLost):
            outer.put("k", "v")
    assert client.leader("a") is None


def test_locks_with_longer_names_are_separate_and_rw_mutex_is_not(client):
    client.put("a/semaphore", "3")
    with client.lock("a/b"), client.lock("a", timeout=0) as lock:
        assert client.leader("a").key == lock.key
    client.put("a/read/1700000000000000000", "", lease=client.session(60).id)
    with pytest.raises(tenure.LockTimeout):
        client.lock("a", timeout=0)


def test_a_block_raises_if_its_lock_was_broken(client, server):
    session = client.session(60)
    with pytest.raises(tenure.LockLost) as lost, session.lock("a") as lock:
        client.delete(lock.key)
    assert lost.value.loss.cause is Cause.UNCLAIMED
    with pytest.raises(tenure.LockLost) as lost, session.lock("a") as lock:
        server.cli("lease", "revoke", hex(session.id), "--reason", "why not")
        assert lock.wait_lost()
    assert lost.value.loss == Loss(Cause.REVOKED, "why not")


@pytest.mark.parametrize("name", ["a", "a/", "a//b"])
def test_the_loss_has_the_reason_of_a_break(client, server, name):
    with pytest.raises(tenure.LockLost) as lost, client.session(60).lock(name) as lock:
        server.cli("lock", "break", name, "--reason", "it hangs")
        assert lock.wait_lost()
    assert lost.value.loss == Loss(Cause.UNCLAIMED, "it hangs")


def test_the_cluster_refuses_the_writes_of_a_holder_that_has_not_heard_of_its_loss(client, monkeypatch):
    monkeypatch.setattr("tenure._locks.claim.Claim._watch_key", lambda *_: asyncio.sleep(0))
    lock = client.session(60).lock("a")
    assert not lock.txn(when=[tenure.Compare.version("k", ">", 0)]).succeeded
    client.delete(lock.key)
    assert lock.loss is None
    with pytest.raises(tenure.LockLost):
        lock.put("k", "v")
    assert client.get("k") is None


def test_a_waiter_whose_key_is_deleted_queues_again(client):
    session = client.session(60)
    with ThreadPoolExecutor() as pool:
        with client.lock("a", ttl=60):
            waiter = pool.submit(session.lock, "a")
            queue_has(client, 2)
            client.delete(f"a/{session.id:x}")
            queue_has(client, 2)
        waiter.result().release()


def test_a_keyboard_interrupt_leaves_no_claim(client):
    def interrupt():
        queue_has(client, 2)
        # Python misses a signal that arrives just before a thread blocks.
        while not is_handled.wait(0.05):
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    def handle(*_):
        signal.signal(signal.SIGUSR1, lambda *_: None)
        is_handled.set()
        raise KeyboardInterrupt

    is_handled = threading.Event()
    signal.signal(signal.SIGUSR1, handle)
    session = client.session(600)
    with client.lock("a", ttl=60):
        with pytest.raises(KeyboardInterrupt):
            threading.Thread(target=interrupt).start()
            session.lock("a", timeout=TIMEOUT)
        queue_has(client, 1)


def test_an_election(client):
    leaders = client.observe("a")
    assert next(leaders) is None
    first = client.session(60).campaign("a", "one")
    assert next(leaders).value == b"one"
    with ThreadPoolExecutor() as pool:
        second = pool.submit(client.session(60).campaign, "a", "two")
        queue_has(client, 2)
        first.proclaim("uno")
        assert next(leaders).value == b"uno"
        first.resign()
        assert next(leaders).create_revision == second.result().token
    second.result().resign()


def run(server, scenario):
    async def main():
        async with tenure.aio.Client(server.addresses, timeout=TIMEOUT) as aio:
            await scenario(aio)

    asyncio.run(main())


@pytest.mark.parametrize("kind", ["lock", "lock with its own session", "lease on a resource"])
def test_a_cancellation_at_any_moment_leaves_no_claim(client, server, kind):
    async def scenario(aio):
        session = await aio.session(600)
        ways = {
            "lock": lambda: session.lock("a"),
            "lock with its own session": lambda: aio.lock("a", ttl=600),
            "lease on a resource": lambda: aio.grant(tenure.LeaseSpec(600, resource="a")),
        }

        async def hold():
            with contextlib.suppress(tenure.ResourceHeld):
                async with ways[kind]():
                    await asyncio.sleep(0)

        for step in range(50):
            task = asyncio.create_task(hold())
            await asyncio.sleep(step / 10_000)
            task.cancel()
            await asyncio.wait([task])
            assert task.cancelled() or task.result() is None
        queue_has(client, 0)
        await hold()

    run(server, scenario)


def test_a_loss_cancels_an_async_block(client, server):
    async def scenario(aio):
        with pytest.raises(tenure.LockLost):
            async with aio.lock("a", ttl=60) as lock, lock.reenter():
                client.delete(lock.key)
                await asyncio.Event().wait()
        assert asyncio.current_task().cancelling() == 0

    run(server, scenario)


def test_renewals_go_on_while_the_loop_is_blocked(client, server):
    async def scenario(aio):
        async with aio.session(9) as session:
            first = session._lease.deadline
            until(lambda: session._lease.deadline > first)

    run(server, scenario)


def test_the_other_calls_of_asyncio(client, server):
    async def scenario(aio):
        async with aio.watch("k") as watch, aio.cache("k", max_age=0) as cache:
            (session,) = await aio.grant_many([tenure.LeaseSpec(60)])
            async with session.campaign("a", "one") as leadership:
                await leadership.proclaim("two")
                revision = await leadership.put("k", "v")
                assert (await anext(aio.observe("a"))).value == b"two"
            assert await cache.get("k") == await aio.get("k") == (await anext(watch)).kv
            assert cache.revision >= revision and await aio.delete("k") == 1
            await aio.revoke([session])
            assert await session.wait_lost()

    run(server, scenario)


def test_both_clients_have_the_same_methods():
    for name in set(tenure.aio.__all__) - {"Opening"}:
        threads, aio = ({m for m in dir(getattr(module, name)) if m[0] != "_"} for module in (tenure, tenure.aio))
        assert threads == aio


def test_a_lock_without_a_handle_keeps_out_other_callers_of_its_session(client):
    session = client.session(600)
    session.campaign("a", "first")
    client.get("a")
    gc.collect()
    with pytest.raises(tenure.LockTimeout):
        session.campaign("a", "second", timeout=0)
    assert client.leader("a").value == b"first"
