"""Closing a client while work holds a lock, and failures of the client's own thread."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, python, until
from test_locks import queue_has, run

import tenure
from tenure import services
from tenure._runtime import host

pytestmark = pytest.mark.usefixtures("revoke_leftovers")


@pytest.fixture
def pool():
    with ThreadPoolExecutor(4) as pool:
        yield pool


@pytest.fixture(params=["lead", "locked", "with"])
def start(request):
    """Runs a function with the lock `a`."""

    def in_block(client, work, ttl=600):
        with client.lock("a", ttl=ttl) as lock:
            work(lock)

    if request.param == "with":
        return in_block
    if request.param == "lead":
        return lambda client, work, ttl=600: client.lead("a", work, ttl=ttl)
    return lambda client, work, ttl=600: client.locked("a", ttl=ttl)(lambda: work(client.current_lock()))()


def test_close_renews_and_serves_a_function_until_it_ends(client, server, pool, start):
    def work(lock):
        is_told = threading.Event()
        lock.on_lost(lambda _: is_told.set())
        has_begun.set()
        assert is_told.wait(TIMEOUT) and lock.wait_lost()
        deadline = lock._lease.deadline
        until(lambda: lock._lease.deadline > deadline)
        assert isinstance(pool.submit(other.locked("new")(print)).exception(), tenure.Closed)
        with other.lock("by hand", ttl=600):
            other.locked("nested", ttl=600)(lock.put)("k", "done")

    has_begun = threading.Event()
    with server.client(close_timeout=600) as other:
        working = pool.submit(start, other, work, 6)
        assert has_begun.wait(TIMEOUT)
        waiting = pool.submit(other.locked("a", ttl=600)(print))
        queue_has(client, 2)
    working.result()
    assert client.get("k") and not client.leader("a") and isinstance(waiting.exception(), tenure.Closed)


@pytest.mark.parametrize("close", [lambda _, session: session.close(), lambda other, session: other.revoke([session])])
def test_closing_a_session_waits_for_the_block_of_another_thread(client, server, pool, close):
    def work():
        with child.lock("a") as lock:
            has_begun.set()
            assert lock.wait_lost(TIMEOUT)
            with pytest.raises(tenure.LockLost, match="session was closed"):
                child.lock("b")
            lock.put("k", "done")

    has_begun = threading.Event()
    with server.client(close_timeout=600) as other:
        session = other.session(600)
        child = other.grant(tenure.LeaseSpec(600, parent=session))
        session.lock("own")
        working = pool.submit(work)
        assert has_begun.wait(TIMEOUT)
        close(other, session)
        working.result()
        assert client.get("k") and not client.leases(ids=[session.id])


def test_a_closed_session_expires_if_a_block_goes_on(client, server, pool):
    with server.client(close_timeout=0) as other:
        session = other.session(600)
        lock = pool.submit(session.lock("a").__enter__).result()
        session.close()
        assert session.loss and lock.loss and client.leader("a")


def test_closing_a_session_cancels_the_block_of_another_task_first(client, server):
    async def main(other):
        async def work():
            async with session.lock("a") as lock:
                has_begun.set()
                try:
                    await asyncio.Event().wait()
                finally:
                    await lock.put("k", "cleaned up")

        has_begun, session = asyncio.Event(), await other.session(600)
        working = asyncio.create_task(work())
        await has_begun.wait()
        await session.close()
        with pytest.raises(tenure.LockLost):
            await working

    run(server, main)
    assert client.get("k") and not client.leader("a")


def test_a_generator_finishes_and_reenters_during_a_close(client, server, pool):
    def steps():
        yield other.current_lock()
        with other.current_lock().reenter() as again:
            again.put("k", "v")

    with server.client(close_timeout=600) as other:
        for lock in other.locked("a", ttl=600)(steps)():
            pool.submit(other.close)
            lock.wait_lost()
    assert client.get("k") and not client.leader("a")


@pytest.mark.parametrize("start", ["lead", "locked"], indirect=True)
@pytest.mark.parametrize("follow", [tenure.Client.watch, tenure.Client.observe, services.follow])
def test_close_ends_the_iterations_of_a_function(client, server, pool, start, follow):
    def work(lock):
        changes = follow(other, "jobs")
        has_begun.set()
        list(changes)
        lock.put("k", "done")

    has_begun = threading.Event()
    with server.client(close_timeout=TIMEOUT) as other:
        pool.submit(start, other, work)
        assert has_begun.wait(TIMEOUT)
    assert client.get("k") and not client.leader("a")


def test_the_lock_of_a_function_that_ends_when_its_calls_fail_is_released(client, server, pool, start, monkeypatch):
    monkeypatch.setattr("tenure._locks.runs.EXIT_TIMEOUT", TIMEOUT)
    with server.client(close_timeout=0.05) as other:
        pool.submit(start, other, lambda lock: until(lambda: not lock.put("k", "v")))
        until(lambda: client.get("k"))
    assert not client.leader("a")


def test_the_lock_of_a_function_that_continues_is_not_released(client, server, pool, start):
    locks, may_end = queue.SimpleQueue(), threading.Event()
    with server.client(close_timeout=0.05) as other:
        other.lock("by hand", ttl=600)
        pool.submit(start, other, lambda lock: locks.put(lock) or may_end.wait(TIMEOUT))
        lock = locks.get()
    assert lock.loss and client.leader("a") and not client.leader("by hand")
    may_end.set()


def test_close_waits_for_the_release_of_another_thread(client, server, pool):
    def work():
        lock = other.session(600).lock("a")
        has_begun.set()
        lock.wait_lost()
        lock.put("k", "done")
        lock.release()

    has_begun = threading.Event()
    with server.client(close_timeout=600) as other:
        working = pool.submit(work)
        assert has_begun.wait(TIMEOUT)
    working.result()
    assert client.get("k") and not client.leader("a")


def test_a_lock_that_is_left_to_expire_keeps_all_leases_that_it_depends_on(client, server, pool):
    with server.client(close_timeout=0.05) as other:
        session = other.grant(tenure.LeaseSpec(600, parent=other.session(600)))
        session.lock("a", shared=True)
        on_child = pool.submit(session.lock, "a", shared=True).result()
    assert client.get(on_child.key)


def test_close_does_not_wait_for_a_lock_that_has_ended_with_its_session(server, pool):
    with server.client(close_timeout=600) as other, other.session(600) as session:
        pool.submit(session.lock, "a").result()


@pytest.mark.parametrize("caller", ["function", "callback"])
def test_close_does_not_wait_for_its_caller(client, server, pool, start, caller):
    def close(_=None):
        other.close()
        is_closed.set()

    def work(lock):
        if caller == "callback":
            lock.on_lost(close)
            pool.submit(other.close)
        else:
            close()
        is_closed.wait(TIMEOUT)

    other, is_closed = server.client(close_timeout=600), threading.Event()
    pool.submit(start, other, work)
    assert is_closed.wait(TIMEOUT) and client.leader("a")


@pytest.mark.parametrize(
    ("code", "is_held"),
    [
        ("locked(sys.exit)()", False),
        ("locked(signal.raise_signal)(signal.SIGTERM)", True),
        ("locked(lambda: os.wait() and client.current_lock().put('k', 'v') if os.fork() else sys.exit())()", False),
        ("background(lambda: client.current_lock().wait_lost() and client.put('k', 'v'))", False),
        ("client._cores.close_timeout = 0.05; background(threading.Event().wait)", True),
    ],
    ids=["exit", "signal", "fork", "daemon that stops", "daemon that continues"],
)
def test_the_end_of_a_process(client, server, code, is_held):
    program = """
