"""Lock calls that would wait for their own caller, through an exit stack or an awaited task, and calls that only look so."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from test_locks import queue_has, run

import tenure


@pytest.fixture(autouse=True)
def hasty_checks(monkeypatch):
    monkeypatch.setattr("tenure._call_sites.RECHECK_INTERVAL", 0.001)


def fails():
    return pytest.raises(tenure.LockTimeout, match="forever")


def test_a_call_after_an_exit_stack_fails(client):
    def enter(stack):
        stack.enter_context(client.lock("a", ttl=600))

    locked = client.locked("a", ttl=600)
    manager = locked(contextlib.contextmanager(lambda: (yield)))
    with contextlib.ExitStack() as stack:
        enter(stack)
        for name in "bcdef":
            stack.enter_context(client.lock(name, ttl=600))
        for call in lambda: enter(stack), locked(print), lambda: stack.enter_context(manager()):
            with fails():
                call()
    with fails(), contextlib.ExitStack() as stack:
        for _ in range(2):
            stack.enter_context(manager())
    assert not client.leader("a")


def test_a_frame_with_the_id_of_an_ended_one_does_not_reenter(client, server, monkeypatch):
    monkeypatch.setattr("tenure._call_sites.id", lambda _: 0, raising=False)
    manager = client.locked("a", ttl=600)(contextlib.contextmanager(lambda: (yield)))
    with contextlib.ExitStack() as stack:
        stack.enter_context(client.lock("a", ttl=600))
        with fails():
            stack.enter_context(manager())

    async def scenario(aio):
        async def enter(manager):
            await manager.__aenter__()

        lock = await aio.lock("a", ttl=600)
        await enter(lock)
        with fails():
            await enter(aio.locked("a")(contextlib.asynccontextmanager(nothing))())
        await lock.__aexit__(None, None, None)

    async def nothing():
        yield

    run(server, scenario)


def test_two_generators_that_one_instruction_reads_fail(client):
    steps = client.locked("a", ttl=600)(lambda: (yield))
    with fails(), contextlib.closing(steps()) as first:
        list(zip(first, steps(), strict=True))


def test_a_call_inside_a_wrapper_of_the_lock_fails(client):
    class Wrapper:
        def __enter__(self):
            self.lock = client.lock("a", ttl=600).__enter__()

        def __exit__(self, *error):
            self.lock.__exit__(*error)

    with Wrapper(), fails():
        client.lock("a")


def test_a_call_after_an_async_exit_stack_fails(client, server):
    async def scenario(aio):
        async with contextlib.AsyncExitStack() as stack:
            with fails():
                for name in "aba":
                    await stack.enter_async_context(aio.lock(name, ttl=600))
            with fails():
                await aio.locked("a")(aio.get)("k")

    run(server, scenario)


def test_a_call_waits_for_an_exit_stack_that_was_handed_over(client):
    def close_later(stack):
        with stack:
            queue_has(client, 2)

    with ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        stack.enter_context(client.lock("a", ttl=600))
        pool.submit(close_later, stack.pop_all())
        client.lock("a", ttl=600).release()


def test_a_thread_of_a_pool_waits_for_the_exit_stack_of_its_earlier_work(client):
    with ThreadPoolExecutor(1) as pool:
        with contextlib.ExitStack() as stack:
            pool.submit(stack.enter_context, client.lock("a", ttl=600)).result()
            waiting = pool.submit(client.locked("a", ttl=600)(int))
            queue_has(client, 2)
        assert waiting.result() == 0


async def directly(client, work):
    await asyncio.create_task(work)


async def with_gather(client, work):
    await asyncio.gather(asyncio.gather(work), asyncio.sleep(0))


async def with_wait_for(client, work):
    await asyncio.wait_for(asyncio.create_task(work), 600)


async def with_wait(client, work):
    await asyncio.wait([task := asyncio.create_task(work)])
    task.result()


async def in_a_group(client, work):
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(work)
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


async def as_a_grandchild(client, work):
    await with_gather(client, in_a_group(client, work))


async def after_it_has_queued(client, work):
    task = asyncio.create_task(work)
    await asyncio.to_thread(queue_has, client, 2)
    await task


@pytest.mark.parametrize(
    "wait", [directly, with_gather, with_wait_for, with_wait, in_a_group, as_a_grandchild, after_it_has_queued]
)
@pytest.mark.parametrize("kind", [{}, {"permits": 1}])
def test_a_task_that_the_holder_awaits_fails(client, server, wait, kind):
    async def scenario(aio):
        locked = aio.locked("a", ttl=600, **kind)

        @locked
        async def holder():
            with fails():
                await wait(client, locked(aio.put)("k", "v"))
            queue_has(client, 1)

        await holder()
        assert not client.get("k")

    run(server, scenario)


def test_an_awaited_task_cannot_enter_the_lock_object_of_the_holder(client, server):
    async def scenario(aio):
        async def enter():
            async with lock:
                pass

        async with await aio.lock("a", ttl=600) as lock:
            with fails():
                await asyncio.gather(enter())
        await asyncio.gather(enter(), enter())

    run(server, scenario)


def test_awaited_tasks_share_what_the_holder_leaves(client, server):
    async def scenario(aio):
        for name, kind in ("a", {"shared": True}), ("b", {"permits": 2}):
            async with aio.lock(name, ttl=600, **kind):
                await asyncio.gather(*(aio.locked(name, ttl=600, **kind)(aio.get)("k") for _ in range(3)))

    run(server, scenario)


def test_a_task_waits_if_the_holder_can_go_on_without_it(client, server):
    async def scenario(aio):
        async with asyncio.TaskGroup() as outer, aio.lock("a", ttl=600):
            task = outer.create_task(aio.locked("a", ttl=600)(aio.put)("k", "v"))
            async with asyncio.TaskGroup() as inner:
                inner.create_task(asyncio.to_thread(queue_has, client, 2))
            await asyncio.wait([task], timeout=0.05)
            await asyncio.wait([task, outer.create_task(asyncio.sleep(0.05))], return_when=asyncio.FIRST_COMPLETED)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(asyncio.shield(task), 0.05)
            assert not task.done()
        assert client.get("k")

    run(server, scenario)
