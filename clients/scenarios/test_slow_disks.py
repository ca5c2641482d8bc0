"""A lock with the default TTL is kept while the disks of all members are slow."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from cluster import members
from processes import run
from recipes import TTL_MS
from servers import Servers

FSYNC_MS = 1500


@pytest.fixture
def servers(own_processes, program, request):
    return Servers(own_processes, program, members(request.param)).start()


@pytest.mark.failover
@pytest.mark.parametrize("servers", [1, 3], indirect=True)
def test_locks_are_kept_while_another_client_writes(servers, start, start_applications, languages, name):
    """The Rust test cluster also checks that no lock is at risk. Here, that would depend on the machine's load."""

    def acquire(driver):
        driver.open(TTL_MS)
        driver.call("lock", name=f"{name}-{driver}")

    def write():
        # Each write takes at least one fsync.
        for number in range(2 * TTL_MS // FSYNC_MS):
            writer.call("set", key=name, value=str(number))

    def run_task(spring):
        for _ in range(2):
            assert spring.request(f"POST /run?task={name}&at_least_ms=0") == "ran"

    springs = [each for each in start_applications(lambda: servers.addresses) if each.name == "spring"]
    for spring in springs:
        run_task(spring)
    early, late = ([start(language) for language in languages] for _ in range(2))
    writer = start(languages[0])
    for driver in (*late, writer):
        driver.call("get", key="ready")
    for driver in early:
        acquire(driver)
    with ExitStack() as slow, ThreadPoolExecutor(len(late) + 2) as pool:
        for member in servers.members:
            slow.enter_context(servers.slow_disk(member, FSYNC_MS))
        results = [pool.submit(write), *(pool.submit(acquire, driver) for driver in late)]
        for result in results + [pool.submit(run_task, spring) for spring in springs]:
            result.result()
    for driver in early + late:
        assert not driver.events("lost", "lock_lost"), driver
        driver.call("put", name=f"{name}-{driver}", key=name, value="still held")


@pytest.mark.failover
@pytest.mark.parametrize("servers", [1], indirect=True)
def test_locks_are_kept_after_a_change_of_the_password(servers, start, languages, name):
    """Each slow renewal gets a copy, whose login is refused before the renewal is answered."""
    servers.enable_auth()
    servers.tenure("user", "add", "bob:old", "--role=root")
    holders = [start(language, "--user", "bob", "--password", "old") for language in languages]
    for holder in holders:
        holder.open(TTL_MS)
        holder.call("lock", name=f"{name}-{holder}")
    # The first renewal opens the stream.
    servers.outlast(TTL_MS)
    flags = [f"--endpoints={servers.endpoints}", *servers.client_flags]
    run("tenure", *flags, "user", "passwd", "bob", "--interactive=false", stdin="new")
    with servers.slow_disk(servers.members[0], FSYNC_MS):
        servers.outlast(2 * TTL_MS)
    assert [holder for holder in holders if not holder.call("held", name=f"{name}-{holder}")["held"]] == []