import os, signal, sys, threading, tenure
sys.stderr = sys.stdout
tenure._locks.acquisition.CLEANUP_TIMEOUT = 60
client = tenure.Client(sys.argv[1], timeout=60, close_timeout=600)
locked, has_begun = client.locked("a", ttl=600), threading.Event()
signal.signal(signal.SIGTERM, lambda *_: client.close() or sys.exit())
def background(work):
    threading.Thread(target=locked(lambda: has_begun.set() or work()), daemon=True).start()
    has_begun.wait()
"""
    warnings = python(program + code, *server.addresses).splitlines()
    assert ["left to expire" in line for line in warnings] == [True] * is_held
    assert bool(client.leader("a")) == is_held and bool(client.get("k")) == ("put" in code)


def test_a_plain_sigterm_lets_a_leader_finish_and_releases_its_lock(client, server):
    program = """
import os, signal, sys, tenure
tenure._locks.acquisition.CLEANUP_TIMEOUT = 60
def work(leadership):
    signal.raise_signal(signal.SIGTERM)
    leadership.wait_lost()
    leadership.put("k", "finished")
if os.fork():
    print(os.waitstatus_to_exitcode(os.wait()[1]))
else:
    tenure.Client(sys.argv[1], timeout=60, close_timeout=600).lead("a", work, ttl=600)
