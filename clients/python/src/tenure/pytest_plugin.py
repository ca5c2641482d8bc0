"""Fixtures for pytest, which loads them if this package is installed. They need the `tenure` program."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from . import Client, _redirect, aio
from ._core import Core
from ._net.endpoint import TLS_VARIABLES
from ._runtime.clock import now
from ._wire import leases as wire

__all__ = ["Server", "tenure_aio_client", "tenure_client", "tenure_server"]

# How long the start of the server and each call may take. Machines that run tests are often busy.
_START_TIMEOUT = 60
# With the port 0, the system chooses a free one, so that concurrent runs cannot collide.
_FLAGS = """--listen-client-urls=http://127.0.0.1:0 --listen-peer-urls= --log-format=json --unsafe-no-fsync --bcrypt-cost=4
--wal-segment-bytes=8388608 --wal-spare-segments=0 --ballast-bytes=0""".split()
# An endpoint that cannot exist. Its name appears in the error of a call.
_NO_SERVER = "unix:/dev/null/this-fixture-must-request-tenure_server"
# Runs the server until pytest has ended, even by SIGKILL. A pipe would not show that, because forked children keep it open.
_SUPERVISOR = """
import os, signal, subprocess, sys, time
stops = []
signal.signal(signal.SIGTERM, lambda *_: stops.append(True))
server = subprocess.Popen(sys.argv[2:])
while not stops and os.getppid() == int(sys.argv[1]) and server.poll() is None:
    time.sleep(0.05)
server.kill()
server.wait()
"""


@dataclass(frozen=True)
class Server:
    """A running server. `endpoint` is like `127.0.0.1:41234`, and `log` is the file with its output."""

    endpoint: str
    log: Path


# The server that `tenure_isolate` has started.
_early_server: Server | None = None


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini(
        "tenure_isolate", "use the test server of Tenure for all imports and tests", type="bool", default=False
    )


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """This runs before pytest imports conftest.py, and before pytest-django imports the project."""
    _isolate(early_config)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """A plugin that conftest.py loads misses the earlier hook."""
    _isolate(config)


def pytest_collection_finish(session: pytest.Session) -> None:
    """If one test uses the server, no test or fixture may reach a real cluster, whatever their order."""
    _isolate(session.config)
    if not _redirect.is_active() and any(map(_uses_server, session.items)):
        guard = contextlib.ExitStack()
        session.config.add_cleanup(guard.close)
        guard.enter_context(_redirected(_NO_SERVER))


def _isolate(config: pytest.Config) -> None:
    """Later calls restore the variable, because a plugin or a module can set it, for example from a .env file."""
    if not config.getini("tenure_isolate"):
        return
    stack = contextlib.ExitStack()
    config.add_cleanup(stack.close)
    _ensure_redirect(stack, _early_server or _start_early_server(stack))


def _ensure_redirect(stack: contextlib.ExitStack, server: Server) -> None:
    if not _redirect.is_active() or os.environ.get("TENURE_ENDPOINTS") != server.endpoint:
        stack.enter_context(_redirected(server.endpoint))


def _start_early_server(stack: contextlib.ExitStack) -> Server:
    global _early_server
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-")))
    try:
        _early_server = stack.enter_context(_run(_program(), folder))
    except pytest.fail.Exception as error:
        stack.close()
        raise pytest.UsageError(error.msg) from None
    stack.callback(_forget_early_server)
    return _early_server


def _forget_early_server() -> None:
    global _early_server
    _early_server = None


def _uses_server(item: pytest.Item) -> bool:
    """A project may have a fixture of its own with this name."""
    found = item._fixtureinfo.name2fixturedefs.get("tenure_server") if isinstance(item, pytest.Function) else None
    return any(definition.func.__module__ == __name__ for definition in (found or ())[-1:])


@contextlib.contextmanager
def _redirected(endpoint: str) -> Iterator[None]:
    with _redirect.to(endpoint), pytest.MonkeyPatch.context() as patch:
        patch.setenv("TENURE_ENDPOINTS", endpoint)
        for name in TLS_VARIABLES:
            patch.delenv(name, raising=False)
        yield


@pytest.fixture(scope="session")
def tenure_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A Tenure server on a free port, for all tests of this process. Sets TENURE_ENDPOINTS to it.

    All clients with endpoints from the environment move to it, also those that already exist.

    The program is TENURE_BIN, or `tenure` on the PATH.
    """
    with contextlib.ExitStack() as stack:
        server = _early_server or stack.enter_context(_run(_program(), tmp_path_factory.mktemp("tenure")))
        _ensure_redirect(stack, server)
        yield server


