"""Exits, forks, and other clients in the same process."""

import pytest
from conftest import python

OPEN = """
import os, sys, tenure
tenure._core.COURTESY = 60
client = tenure.Client(sys.argv[1], timeout=60)
session = client.session(600)
"""


@pytest.mark.parametrize(
    "code",
    [
        "lock, watch, cache = session.lock('a'), client.watch('k'), client.cache('c')",
        # Without an open stream, grpcio needs a new thread for the revoke.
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
        for call in lock.check, lock.release, session.close, lambda: session.lock("b"), lambda: client.get("a"):
            try:
                call()
            except tenure.Forked:
                print("refused")
        sys.exit()
    assert os.wait()[1] == 0
    lock.put("k", "still held")
"""
    assert python(OPEN + code, *server.addresses, GRPC_VERBOSITY="error") == "refused\n" * 5
    assert client.get("k").value == b"still held"


@pytest.mark.parametrize("support", ["0", "1"])
@pytest.mark.parametrize("before", ["", "client.close()"])
def test_a_forked_child_is_refused_a_client_that_could_hang(server, support, before):
    code = f"""
{before}
if os.fork() == 0:
    try:
        tenure.Client(sys.argv[1])
    except tenure.Forked as error:
        print("spawn" in str(error), flush=True)
    os._exit(0)
assert os.wait()[1] == 0
"""
    assert python(OPEN + code, *server.addresses, GRPC_ENABLE_FORK_SUPPORT=support, GRPC_VERBOSITY="error") == "True\n"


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


@pytest.mark.parametrize("call", ["lock.release()", "session.close()", "client.close()"])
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
with cache._mirror._guard:
    signal.raise_signal(signal.SIGUSR1)
"""
    assert python(OPEN + code, *server.addresses) == "b'v'\n"


def test_a_signal_handler_makes_a_call_at_any_point_of_another_call(client, server):
    code = """
import signal
revisions = []
signal.signal(signal.SIGUSR1, lambda *_: revisions.append(client.put("k", "handler")))
def interrupt(frame, event, argument):
    signal.raise_signal(signal.SIGUSR1)
    return interrupt
sys.settrace(interrupt)
client.put("k", "program")
sys.settrace(None)
print(len(revisions) > 10)
"""
    assert python(OPEN + code, *server.addresses) == "True\n"