"""
    assert python(program, *server.addresses) == "-15\n"
    assert client.get("k") and not client.leader("a")


def test_close_cancels_async_functions_and_waits_for_their_cleanup(client, server):
    async def scenario(aio):
        async def work(_=None):
            try:
                await barrier.wait()
                await asyncio.Event().wait()
            finally:
                await aio.current_lock().put("k", "v")

        barrier = asyncio.Barrier(3)
        leading, calling = map(asyncio.create_task, (aio.lead("a", work, ttl=600), aio.locked("a2", ttl=600)(work)()))
        await barrier.wait()
        await aio.close()
        assert client.get("k").version == 2 and not client.get_prefix("a") and await leading is None
        with pytest.raises(tenure.LockLost, match="closed"):
            await calling

    run(server, scenario)


def test_an_async_function_closes_its_own_client(client, server):
    aio = tenure.aio.Client(server.addresses, timeout=TIMEOUT, close_timeout=600)

    async def work(_):
        try:
            await aio.close()
        except asyncio.CancelledError:
            await aio.close()

    asyncio.run(aio.lead("a", work, ttl=600))
    assert client.leader("a")


@pytest.mark.parametrize("victim", ["task", "callback", "loop"])
def test_a_client_whose_own_work_dies_fails_and_tells_its_holders(client, server, pool, caplog, victim):
    def die(*_):
        vars(runner.loop).pop("_process_events", None)
        raise MemoryError

    async def task():
        die()

    with server.client() as other:
        runner, lock, losses = other._runner, other.lock("a", ttl=600), queue.SimpleQueue()
        lock.on_lost(losses.put)
        leading = pool.submit(other.lead, "a", print, ttl=600)
        queue_has(client, 2)
        faults = {
            "task": lambda: runner.spawn(task()),
            "callback": die,
            "loop": lambda: setattr(runner.loop, "_process_events", die) or runner.post(int),
        }
        runner.post(faults[victim])
        assert "MemoryError" in losses.get(timeout=TIMEOUT).detail and lock.state is tenure.State.LOST
        for call in leading.result, other.session:
            with pytest.raises(tenure.Closed, match="MemoryError"):
                call()
    assert client.leader("a").key == lock.key
    until(lambda: "Its leases will expire" in caplog.text)
    caplog.clear()


def test_a_loss_is_reported_once_a_thread_can_start(client, monkeypatch):
    def refuse(*_):
        refusals.append(None)
        raise RuntimeError("can't start new thread")

    lock, losses, refusals = client.lock("a", ttl=600), queue.SimpleQueue(), []
    lock.on_lost(losses.put)
    with monkeypatch.context() as patch:
        patch.setattr(host, "_start_new_thread", refuse)
        client.delete(lock.key)
        until(lambda: len(refusals) >= 2)
    assert losses.get(timeout=TIMEOUT)
