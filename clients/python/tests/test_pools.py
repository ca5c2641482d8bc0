"""What the shared scenarios of pools leave out: asyncio, gevent, signals, failing work, and errors."""

import asyncio
import os
import queue
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import cluster
import pytest
from conftest import TIMEOUT, Cluster, python, until
from processes import Processes
from test_locks import run

import tenure
from tenure import pools


@pytest.fixture(autouse=True)
def no_earlier_leases(server):
    """These tests count leases, and earlier ones leave some to expire."""
    with server.client() as client:
        client._runner.block(client._core.revoke_unheld([lease.id for lease in client.leases()]))


@pytest.fixture
def threads():
    with ThreadPoolExecutor() as threads:
        yield threads


def test_tasks_are_cancelled_and_can_write_until_they_end(client, server):
    async def main(aio):
        async def work(slot):
            started.put_nowait(slot)
            try:
                await asyncio.Event().wait()
            finally:
                await slot.put(f"last/{slot.number}", slot.loss.cause.name)

        started = asyncio.Queue()
        await pools.configure(aio, "p", slots=2)
        first = asyncio.create_task(pools.work(aio, "p", work, address="first", ttl=600))
        await started.get(), await started.get()
        second = asyncio.create_task(pools.work(aio, "p", work, address="second", ttl=600))
        moved = await started.get()
        assert client.get(f"last/{moved.number}").value == b"RELEASED"
        async with pools.follow(aio, "p") as follower:
            assert await follower.slot_count() == 2
            assert await follower.holder(moved.number) == pools.Holder("second", moved.token)
            first.cancel()
            await asyncio.wait([first])
            assert first.cancelled() and len(client.get_prefix("last/")) == 2 and len(client.leases()) == 1
            async for holders in follower:
                if [holder and holder.address for holder in holders] == ["second", "second"]:
                    break
        await aio.close()
        assert await second is None

    run(server, main)
    assert not client.leases()


def test_work_that_raises_or_returns_keeps_its_slot_and_starts_again(server, threads, caplog, monkeypatch):
    def work(slot):
        tokens.append(slot.token)
        if len(tokens) == 1:
            raise ValueError("a bad order")
        if len(tokens) == 3:
            slot.wait_lost()
            slot.check()

    monkeypatch.setattr("tenure._recipes.pool_worker.RESTART_PAUSE", 0)
    tokens = []
    with server.client() as other:
        working = threads.submit(pools.work, other, "failing", work, slots=1, ttl=600)
        until(lambda: len(tokens) == 3 and caplog.text.count("starts again") == 2)
    assert working.result() is None and len(set(tokens)) == 1
    assert caplog.text.count("has failed") == 1 and "a bad order" in caplog.text


@pytest.mark.usefixtures("revoke_leftovers")
def test_new_work_on_a_broken_slot_waits_for_the_old_work(client, server, threads):
    def work(slot):
        started.put(slot)
        may_end.wait()
        slot.wait_lost()

    started, may_end = queue.SimpleQueue(), threading.Event()
    with server.client() as other:
        threads.submit(pools.work, other, "p", work, slots=1, ttl=600)
        old = started.get(timeout=TIMEOUT)
        server.cli("lock", "break", "/pools/p/slots/0", "--reason", "it hangs")
        assert old.wait_lost(TIMEOUT) and old.explain() == tenure.Loss(tenure.Cause.UNCLAIMED, "it hangs")
        assert started.empty()
        may_end.set()
        assert started.get(timeout=TIMEOUT).token > old.token


@pytest.mark.parametrize(("number", "patch"), [(signal.SIGINT, ""), (signal.SIGTERM, ""), (signal.SIGTERM, "gevent")])
def test_a_signal_lets_the_work_finish_and_frees_its_slots(client, server, number, patch):
    program = """
import os, signal, sys
if sys.argv[3]:
    import gevent.monkey
    gevent.monkey.patch_all()
import tenure
tenure._locks.acquisition.CLEANUP_TIMEOUT = 60
def work(slot):
    signal.pthread_kill(main_thread, int(sys.argv[2]))
    slot.wait_lost()
    slot.put("k", "finished")
if child := os.fork():
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
else:
    signal.signal(signal.SIGINT, signal.default_int_handler)
    main_thread = tenure._runtime.host.thread_id()
    try:
        tenure.pools.work(tenure.Client(sys.argv[1], timeout=60, close_timeout=600), "p", work, slots=1, ttl=600)
    except KeyboardInterrupt:
        os._exit(2)
"""
    output = python(program, *server.addresses, str(number), patch)
    assert output == ("2\n" if number == signal.SIGINT else "-15\n")
    assert client.get("k") and not client.leases()


