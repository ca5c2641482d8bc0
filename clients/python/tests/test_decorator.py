"""`locked` on work that runs after the call has returned, nested calls, and upgrades."""

import asyncio
import contextlib
import contextvars
import functools
import io
import itertools
from concurrent.futures import Future, ThreadPoolExecutor

import pytest
import werkzeug
from conftest import TIMEOUT, python
from starlette.responses import StreamingResponse
from test_locks import queue_has, run

import tenure


def hidden(function):
    return functools.wraps(function)(lambda: function())


@pytest.mark.parametrize("wrap", [lambda function: function, hidden])
def test_a_generator_holds_the_lock_until_it_ends(client, wrap):
    @client.locked("a", ttl=600)
    @wrap
    def echo():
        try:
            yield (yield client.current_lock())
        except KeyError:
            return "caught"
        finally:
            held_at_end.append(bool(client.leader("a")))

    held_at_end, steps = [], echo()
    assert bool(client.leader("a")) == (wrap is hidden)
    assert next(steps).key == client.leader("a").key and steps.send(7) == 7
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


def test_work_that_would_run_after_the_release_is_refused(client, server):
    async def handle():
        raise AssertionError("it must not run")

    async def steps():
        yield await handle()

    async def scenario(aio):
        @aio.locked("a", ttl=600)
        async def returns_steps():
            return steps()

        with pytest.raises(tenure.InvalidArgument, match="after its lock is released"):
            await returns_steps()

    for function in handle, steps, contextlib.asynccontextmanager(steps):
        with pytest.raises(tenure.InvalidArgument, match=r"tenure\.aio\.Client"):
            client.locked("a", ttl=600)(hidden(function))()
    run(server, scenario)
    assert not client.leader("a")


def test_a_returned_generator_or_context_manager_keeps_the_lock_of_the_call(client):
    def compare(token):
        yield client.current_lock().token == token == client.leader("a").create_revision

    def echo():
        yield (yield)

    locked = client.locked("a", ttl=600)
    returns_generator = locked(lambda: compare(client.current_lock().token))
    assert list(returns_generator()) == [True]
    with locked(lambda: contextlib.contextmanager(compare)(client.current_lock().token))() as is_same_hold:
        assert is_same_hold
    unread = returns_generator()
    with pytest.raises(tenure.LockTimeout, match="forever"):
        returns_generator()
    del unread
    assert not client.leader("a")
    started = echo()
    assert locked(lambda: next(started) or started)().send(7) == 7


def test_lazy_results_are_refused_and_finished_ones_are_not(client):
    returns, pending, done = client.locked("a", ttl=600)(lambda result: result), Future(), Future()
    done.set_result(7)
    for wrap in enumerate, zip, itertools.chain, StreamingResponse, werkzeug.Response:
        with pytest.raises(tenure.InvalidArgument, match="after its lock is released"):
            returns(wrap(line for line in [b"x"]))
        for plain in wrap([b"x"]), wrap(io.BytesIO()):
            assert returns(plain) is plain
    for lazy in pending, map(str, [1]), filter(bool, [1]):
        with pytest.raises(tenure.InvalidArgument, match="after its lock is released"):
            returns(lazy)
    for plain in done, io.BytesIO(), iter([1]), range(1), contextlib.nullcontext():
        assert returns(plain) is plain
    assert pending.cancelled() and not client.leader("a")


def test_a_streaming_response_of_django_is_refused_unless_it_has_a_file(server):
    code = """
import io, sys, pytest, tenure
from django.conf import settings
from django.http import FileResponse, StreamingHttpResponse
settings.configure()
locked = tenure.Client(sys.argv[1], timeout=60).locked("a", ttl=600)
locked(FileResponse)(io.BytesIO())
with pytest.raises(tenure.InvalidArgument, match="StreamingHttpResponse"):
    locked(lambda: StreamingHttpResponse(line for line in "x"))()
"""
    python(code, server.endpoints)


def test_a_returned_task_is_refused_before_it_starts(client, server):
    async def work():
        started.append(True)

    async def start(*_):
        return asyncio.create_task(work())

    async def scenario(aio):
        for call in aio.locked("a", ttl=600)(start), lambda: aio.lead("a", start, ttl=600):
            with pytest.raises(tenure.InvalidArgument, match="after its lock is released"):
                await call()

    started = []
    run(server, scenario)
    with pytest.raises(tenure.InvalidArgument, match=r"tenure\.aio\.Client"):
        client.lead("a", lambda _: work(), ttl=600)
    assert not started and not client.leader("a")


def test_a_context_manager_below_another_decorator_holds_the_lock(client):
    manager, locked = contextlib.contextmanager(lambda: (yield 7)), client.locked("a", ttl=600)
    with locked(hidden(manager))():
        assert client.leader("a")
    assert not client.leader("a")

    @locked
    @functools.wraps(manager)
    def enters_it():
        with manager() as value:
            return value

    assert enters_it() == 7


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
    outer, inner = [client.locked("a", ttl=600), contextlib.contextmanager][::order]
    with outer(inner(steps))():
        pass
    with pytest.raises(tenure.LockLost), outer(inner(steps))() as lock:
        client.delete(lock.key)
        lock.wait_lost()
    run(server, scenario)
    assert ends == [True, tenure.LockLost] * 2


