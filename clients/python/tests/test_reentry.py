"""Who re-enters the lock of a `locked` generator, and who waits for it."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor, wait
from multiprocessing.pool import ThreadPool

import pytest
from starlette.concurrency import run_in_threadpool
from test_locks import queue_has

import tenure


@pytest.fixture
def locked(client):
    return client.locked("a", ttl=600, timeout=0)


@pytest.fixture
def numbers(locked):
    return locked(lambda: (yield from range(2)))


def in_thread(function, *arguments):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function, *arguments).result()


@pytest.mark.parametrize("source", ["client", "session", "object"])
def test_the_body_takes_the_lock_by_hand(client, locked, source):
    @locked
    def steps():
        owner = client.session(600) if source == "session" else client
        with reused if source == "object" else owner.lock("a", timeout=0) as lock:
            yield lock
        yield

    reused = client.lock("a", timeout=0)
    reused.release()
    running = steps()
    lock, _ = in_thread(next, running), in_thread(next, running)
    with pytest.raises(tenure.LockTimeout), lock:
        pass
    running.close()
    assert not client.leader("a")


@pytest.mark.parametrize("program", range(6))
def test_the_consumer_reenters(client, locked, numbers, program):
    @locked
    def countdown(number):
        yield number
        if number:
            yield from countdown(number - 1)

    def recursion():
        assert list(countdown(2)) == [2, 1, 0]

    def pairs():
        assert list(zip(numbers(), numbers(), strict=True)) == [(0, 0), (1, 1)]

    def loop():
        for number in numbers():
            locked(str)(number)
            client.lock("a", shared=True, timeout=0).release()
            with pytest.raises(tenure.LockTimeout):
                in_thread(locked(str))

    def block():
        with locked(contextlib.contextmanager(lambda: (yield)))():
            locked(str)()

    def half_consumed():
        kept = numbers()
        next(kept)
        locked(str)()

    def lock_first():
        locked(list)(numbers())

    in_thread([recursion, pairs, loop, block, half_consumed, lock_first][program])
    queue_has(client, 0)


def test_the_main_thread_reenters_after_the_consuming_function_has_returned(locked, numbers):
    with contextlib.closing(numbers()) as kept:
        (lambda: next(kept))()
        locked(str)()


def test_the_consumer_of_a_reader_upgrades(client):
    for _ in client.locked("a", shared=True)(lambda: (yield))():
        client.lock("a", timeout=5).release()


def test_a_reentry_ends_with_its_session(client, numbers):
    for _ in numbers():
        with client.session(600) as session:
            session.lock("a", timeout=0)
    queue_has(client, 0)


def test_a_step_in_another_thread_waits_for_the_previous_consumer(client, numbers):
    with contextlib.closing(numbers()) as kept, ThreadPoolExecutor(1) as pool:
        next(kept)
        with client.lock("a", timeout=0):
            step = pool.submit(next, kept)
            assert not wait([step], 0.1).done
        assert step.result() == 1


@pytest.mark.parametrize("step", [next, lambda steps: next(steps)])
def test_other_work_of_a_pool_does_not_reenter(locked, numbers, step):
    async def scenario(call):
        with contextlib.closing(locked(str)(number) for number in numbers()) as response:
            for expected in "01":
                assert await call(step, response) == expected
                for other in step, locked(str):
                    with pytest.raises(tenure.LockTimeout):
                        await call(other, numbers())
            assert not list(response)

    with ThreadPoolExecutor(1) as executor, ThreadPool(1) as pool:
        asyncio.run(scenario(run_in_threadpool))
        asyncio.run(scenario(lambda *job: asyncio.wrap_future(executor.submit(*job))))
        asyncio.run(scenario(lambda job, steps: asyncio.to_thread(pool.apply, job, [steps])))