@pytest.fixture
def _tenure_empty_server(tenure_server: Server) -> Server:
    with Client(tenure_server.endpoint, timeout=_START_TIMEOUT) as client:
        client._core.runner.block(_reset(client._core))
        client.delete("", prefix=True)
    return tenure_server


@pytest.fixture
def tenure_client(_tenure_empty_server: Server) -> Iterator[Client]:
    """A `tenure.Client` of a server that has no keys, leases or prefixes for strict caches."""
    with Client(_tenure_empty_server.endpoint, timeout=_START_TIMEOUT) as client:
        yield client


@pytest.fixture
def tenure_aio_client(_tenure_empty_server: Server) -> Iterator[aio.Client]:
    """Like `tenure_client`, but a `tenure.aio.Client`. It works in any event loop of asyncio."""
    client = aio.Client(_tenure_empty_server.endpoint, timeout=_START_TIMEOUT)
    yield client
    client._core.close()


async def _reset(core: Core) -> None:
    call = core.cluster.call
    listed = await call("/tenure.v1.Caches/ListPrefixes", wire.ListPrefixesRequest(), wire.ListPrefixesResponse)
    for allowed in listed.prefixes:
        await call("/tenure.v1.Caches/Disallow", wire.AllowRequest(prefix=allowed.prefix), wire.AllowResponse)
    if leases := await core.list_leases(wire.ListRequest()):
        await core.revoke_unheld([lease.id for lease in leases], "the next test starts")


def _program() -> str:
    name = os.environ.get("TENURE_BIN")
    if program := shutil.which(name or "tenure"):
        return program
    problem = f"TENURE_BIN is {name!r}, which is not a program" if name else "the program `tenure` is not on the PATH"
    pytest.fail(f"{problem}. Install Tenure, or set TENURE_BIN to the path of `tenure`.", pytrace=False)


@contextlib.contextmanager
def _run(program: str, folder: Path) -> Iterator[Server]:
    log, data = folder / "log", folder / "data"
    command = [sys.executable, "-I", "-S", "-c", _SUPERVISOR, str(os.getpid()), program, "serve", f"--data-dir={data}"]
    # The server would take these variables as flags.
    env = {name: value for name, value in os.environ.items() if not name.startswith(("TENURE_", "ETCD_"))}
    with log.open("wb") as output:
        # In a session of its own, the server survives a Ctrl-C in the debugger.
        supervisor = subprocess.Popen(
            [*command, *_FLAGS], env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
    try:
        end = now() + _START_TIMEOUT
        while not (endpoint := _endpoint(log)):
            if supervisor.poll() is not None or now() > end:
                pytest.fail(f"`{program} serve` did not start:\n{log.read_text(errors='replace')}", pytrace=False)
            time.sleep(0.01)
        yield Server(endpoint, log)
    finally:
        supervisor.terminate()
        supervisor.wait()
        shutil.rmtree(data, ignore_errors=True)


def _endpoint(log: Path) -> str | None:
    for line in log.read_bytes().splitlines():
        # The last line may be incomplete.
        with contextlib.suppress(ValueError, KeyError, TypeError):
            if (entry := json.loads(line))["msg"] == "ready to serve client requests":
                return str(entry["url"]).removeprefix("http://")
    return None