@pytest.mark.parametrize("kind", [{}, {"shared": True}, {"permits": 1}])
def test_a_nested_call_reenters(client, kind):
    locked = client.locked("a", ttl=600, **kind)
    token = locked(lambda: client.current_lock().token)

    @locked
    def outer():
        assert token() == client.current_lock().token and client.leader("a")

    outer()
    for held in kind, {}:
        with client.lock("a", ttl=600, **held) as lock:
            assert token() == lock.token and client.leader("a")
    assert not client.leader("a")


def test_a_nested_call_is_refused_after_a_loss(client):
    @client.locked("a", ttl=600)
    def outer():
        client.delete(client.current_lock().key)
        client.current_lock().wait_lost()
        client.locked("a")(client.put)("k", "v")

    with pytest.raises(tenure.LockLost):
        outer()
    assert not client.get("k")


def test_a_generator_reenters_in_any_thread_but_other_threads_wait(client):
    token = client.locked("a", ttl=600, timeout=0.2)(lambda: client.current_lock().token)

    @client.locked("a", ttl=600)
    def steps():
        yield token()
        yield token()
        yield pool.submit(contextvars.copy_context().run, token).exception()

    with ThreadPoolExecutor(1) as pool:
        running = steps()
        assert next(running) == pool.submit(next, running).result()
        assert [type(error) for error in running] == [tenure.LockTimeout]


def test_only_the_task_of_a_function_reenters(client, server):
    async def scenario(aio):
        @aio.locked("a", ttl=600, timeout=0.2)
        async def token():
            return aio.current_lock().token

        @aio.locked("a", ttl=600)
        async def outer():
            assert await token() == aio.current_lock().token
            with pytest.raises(tenure.LockTimeout, match="not free in time"):
                await asyncio.create_task(token())

        await outer()

    run(server, scenario)


def test_a_call_that_would_wait_for_its_caller_forever_fails(client, server):
    locked = client.locked("a", ttl=600)
    numbers, fails = locked(lambda: (number for number in range(2))), pytest.raises(tenure.LockTimeout, match="forever")

    async def scenario(aio):
        @aio.locked("a", ttl=600)
        async def steps():
            yield

        async for _ in steps():
            with fails:
                await aio.lock("a")

    with client.lock("a", ttl=600), fails:
        client.session(600).lock("a", shared=True)
    for _ in (number for number in numbers()):
        with fails:
            locked(print)()
    with contextlib.contextmanager(locked(lambda: (yield)))(), fails:
        locked(print)()
    run(server, scenario)


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_call_waits_for_an_async_generator_that_its_caller_has_dropped(client, server, is_wrapped):
    async def scenario(aio):
        @aio.locked("a", ttl=600)
        async def rows():
            yield 7

        async def wrapper():
            async for row in rows():
                yield row

        async def first():
            async for row in wrapper() if is_wrapped else rows():
                return row

        assert await first() == await first() == 7
        async with aio.lock("a", ttl=600):
            pass

    run(server, scenario)


@pytest.mark.parametrize("ephemeral", [False, True])
def test_a_caller_that_holds_all_permits_cannot_wait_for_another(client, ephemeral):
    take = functools.partial(client.lock, "a", ttl=600, permits=2, ephemeral=ephemeral)
    fails = pytest.raises(tenure.LockTimeout, match="forever")
    with take() as outer, outer.reenter():
        with fails:
            client.lock("a", shared=True)
        with take():
            with fails:
                take()
            if not ephemeral:
                client.resize("a", 3)
                take().release()


@pytest.mark.parametrize("kind", [staticmethod, classmethod])
def test_it_can_be_above_staticmethod_and_classmethod(client, server, kind):
    async def is_held(*positional):
        return positional, bool(client.leader("a"))

    async def scenario(aio):
        class Shop:
            plain = client.locked("a", ttl=600)(kind(lambda *positional: (positional, bool(client.leader("a")))))
            awaited = aio.locked("a", ttl=600)(kind(is_held))

        assert Shop().plain(7) == await Shop().awaited(7) == ((7,) if kind is staticmethod else (Shop, 7), True)

    run(server, scenario)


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
            assert exclusive.token == shared.token
        for take in shared.reenter, lambda: session.lock("a", shared=True):
            other = take()
            with pytest.raises(tenure.LockTimeout, match="cannot upgrade"):
                write()
            other.release()
        assert len(client.get_prefix("a/")) == 1


def test_an_upgrade_stays_ahead_of_a_waiting_writer(client):
    with ThreadPoolExecutor(1) as pool:
        with client.lock("a", ttl=600, shared=True):
            waiting = pool.submit(client.locked("a", ttl=600)(int))
            queue_has(client, 2)
            with client.lock("a", ttl=600) as writer:
                writer.put("k", "v")
            assert client.leader("a").value == b"\0shared" and not waiting.done()
        assert waiting.result() == 0


def test_a_thread_that_has_left_a_generator_does_not_own_its_lock(client):
    reading = client.locked("a", ttl=600, shared=True, until_complete=True)(lambda: (yield))()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(next, reading)
        assert isinstance(pool.submit(client.lock, "a", timeout=0.2).exception(), tenure.LockTimeout)
        waiting = pool.submit(client.locked("a", ttl=600)(int))
        queue_has(client, 2)
        reading.close()
    assert waiting.result() == 0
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
