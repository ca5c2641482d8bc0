"""Exceptions from signal handlers, such as Celery's soft time limit, and cancellations."""

import asyncio
import itertools
import sys

import pytest
from conftest import TIMEOUT, until

import tenure


class TimeLimit(Exception):
    pass


def interrupt_at_each_step(task):
    """Runs the task again and again. The exception comes at one more start of a function or return from C each time."""

    def run(step):
        events = itertools.count()

        def interrupt(frame, event, _):
            is_finalizer = frame.f_code.co_name == "__del__" or frame.f_code.co_filename.endswith("weakrefset.py")
            if event in ("call", "c_return") and not is_finalizer and next(events) == step:
                raise TimeLimit

        try:
            sys.setprofile(interrupt)
            task()
            sys.setprofile(None)
        except TimeLimit:
            return True
        finally:
            sys.setprofile(None)
        return False

    for step in itertools.count():
        if not run(step):
            assert step > 20
            return
        yield step


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("kind", ["own session", "shared session", "stored lock", "decorator", "resource", "watch"])
def test_an_exception_at_any_point_of_a_block_leaves_nothing_behind(client, kind):
    session = client.session(600)
    stored = session.lock("a")
    with stored:
        pass

    def own_session():
        with client.lock("a", ttl=600):
            pass

    def shared_session():
        with session.lock("a") as lock, lock.reenter():
            pass

    def stored_lock():
        with stored:
            pass

    @client.locked("a", ttl=600)
    def decorator():
        pass

    def resource():
        with client.grant(tenure.LeaseSpec(600, resource="a")):
            pass

    def watch():
        with client.watch("a"):
            pass

    def is_clean():
        feed = client._core.watches._feed
        leases = client.leases(holder=client._core.holder)
        known = {session.id, *(idle.id for idle in client._core.locks.idle_sessions._idle.copy())}
        is_watching = feed and feed._receivers
        return {lease.id for lease in leases} == known and not any(lease.claims for lease in leases) and not is_watching

    for _ in interrupt_at_each_step(locals()[kind.replace(" ", "_")]):
        until(is_clean)


def test_a_lock_that_the_program_takes_without_a_block_needs_no_reference(client):
    token = client.lock("a", ttl=600).token
    assert hasattr(client.lock("b", ttl=600), "__exit__")
    client.put("k", "a round trip")
    assert client.leader("a").create_revision == token and client.leader("b")


@pytest.mark.parametrize("is_shared", [False, True])
def test_cancelled_lock_calls_leave_no_task_watch_or_lease(client, server, is_shared):
    async def main():
        async with tenure.aio.Client(server.addresses, timeout=TIMEOUT) as aio:
            session, core = await aio.session(600), aio._core
            for batch in range(20):
                names = (f"a{number % 3}" for number in range(20))
                calls = [asyncio.create_task(session.lock(n) if is_shared else aio.lock(n, ttl=600)) for n in names]
                await asyncio.sleep(batch / 500)
                for call in calls:
                    call.cancel()
                await asyncio.wait(calls)
            until(lambda: not core.runner._tasks)
            assert len(client.get_prefix("a")) == 3 and len(client.leases(holder=core.holder)) == 2
            assert not any(link.calls for link in core.cluster.current.calls._connections)

    holder = client.session(600)
    for number in range(3):
        holder.lock(f"a{number}")
    asyncio.run(main())
