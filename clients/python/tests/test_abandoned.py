"""Generators that hold a lock, and that nobody finishes or closes."""

import asyncio
import contextlib
import functools
import gc
import importlib
import threading

import pytest
from conftest import TIMEOUT, python, until
from test_locks import run

ABORTED_DOWNLOAD = """
import asyncio, gc, sys, tenure
from starlette.responses import StreamingResponse

gc.set_threshold(0)
client, aio = tenure.Client(sys.argv[1], timeout=60), tenure.aio.Client(sys.argv[1], timeout=60)

@client.locked("a", ttl=600)
def plain():
    try:
        yield b"x"
    finally:
        print(client.leader("a") is not None)

@aio.locked("a", ttl=600)
async def awaiting():
    try:
        yield b"x"
    finally:
        print(await aio.leader("a") is not None)

async def main():
    has_begun = asyncio.Event()

    async def receive():
        await has_begun.wait()
        return {"type": "http.disconnect"}

    async def send(message):
        if message.get("body"):
            has_begun.set()
            await asyncio.Event().wait()

    await StreamingResponse(globals()[sys.argv[2]]())({"type": "http"}, receive, send)
    async with aio.lock("a", ttl=600, timeout=30):
        pass

asyncio.run(main())
"""


@pytest.mark.parametrize("kind", ["plain", "awaiting"])
def test_an_aborted_download_of_starlette_frees_its_lock(server, kind):
    assert python(ABORTED_DOWNLOAD, server.endpoints, kind) == "True\n"


def test_a_slow_reader_keeps_its_lock_and_a_context_manager_causes_no_collection(client, monkeypatch):
    importlib.import_module("starlette.responses")
    collections = []
    monkeypatch.setattr("tenure._abandoned.PAUSE_MIN", 0.01)
    monkeypatch.setattr("tenure._abandoned._next_collection_at", 0)
    monkeypatch.setattr("tenure._abandoned._collect", lambda: collections.append(gc.collect()))
    steps = client.locked("a", ttl=600)(lambda: (yield))
    with contextlib.contextmanager(steps)():
        assert not client.session(600).wait_lost(0.1) and not collections
    for _ in steps():
        until(lambda: collections)
        assert client.leader("a")


def test_a_collected_generator_holds_its_lock_until_its_cleanup_has_ended(client):
    def steps():
        with client.lock("a", ttl=600) as lock:
            try:
                yield
            finally:
                losses.append(lock.wait_lost(0.1))

    losses, cycle = [], [steps()]
    cycle.append(cycle)
    next(cycle[0])
    del cycle
    gc.collect()
    assert losses == [False] and not client.leader("a")


@pytest.mark.parametrize("is_decorated", [False, True])
def test_a_failed_task_does_not_keep_the_lock_of_its_generator(client, server, is_decorated):
    async def scenario(aio):
        @aio.locked("a", ttl=600)
        async def decorated():
            yield

        async def with_block():
            async with aio.lock("a", ttl=600):
                yield

        async def read():
            await anext(steps := decorated() if is_decorated else with_block())
            raise KeyError(steps.__name__)

        with contextlib.suppress(KeyError):
            await asyncio.create_task(read())
        await asyncio.to_thread(until, lambda: gc.collect() >= 0 and not client.leader("a"))

    run(server, scenario)


def test_a_collection_in_another_thread_does_not_cut_the_cleanup_of_an_async_generator_short(client, server):
    class Finalizer:
        def __del__(self):
            is_cleaning_up.wait(TIMEOUT)

    async def scenario(aio):
        def hidden():
            # The collector finalizes objects in the order of their creation: the wrapper, this one, and the generator.
            return steps(Finalizer())

        async def steps(_):
            try:
                yield
            finally:
                is_cleaning_up.set()
                await has_collected.wait()
                await aio.current_lock().put("k", "v")

        has_collected, cycle = asyncio.Event(), [aio.locked("a", ttl=600)(functools.wraps(steps)(hidden))()]
        cycle.append(cycle)
        await anext(cycle[0])
        del cycle
        await asyncio.to_thread(gc.collect)
        has_collected.set()
        async with aio.lock("a", ttl=600, timeout=TIMEOUT):
            assert client.get("k")

    is_cleaning_up = threading.Event()
    gc.disable()
    try:
        run(server, scenario)
    finally:
        gc.enable()
