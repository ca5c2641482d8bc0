"""Real servers on free ports, and clients for them."""

import logging
import os
import signal
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

import cluster
import pytest
from processes import Processes
from wiretap import Wiretap

import tenure

PACKAGE = Path(__file__).resolve().parents[1]
ROOT = PACKAGE.parents[1]
BIN = os.path.abspath(os.environ.get("TENURE_BIN", ROOT / "target/debug/tenure"))
TIMEOUT = 60
LIGHT = ["--unsafe-no-fsync", "--bcrypt-cost=4", "--wal-segment-bytes=8388608", "--ballast-bytes=0"]


def until(condition):
    end = time.monotonic() + TIMEOUT
    while not (found := condition()):
        assert time.monotonic() < end, "the condition did not come true"
        time.sleep(0.01)
    return found


def python(code, *arguments, path=PACKAGE / "src", **env):
    """Runs a program, which must succeed without any warning. Returns its output."""
    # Not `-X dev`, with which asyncio warns of slow callbacks on a busy machine.
    command = [sys.executable, "-Wdefault", "-W", "ignore:This process:DeprecationWarning", "-c", code, *arguments]
    env = {**os.environ, "PYTHONPATH": str(path), **env}
    done = subprocess.run(command, env=env, cwd="/", capture_output=True, text=True, timeout=TIMEOUT)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


class Cluster(cluster.Cluster):
    """Runs inside a `with` block. Only clients use the scheme, not members."""

    def __init__(self, folder, size=1, flags=(), scheme="http", cli_flags=()):
        # With this name, the program is a server.
        (folder / "etcd").symlink_to(BIN)
        members = [replace(one, client_url=f"{scheme}://{one.address}") for one in cluster.members(size)]
        super().__init__(Processes(folder), folder / "etcd", members, [*LIGHT, *flags], cli_flags)

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.__exit__()
            raise

    def __exit__(self, *_):
        self.processes.close()

    def cli(self, *arguments, check=True, input=None):
        timeout_flags = [f"--dial-timeout={TIMEOUT}s", f"--command-timeout={TIMEOUT}s"]
        command = [BIN, "--endpoints", self.endpoints, *timeout_flags, *self.client_flags, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, input=input)
        assert not check or done.returncode == 0, done.stderr
        return done

    def pause(self, at=0):
        child = self._running[self.members[at]].child
        child.send_signal(signal.SIGSTOP)
        os.waitpid(child.pid, os.WUNTRACED)

    def resume(self, at=0):
        self._running[self.members[at]].child.send_signal(signal.SIGCONT)

    def restart(self):
        """Does not wait until the members are ready, so that the next request of a client must wait."""
        self.stop()
        self._running = {member: self._launch(member) for member in self.members}

    def client(self, timeout=TIMEOUT, **options):
        return tenure.Client(self.addresses, timeout=timeout, **options)


@pytest.fixture(scope="session")
def server(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("server")) as server:
        yield server


@pytest.fixture
def wiretap(monkeypatch):
    return Wiretap(monkeypatch)


@pytest.fixture
def revoke_leftovers(client):
    """For tests whose leases outlive their client. Other tests count the leases of the shared server."""
    yield
    client._runner.block(client._core.revoke_unheld([lease.id for lease in client.leases()]))


@pytest.fixture
def hasty_streams(monkeypatch):
    """Quiet streams are checked at once."""
    monkeypatch.setattr("tenure._net.supervisor.INTERVAL", 0.05)
    for name in "_net.watch_stream.QUIET_MAX", "_net.watch_stream.PING_AFTER", "_leases.table.HEARTBEAT_INTERVAL":
        monkeypatch.setattr(f"tenure.{name}", 0.1)


@pytest.fixture
def client(server, caplog, monkeypatch):
    monkeypatch.setattr("tenure._locks.acquisition.CLEANUP_TIMEOUT", TIMEOUT)
    with server.client() as client:
        client.delete("", prefix=True)
        yield client
    records = caplog.get_records("call") + caplog.records
    assert not [record for record in records if record.name != "tenure" or record.levelno > logging.WARNING]


@pytest.fixture
def without_write_ids(monkeypatch):
    """As behind etcd's proxy."""

    async def no_count(*_):
        return None

    monkeypatch.setattr("tenure._net.cluster.Cluster._receipt_count", no_count)
