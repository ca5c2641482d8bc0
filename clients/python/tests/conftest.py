"""Real servers on free ports, and clients for them."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from ports import free_address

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
        self.endpoints = [free_address() for _ in range(size)]
        self.cli_flags = list(cli_flags)
        peers = [f"http://{free_address()}" for _ in range(size)]
        everyone = ",".join(f"n{at}={peer}" for at, peer in enumerate(peers))
        self.commands = [
            [
                *(BIN, "serve", f"--name=n{at}", f"--data-dir={folder}/n{at}", f"--initial-cluster={everyone}"),
                *(f"--listen-client-urls={scheme}://{self.endpoints[at]}", f"--listen-peer-urls={peer}"),
                *(f"--initial-advertise-peer-urls={peer}", "--unsafe-no-fsync", "--bcrypt-cost=4", "--log-level=error"),
                *("--wal-segment-bytes=8388608", "--ballast-bytes=0"),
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
        patience = [f"--dial-timeout={PATIENCE}s", f"--command-timeout={PATIENCE}s"]
        command = [BIN, "--endpoints", ",".join(self.endpoints), *patience, *self.cli_flags, *arguments]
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
def client(server, caplog, monkeypatch):
    monkeypatch.setattr("tenure._core.COURTESY", PATIENCE)
    with server.client() as client:
        client.delete("", prefix=True)
        yield client
    assert not caplog.get_records("call") + caplog.records
