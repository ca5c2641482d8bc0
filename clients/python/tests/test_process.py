"""Exits, forks, and other clients in the same process."""

import sys
import types

import pytest
from conftest import python

import tenure

OPEN = """
import os, sys, tenure
tenure._locks.acquisition.CLEANUP_TIMEOUT = 60
client = tenure.Client(sys.argv[1], timeout=60)
session = client.session(600)
"""


@pytest.mark.parametrize(
    "code",
    [
        "lock, watch, cache = session.lock('a'), client.watch('k'), client.cache('c')",
        "client.grant(tenure.LeaseSpec(600, resource='a'))",
    ],
)
def test_an_exit_without_close_is_silent_and_frees_the_locks(client, server, code):
    python(OPEN + code, *server.addresses)
    assert client.leader("a") is None


@pytest.mark.parametrize("modules", ["aetcd, tenure", "tenure, aetcd"])
def test_it_works_beside_aetcd(client, server, modules):
    code = f"""
import asyncio, sys, {modules}
async def main():
    host, port = sys.argv[1].split(":")
    async with aetcd.Client(host, int(port)) as theirs, tenure.aio.Client(sys.argv[1]) as ours:
        await theirs.put(b"k", b"v")
        print((await ours.get("k")).value)
asyncio.run(main())
"""
    assert python(code, *server.addresses) == "b'v'\n"


def test_a_forked_child_leaves_the_session_of_its_parent_alone(client, server):
    code = """
with client, session, session.lock("a") as lock:
    if os.fork() == 0:
        assert lock.state is tenure.State.LOST and session.loss.cause is tenure.Cause.FORKED
        for call in lock.check, lock.release, session.close, lambda: session.lock("b"), lambda: client.revoke([session]):
            try:
                call()
            except tenure.Forked:
                print("refused")
        sys.exit()
    assert os.wait()[1] == 0
    lock.put("k", "still held")
"""
    assert python(OPEN + code, *server.addresses) == "refused\n" * 5
    assert client.get("k").value == b"still held"


@pytest.mark.parametrize("own", ["client", "tenure.Client(sys.argv[1], timeout=60)"])
def test_a_forked_child_uses_the_client_and_its_caches_and_ends_only_its_own_sessions(client, server, own):
    code = f"""
held, cache = session.lock("parent"), client.cache("k", max_age=600)
if os.fork() == 0:
    {own}.lock("child", ttl=600).put("k", "child")
    print(cache.get("k").value)
    sys.exit()
assert os.wait()[1] == 0
print(client.leader("child"))
held.put("k", "parent")
"""
    assert python(OPEN + code, *server.addresses) == "b'child'\nNone\n"


def test_an_unused_client_has_no_thread_and_a_closed_one_stays_closed_in_a_child():
    code = """
import os, threading, tenure
client = tenure.Client("127.0.0.1:1")
print(threading.active_count(), flush=True)
client.close()
if os.fork() == 0:
    try:
        client.get("k")
    except tenure.Closed:
        print("closed")
else:
    os.wait()
"""
    assert python(code) == "1\nclosed\n"


def test_workers_that_are_forked_first_open_their_own_clients(client, server):
    code = """
import os, sys, tenure
name = "child" if os.fork() == 0 else "parent"
with tenure.Client(sys.argv[1], timeout=60) as own, own.lock("a", ttl=60) as lock:
    lock.put(name, "done")
if name == "parent":
    assert os.wait()[1] == 0
"""
    python(code, *server.addresses)
    assert [client.get(name).value for name in ("child", "parent")] == [b"done", b"done"]


def test_it_works_if_python_lacks_the_constant_of_the_clock(server):
    python("import time; vars(time).pop('CLOCK_BOOTTIME', None)" + OPEN + "session.check()", *server.addresses)


@pytest.mark.parametrize("call", ["lock.release()", "session.close()", "lock.release(); client.close()"])
def test_a_finalizer_in_the_thread_of_the_client_frees_the_lock(client, server, call):
    code = f"""
import gc, threading
class Owner:
    def __del__(self):
        try:
            client.get("a")
        except RuntimeError:
            print("refused in", threading.current_thread().name)
        {call}
gc.disable()
lock, owner = session.lock("a"), Owner()
owner.cycle = owner
del owner
client._runner.post(gc.collect)
with tenure.Client(sys.argv[1], timeout=60) as other, other.lock("a", ttl=60):
    print("free")
"""
    assert python(OPEN + code, *server.addresses) == "refused in tenure\nfree\n"


def test_a_signal_handler_reads_a_cache_during_a_read(client, server):
    code = """
import signal
client.put("k", "v")
cache = client.cache("k", max_age=600)
signal.signal(signal.SIGUSR1, lambda *_: print(cache.get("k").value))
def interrupt(frame, event, argument):
    signal.raise_signal(signal.SIGUSR1)
    return interrupt
sys.settrace(interrupt)
cache.get_prefix("k")
sys.settrace(None)
"""
    assert set(python(OPEN + code, *server.addresses).split()) == {"b'v'"}


@pytest.mark.parametrize("call", ["client.put('k', 'program')", "session.state", "with session: pass"])
def test_a_signal_handler_makes_a_call_at_any_point_of_another_call(client, server, call):
    code = f"""
import signal
revisions, other = [], client.lock("a", ttl=600)
signal.signal(signal.SIGUSR1, lambda *_: revisions.append(other.put("k", "handler")))
def interrupt(frame, event, argument):
    signal.raise_signal(signal.SIGUSR1)
    return interrupt
sys.settrace(interrupt)
{call}
sys.settrace(None)
print(len(revisions) > 10)
"""
    assert python(OPEN + code, *server.addresses) == "True\n"


def test_a_loss_is_logged_without_any_set_up(server):
    program = """
import sys, time, io, tenure
sys.stderr = io.StringIO()
with tenure.Client(sys.argv[1], timeout=60) as client:
    client.delete(client.lock("a", ttl=600).key)
    while "lost the lock 'a'" not in sys.stderr.getvalue():
        time.sleep(0.01)
"""
    python(program, *server.addresses)


def test_uwsgi_without_threads_is_refused(server, monkeypatch):
    monkeypatch.setitem(sys.modules, "uwsgi", types.SimpleNamespace(opt={}, has_threads=0))
    with server.client() as client, pytest.raises(tenure.InvalidArgument, match="--enable-threads"):
        client.get("k")
