"""Shared locks, semaphores, callers who share a session, the decorator and the leader loop."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, Cluster, until
from ports import free_address
from test_locks import queue_has, run

import tenure
from tenure._locks.claim import Claim


def test_readers_share_a_lock_and_do_not_overtake_a_writer(client):
    session = client.session(60)
    with ThreadPoolExecutor() as pool:
        with session.lock("a", shared=True), session.lock("a", shared=True, timeout=0):
            writer = pool.submit(client.lock, "a", ttl=60)
            queue_has(client, 3)
            with pytest.raises(tenure.LockTimeout):
                session.lock("a", shared=True, timeout=0)
            assert not writer.done()
        writer.result().release()
    until(lambda: not client.leases(parent=session.id))


def test_a_semaphore_has_its_number_of_holders(client):
    session = client.session(60)
    first, _ = (session.lock("a", permits=2) for _ in range(2))
    with pytest.raises(tenure.InvalidArgument, match="has 2 permits, not 3"):
        session.lock("a", permits=3)
    with ThreadPoolExecutor() as pool:
        third = pool.submit(session.lock, "a", permits=2)
        queue_has(client, 3)
        fourth = pool.submit(session.lock, "a", permits=2)
        queue_has(client, 4)
        first.release()
        third.result().check()
        assert not fourth.done()
        client.resize("a", 3)
        fourth.result().check()
    session.close()


def test_tasks_of_one_session_get_the_lock_in_the_order_of_their_calls(client, server):
    async def scenario(aio):
        session, order = await aio.session(60), []

        async def take(number):
            async with session.lock("a"):
                order.append(number)

        await asyncio.gather(*map(take, range(30)))
        assert order == list(range(30))

    run(server, scenario)


def test_a_second_caller_of_a_session_learns_why_it_has_lost(client, server):
    session = client.session(60)
    with pytest.raises(tenure.LockLost, match="it hangs"):
        first = session.lock("a", shared=True)
        with session.lock("a", shared=True) as second:
            first.release()
            server.cli("lock", "break", "a", "--reason", "it hangs")
            assert second.wait_lost()
    session.check()


def test_a_user_who_may_only_use_the_keys_below_the_name_waits_for_the_lock(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.cli("user", "add", "root:secret", "--role", "root")
        cluster.cli("role", "add", "shop")
        cluster.cli("role", "grant-permission", "shop", "readwrite", "a/", "--prefix")
        cluster.cli("user", "add", "shop:secret", "--role", "shop")
        cluster.cli("auth", "enable")
        with cluster.client(user="shop", password="secret") as client, ThreadPoolExecutor() as pool:
            session = client.grant(tenure.LeaseSpec(60, reserved=True))
            with session.lock("a"):
                waiter = pool.submit(session.lock, "a")
                queue_has(client, 2)
            with waiter.result() as lock:
                assert lock.token
                assert {lease.reserved_for for lease in client.leases()} == {"shop"}


def test_the_decorator_locks_each_call(client, server):
    @client.locked(lambda order: f"orders/{order}", ttl=60)
    def pay(order):
        """Pays."""
        return client.leader(f"orders/{order}") is not None

    assert pay(7) and pay(order=8) and pay.__doc__ == "Pays."
    assert client.get_prefix("orders/") == []

    async def scenario(aio):
        @aio.locked("a", ttl=60)
        async def is_locked():
            return await aio.leader("a") is not None

        assert await is_locked() and client.leader("a") is None
        with pytest.raises(tenure.InvalidArgument, match="must be an async function"):
            aio.locked("a")(pay)
        with pytest.raises(tenure.InvalidArgument, match="Async functions need"):
            client.locked("a")(is_locked)

    run(server, scenario)


def test_the_leader_loop_starts_again_after_each_loss(client, server):
    terms = queue.SimpleQueue()

    def work(leadership):
        terms.put(leadership)
        leadership.wait_lost()

    with ThreadPoolExecutor() as pool:
        with server.client() as candidate:
            loop = pool.submit(candidate.lead, "a", work, value="one", ttl=60)
            first = terms.get()
            assert client.leader("a").value == b"one"
            server.cli("lock", "break", "a")
            second = terms.get()
            server.cli("lease", "revoke", hex(client.leader("a").lease))
            assert first.token < second.token < terms.get().token
        assert loop.result() is None


def test_the_leader_loop_ends_with_its_work(client):
    client.lead("a", lambda leadership: leadership.put("k", "done"), ttl=60)
    with pytest.raises(ZeroDivisionError):
        client.lead("a", lambda _: 1 / 0, ttl=60)
    assert client.get("k") and client.leader("a") is None


def test_the_leader_loop_passes_on_the_errors_of_other_sessions_and_clients(client, server):
    session, other = client.session(), server.client()
    session.close()
    other.close()
    for fail, error in (session.check, tenure.LeaseLost), (lambda: other.get("k"), tenure.Closed):

        async def work(_, fail=fail):
            fail()

        with pytest.raises(error):
            client.lead("a", lambda _, fail=fail: fail(), ttl=60)
        with pytest.raises(error):
            run(server, lambda aio, work=work: aio.lead("a", work, ttl=60))
    client.lead("a", lambda leadership: leadership.resign(), ttl=10**4)


def test_the_leader_loop_logs_why_it_cannot_campaign(caplog):
    with ThreadPoolExecutor() as pool, tenure.Client(endpoint := free_address(), timeout=0.1) as client:
        pool.submit(client.lead, "a", print)
        until(lambda: "cannot campaign" in caplog.text and endpoint in caplog.text)


def test_a_leader_is_cancelled_while_its_lease_is_at_risk_and_leads_again_after_the_outage(tmp_path):
    async def scenario(aio):
        left = []

        async def work(leadership):
            if not left:
                cluster.pause()
                try:
                    await asyncio.Event().wait()
                finally:
                    left.append(leadership.loss)
                    cluster.resume()

        await aio.lead("a", work, ttl=6)
        assert "a third of the TTL" in left[0].detail

    with Cluster(tmp_path) as cluster:
        run(cluster, scenario)


def test_a_lock_call_outlasts_an_outage_and_its_first_session(tmp_path):
    with Cluster(tmp_path) as cluster, cluster.client() as other, cluster.client(1) as client:
        holder, results = other.lock("a", ttl=600), []
        waiter = threading.Thread(target=lambda: results.append(client.lock("a", ttl=2, timeout=TIMEOUT)))
        waiter.start()
        queue_has(other, 2)
        leases = client._core.leases
        (first,) = leases.renewer.leases
        cluster.pause()
        until(lambda: first in leases.revoker.unsettled)
        cluster.resume()
        holder.release()
        waiter.join()
        with results[0] as lock:
            assert lock.token > holder.token


def test_a_try_that_fails_does_not_queue(client):
    """Callers that try again and again would otherwise keep the queue from ever being empty."""
    holder, other = client.session(60), client.session(60)
    for name, permits in ("a/longer", None), ("a", None), ("s", 2), ("s", 2):
        last = holder.lock(name, permits=permits, timeout=0)
    for name, options in ("a", {}), ("a", {"shared": True}), ("s", {"permits": 2}):
        with pytest.raises(tenure.LockTimeout):
            other.lock(name, timeout=0, **options)
    assert client.put("k", "v") == last.token + 1


def test_callers_take_turns_on_a_session_that_is_older_than_authentication(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.cli("user", "add", "root:secret", "--role", "root")
        cluster.cli("role", "add", "shop")
        cluster.cli("role", "grant-permission", "shop", "readwrite", "a", "--prefix")
        cluster.cli("user", "add", "shop:secret", "--role", "shop")
        with cluster.client(user="shop", password="secret") as client, ThreadPoolExecutor() as pool:
            session = client.session(60)
            cluster.cli("auth", "enable")
            with session.lock("a") as first:
                second = pool.submit(session.lock, "a")
                for options in {"timeout": 0.3}, {"timeout": 0, "shared": True}:
                    with pytest.raises(tenure.LockTimeout):
                        session.lock("a", **options)
            with second.result() as lock:
                assert lock.token > first.token


@pytest.mark.parametrize("options", [{"shared": True}, {"permits": 20}, {"permits": 20, "ephemeral": True}])
def test_callers_that_need_not_wait_enter_together(client, server, monkeypatch, options):
    enter, barrier, claims = Claim.enter, asyncio.Barrier(19), []

    async def enter_together(claim, **options):
        claims.append(claim)
        if len(claims) > 1:
            await barrier.wait()
        await enter(claim, **options)

    async def scenario(aio):
        session, all_wait = await aio.session(600), threading.Event()
        aio._runner.post(all_wait.wait)
        calls = asyncio.gather(*(session.lock("a", timeout=0, **options) for _ in range(20)))
        asyncio.get_running_loop().call_soon(all_wait.set)
        assert len({lock.token for lock in await calls}) == 20
        await session.close()

    monkeypatch.setattr(Claim, "enter", enter_together)
    run(server, scenario)


@pytest.mark.parametrize("options", [{"shared": True}, {"permits": 3}])
def test_callers_that_enter_together_do_not_overtake_a_writer(client, server, options):
    async def scenario(aio):
        session = await aio.session(600)
        calls = [asyncio.create_task(session.lock("a", **({} if at == 3 else options))) for at in range(7)]
        await asyncio.to_thread(queue_has, client, 7)
        for start, end in (0, 3), (3, 4), (4, 7):
            for lock in await asyncio.gather(*calls[start:end]):
                assert not any(call.done() for call in calls[end:])
                await lock.release()

    run(server, scenario)


def test_earlier_numbers_of_permits_get_the_stored_one(client, server, wiretap):
    session = client.session(600)
    for permits in 1, 9, 3:
        client.resize("a", permits)
    for _ in range(3):
        session.lock("a", permits=1, timeout=0)
    read_count = len(wiretap.calls("/Range"))
    with pytest.raises(tenure.LockTimeout):
        session.lock("a", permits=1, timeout=0)
    assert len(wiretap.calls("/Range")) == read_count
    with pytest.raises(tenure.InvalidArgument, match="has 3 permits, not 5"):
        session.lock("a", permits=5)
    server.cli("compact", str(client.put("k", "v")))
    with pytest.raises(tenure.LockTimeout):
        session.lock("a", permits=5, timeout=0)
    for _ in range(18):
        client.resize("long", 1)
    session.lock("long", permits=5)


def test_an_ephemeral_semaphore_leaves_no_key(client):
    def take(permits=2, **options):
        return client.lock("a", ttl=600, permits=permits, ephemeral=True, **options)

    with ThreadPoolExecutor() as pool, take():
        with pytest.raises(tenure.LockTimeout):
            take(3, timeout=0)
        with take():
            third = pool.submit(take)
            queue_has(client, 3)
            assert not third.done()
        with third.result():
            assert [key.value for key in client.get_prefix("")] == [b"\0permitted 2"] * 2
    assert client.get_prefix("") == []
