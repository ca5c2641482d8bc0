"""Exits, forks, and other clients in the same process."""

import pytest
from conftest import python

OPEN = """
import os, sys, tenure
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
    python(OPEN + code, *server.endpoints)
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
    assert python(code, *server.endpoints) == "b'v'\n"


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
    assert python(OPEN + code, *server.endpoints, GRPC_VERBOSITY="error") == "refused\n" * 5
    assert client.get("k").value == b"still held"


@pytest.mark.parametrize(("support", "output"), [("1", "own lock\nrefused\n"), ("0", "refused\n")])
def test_a_forked_child_opens_its_own_client_if_grpcio_supports_it(client, server, support, output):
    code = """
lock = session.lock("a")
if os.fork() == 0:
    try:
        with tenure.Client(sys.argv[1], timeout=60) as own, own.lock("b", ttl=60):
            print("own lock", flush=True)
            own.revoke([session])
    except tenure.Forked as error:
        assert "GRPC_ENABLE_FORK_SUPPORT=1" in str(error)
        print("refused", flush=True)
    os._exit(0)
assert os.wait()[1] == 0
lock.put("k", "still held")
"""
    assert python(OPEN + code, *server.endpoints, GRPC_ENABLE_FORK_SUPPORT=support, GRPC_VERBOSITY="error") == output


def test_it_works_if_python_lacks_the_constant_of_the_clock(server):
    python("import time; vars(time).pop('CLOCK_BOOTTIME', None)" + OPEN + "session.check()", *server.endpoints)
