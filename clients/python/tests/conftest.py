"""Real servers on free ports, and clients for them."""

import itertools
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

import tenure

PACKAGE = Path(__file__).resolve().parents[1]
ROOT = PACKAGE.parents[1]
BIN = os.environ.get("TENURE_BIN", str(ROOT / "target/debug/tenure"))
PATIENCE = 60


def until(condition):
    end = time.monotonic() + PATIENCE
    while not (found := condition()):
        assert time.monotonic() < end, "the condition did not come true"
        time.sleep(0.01)
    return found


# Linux gives higher ports to outgoing connections, which could take one before its server starts.
PORTS = itertools.count(20000 + os.getpid() % 20 * 600)


def is_free(port):
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def free_ports(count):
    return list(itertools.islice(filter(is_free, PORTS), count))


def python(code, *arguments, path=PACKAGE / "src", **env):
    """Runs a program, which must succeed without any warning. Returns its output."""
    # Not `-X dev`, with which asyncio warns of slow callbacks on a busy machine.
    command = [sys.executable, "-Wdefault", "-W", "ignore:This process:DeprecationWarning", "-c", code, *arguments]
    env = {**os.environ, "PYTHONPATH": str(path), **env}
    done = subprocess.run(command, env=env, cwd="/", capture_output=True, text=True, timeout=PATIENCE)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


class Cluster:
    def __init__(self, folder, size=1, flags=(), scheme="http", cli_flags=()):
        ports = free_ports(2 * size)
        self.endpoints = [f"127.0.0.1:{port}" for port in ports[:size]]
        self.cli_flags = list(cli_flags)
        peers = [f"http://127.0.0.1:{port}" for port in ports[size:]]
        everyone = ",".join(f"n{at}={peer}" for at, peer in enumerate(peers))
        self.commands = [
            [
                *(BIN, "serve", f"--name=n{at}", f"--data-dir={folder}/n{at}", f"--initial-cluster={everyone}"),
                *(f"--listen-client-urls={scheme}://{self.endpoints[at]}", f"--listen-peer-urls={peer}"),
                *(f"--initial-advertise-peer-urls={peer}", "--unsafe-no-fsync", "--bcrypt-cost=4", "--log-level=error"),
                *flags,
            ]
            for at, peer in enumerate(peers)
        ]
        self.members = [subprocess.Popen(command) for command in self.commands]

    def __enter__(self):
        try:
            until(lambda: self.cli("get", "-p", "ready", check=False).returncode in (0, 3))
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()
            member.wait()

    def cli(self, *arguments, check=True):
        command = [BIN, "--endpoints", ",".join(self.endpoints), *self.cli_flags, *arguments]
        done = subprocess.run(command, capture_output=True, text=True)
        assert not check or done.returncode == 0, done.stderr
        return done

    def pause(self, at=0):
        self.members[at].send_signal(signal.SIGSTOP)
        os.waitpid(self.members[at].pid, os.WUNTRACED)

    def resume(self, at=0):
        self.members[at].send_signal(signal.SIGCONT)

    def restart(self, at=0):
        self.members[at].terminate()
        self.members[at].wait()
        self.members[at] = subprocess.Popen(self.commands[at])

    def client(self, timeout=PATIENCE, **options):
        return tenure.Client(self.endpoints, timeout=timeout, **options)


@pytest.fixture(scope="session")
def server(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("server")) as cluster:
        yield cluster


@pytest.fixture
def client(server, caplog):
    with server.client() as client:
        client.delete("", prefix=True)
        yield client
    assert not caplog.get_records("call") + caplog.records
