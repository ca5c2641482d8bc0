"""`locked` on work that runs after the call has returned, and upgrades."""

import asyncio
import contextlib
import functools
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT
from test_locks import queue_has, run

import tenure


def hidden(function):
    return functools.wraps(function)(lambda: function())


@pytest.mark.parametrize("wrap", [lambda function: function, hidden])
def test_a_generator_holds_the_lock_until_it_ends(client, wrap):
    @client.locked("a", ttl=600, until_complete=True)
    @wrap
    def echo():
        try:
            yield (yield client.current_lock())
        except KeyError:
            return "caught"
        finally:
            held_at_end.append(bool(client.leader("a")))

    held_at_end, steps = [], echo()
    assert not client.leader("a") and next(steps).key == client.leader("a").key and steps.send(7) == 7
    with pytest.raises(RuntimeError, match="current lock"):
        client.current_lock()
    with pytest.raises(StopIteration, match="caught"):
        steps.throw(KeyError())
    next(echo())
    lock = next(steps := echo())
    client.delete(lock.key)
    lock.wait_lost()
    with pytest.raises(tenure.LockLost):
        next(steps)
    assert held_at_end == [True, True, False]


def test_an_async_generator_holds_the_lock_and_a_loss_cancels_only_its_own_code(client, server):
    async def scenario(aio):
        @aio.locked("a", ttl=600)
        async def steps():
            if (yield aio.current_lock()):
                client.delete("a/", prefix=True)
                await asyncio.Event().wait()

        assert [lock.key == client.leader("a").key async for lock in steps()] == [True]
        with pytest.raises(KeyError):
            async with contextlib.asynccontextmanager(steps)():
                raise KeyError
        with pytest.raises(tenure.LockLost):
            await anext(running := steps())
            await running.asend(True)
        with pytest.raises(tenure.LockLost):
            async for lock in steps():
                client.delete(lock.key)
                await lock.wait_lost()
                await aio.put("k", "not cancelled")
        assert client.get("k") and not client.leader("a")

    run(server, scenario)


def test_hidden_async_work_is_covered_until_its_loop_ends(client, server):
    async def write():
        await aio.current_lock().put("k", "v")

    async def steps():
        try:
            yield
        finally:
            await write()

    async def main():
        await locked(hidden(write))()
        await anext(unfinished)

    aio = tenure.aio.Client(server.addresses, timeout=TIMEOUT)
    locked = aio.locked("a", ttl=600)
    unfinished = locked(hidden(steps))()
    asyncio.run(main())
    asyncio.run(aio.close())
    assert client.get("k").version == 2 and not client.leader("a")


def test_a_hidden_coroutine_does_not_block_the_next_call_in_its_event_loop(client, caplog):
    @client.locked("a", ttl=600, timeout=0)
    @hidden
    async def handle():
        has_begun.set()
        await barrier.wait()

    async def main():
        first = asyncio.create_task(handle())
        await has_begun.wait()
        await asyncio.gather(first, handle())

    has_begun, barrier = asyncio.Event(), asyncio.Barrier(2)
    asyncio.run(main())
    assert "tenure.aio.Client" in caplog.text


@pytest.mark.parametrize("order", [1, -1])
def test_a_context_manager_holds_the_lock_and_rolls_back_after_a_loss(client, server, order):
    def transaction():
        try:
            yield
            ends.append(bool(client.leader("a")))
        except Exception as error:
            ends.append(type(error))
            raise

    def steps():
        with contextlib.contextmanager(transaction)():
            yield client.current_lock()

    async def scenario(aio):
        async def steps():
            with contextlib.contextmanager(transaction)():
                yield aio.current_lock()

        outer, inner = [aio.locked("a", ttl=600), contextlib.asynccontextmanager][::order]
        async with outer(inner(steps))():
            pass
        with pytest.raises(tenure.LockLost):
            async with outer(inner(steps))() as lock:
                client.delete(lock.key)
                await lock.wait_lost()

    ends = []
    outer, inner = [client.locked("a", ttl=600, until_complete=True), contextlib.contextmanager][::order]
    with outer(inner(steps))():
        pass
    with pytest.raises(tenure.LockLost), outer(inner(steps))() as lock:
        client.delete(lock.key)
        lock.wait_lost()
    run(server, scenario)
    assert ends == [True, tenure.LockLost] * 2


def test_the_consumer_of_a_returned_generator_can_take_the_lock(client, caplog):
    numbers = client.locked("a", ttl=600)(lambda: (number for number in range(2)))
    assert list(zip(numbers(), numbers(), strict=True)) == [(0, 0), (1, 1)]
    assert caplog.text.count("runs after its lock is released") == 1


def test_by_default_a_generator_warns_and_can_take_the_lock_itself(client, caplog):
    @client.locked("a", ttl=600)
    def tokens():
        with client.lock("a", timeout=0) as lock:
            yield lock.token

    assert len(list(tokens())) == 1 and "until_complete=True" in caplog.text


def test_an_upgrade_succeeds_alone_and_fails_beside_others(client):
    @client.locked("a", ttl=600)
    def write():
        with pytest.raises(tenure.LockTimeout):
            session.lock("a", shared=True, timeout=0)

    session = client.session(600)
    client.locked("a", ttl=600, shared=True)(write)()
    with session.lock("a", shared=True) as shared:
        write()
        with session.lock("a") as exclusive:
            assert exclusive.token > shared.token
        for take in shared.reenter, lambda: session.lock("a", shared=True):
            other = take()
            with pytest.raises(tenure.LockTimeout, match="cannot upgrade"):
                write()
            other.release()
        assert len(client.get_prefix("a/")) == 1


def test_a_thread_that_has_left_a_generator_does_not_own_its_lock(client):
    reading = client.locked("a", ttl=600, shared=True, until_complete=True)(lambda: (yield))()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(next, reading)
        assert isinstance(pool.submit(client.lock, "a", timeout=0.2).exception(), tenure.LockTimeout)
    reading.close()
    queue_has(client, 0)


def test_only_the_task_of_a_block_upgrades_it(client, server):
    async def scenario(aio):
        @aio.locked("a", ttl=600, shared=True)
        async def steps():
            async with aio.lock("a", ttl=600):
                pass
            yield

        assert [None async for _ in steps()]
        async with aio.lock("a", ttl=600, shared=True):
            await aio.locked("a", ttl=600)(aio.get)("k")
            with pytest.raises(tenure.LockTimeout, match="not free in time"):
                await asyncio.create_task(aio.lock("a", timeout=0.2))

    run(server, scenario)