@pytest.mark.parametrize("first", ['tenure.pools.work(client, "idle", work, slots=1)', 'client.lead("a", work)'])
def test_sigterm_waits_for_all_tasks_of_a_loop(client, server, first):
    program = f"""
import asyncio, os, signal, sys, tenure
tenure._locks.acquisition.CLEANUP_TIMEOUT = 60
async def main():
    async def work(_):
        has_begun.set()
        await asyncio.Event().wait()
    async def linger(slot):
        await has_begun.wait()
        try:
            signal.raise_signal(signal.SIGTERM)
            await asyncio.Event().wait()
        finally:
            while len(await client.leases()) > 1:
                pass
            for _ in range(20):
                await slot.put("k", "finished")
    client, has_begun = tenure.aio.Client(sys.argv[1], timeout=60, close_timeout=20), asyncio.Event()
    await asyncio.gather({first}, tenure.pools.work(client, "p", linger, slots=1, ttl=600))
if os.fork():
    print(os.waitstatus_to_exitcode(os.wait()[1]))
else:
    asyncio.run(main())
"""
    assert python(program, *server.addresses) == "-15\n"
    assert client.get("k").version == 20 and not client.leases()


@pytest.mark.usefixtures("revoke_leftovers")
@pytest.mark.parametrize("ending", ["close", "cancel"])
def test_work_that_outlasts_the_close_timeout_is_left_to_expire(client, server, caplog, monkeypatch, ending):
    async def main():
        async def work(slot):
            started.set_result(slot)
            try:
                await asyncio.Event().wait()
            finally:
                await may_end.wait()

        started, may_end = asyncio.Future(), asyncio.Event()
        async with tenure.aio.Client(server.addresses, timeout=TIMEOUT, close_timeout=0) as aio:
            working = asyncio.create_task(pools.work(aio, "p", work, slots=1, ttl=600))
            slot = await started
            await aio.close() if ending == "close" else working.cancel()
            await asyncio.wait([working])
            with pytest.raises((tenure.LockLost, tenure.Closed)):
                await slot.put("k", "too late")
        may_end.set()

    monkeypatch.setattr("tenure._locks.runs.EXIT_TIMEOUT", 0)
    asyncio.run(main())
    assert client.leader("/pools/p/slots/0")
    until(lambda: "left to expire" in caplog.text)


def test_the_holder_is_the_oldest_claim_with_a_lease(client):
    with pools.follow(client, "p") as follower, client.session(600) as session:
        assert (follower.slot_count(), follower.latest()) == (0, ())
        client.put("/pools/p/slots/1/a", "no lease")
        client.put("/pools/p/slots/01/a", "no slot", lease=session.id)
        tokens = [client.put(f"/pools/p/slots/1/{name}", name, lease=session.id) for name in "cb"]
        pools.configure(client, "p", slots=2, return_delay=1.5)
        until(lambda: follower.latest() == (None, pools.Holder("c", tokens[0])))
        client.delete("/pools/p/slots/1/c")
        until(lambda: follower.holder(1) == pools.Holder("b", tokens[1]))
    assert client.get("/pools/p/return-delay-ms").value == b"1500"


def test_invalid_arguments_and_a_missing_pool_raise(client):
    wrong = {"slots": [0, 65_537, True, "4"], "name": [7, "n" * 257], "address": [None], "ttl": [0, None]}
    calls = [{key: value} for key, values in wrong.items() for value in values]
    calls += [{"pool": "a/b"}, {"pool": ""}, {"function": None}, {"function": asyncio.sleep}, {"client": None}]
    for call in calls:
        with pytest.raises(tenure.InvalidArgument):
            pools.work(**{"client": client, "pool": "p", "function": print, "slots": 1, **call})
    for return_delay in -1, 86_401:
        with pytest.raises(tenure.InvalidArgument):
            pools.configure(client, "p", slots=1, return_delay=return_delay)
    with pytest.raises(tenure.Refused, match="pool p does not exist"):
        pools.work(client, "p", print, ttl=600)
    until(lambda: not client.leases())


def test_a_user_needs_only_the_permission_for_the_pool(tmp_path, threads):
    with Cluster(tmp_path) as server:
        for user in "root", "shop":
            server.cli("user", "add", f"{user}:secret")
            server.cli("role", "add", user)
            server.cli("user", "grant-role", user, user)
        server.cli("role", "allow", "shop", "--pool", "p")
        server.cli("auth", "enable")
        with server.client(user="shop", password="secret") as shop, pools.follow(shop, "p") as follower:
            with pytest.raises(tenure.PermissionDenied):
                pools.work(shop, "other", print, slots=1)
            threads.submit(pools.work, shop, "p", pools.Slot.wait_lost, slots=2, ttl=600)
            until(lambda: follower.holder(1))
            pools.configure(shop, "p", slots=1)
            until(lambda: not follower.holder(1))


def test_etcd_is_refused(tmp_path):
    if not (etcd := os.environ.get("ETCD_BIN")):
        pytest.skip("set ETCD_BIN, or run test.sh")
    processes = Processes(tmp_path)
    try:
        server = cluster.Cluster(processes, etcd, cluster.members(1), ["--unsafe-no-fsync"]).start()
        with tenure.Client(server.addresses, timeout=TIMEOUT) as client:
            with pytest.raises(tenure.Refused, match="It is etcd"):
                pools.work(client, "p", print, slots=1)
    finally:
        processes.close()
