"""The options and fixtures of the scenarios. run.sh builds the drivers, and passes them as options."""

import os
import random
import re
import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Protocol

import pytest

from applications import Application
from cluster import members
from drivers import Driver
from ports import free_address
from processes import Process, Processes
from proxy import Proxy
from servers import Servers

pytest.register_assert_rewrite("recipes")

SEED = pytest.StashKey[int]()
# These libraries use the agent's API, and so have no sessions. They run only the tests with the mark `through_agent`.
THROUGH_AGENT = {"node"}


class Start(Protocol):
    def __call__(
        self, language: str, *flags: str, endpoints: Sequence[str] = (), wrapper: Sequence[str] = ()
    ) -> Driver: ...


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tenure", help="the tenure program")
    parser.addoption("--driver", action="append", default=[], metavar="LANGUAGE=COMMAND", help="a driver to test")
    parser.addoption("--application", action="append", default=[], metavar="NAME=COMMAND", help="a web application")
    parser.addoption("--failover", action="store_true", help="all recipes and applications under all faults")
    parser.addoption("--long", action="store_true", help="more faults, with a fresh seed")
    parser.addoption("--seed", type=int, help="chooses the order of the faults")


def pytest_configure(config: pytest.Config) -> None:
    if not config.getoption("tenure") or not _commands(config):
        raise pytest.UsageError("--tenure and --driver are missing. Use run.sh, which sets them.")
    default = random.randrange(2**32) if config.getoption("long") else 1
    config.stash[SEED] = default if config.getoption("seed") is None else config.getoption("seed")
    # The user's settings could lead a client to another server.
    for name in list(os.environ):
        if name == "TENURE_TEST_NO_SKIP":
            continue
        if name.startswith(("ETCD", "TENURE_")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    # With files of the normal size, each member would first write 256 MiB of zeros.
    os.environ.update(TENURE_WAL_SEGMENT_BYTES="8388608", TENURE_BALLAST_BYTES="0")
    # The agent of one test must not become the witness of another.
    os.environ.update(TENURE_AGENT_SOCKET="off")
    # A pause between the two readings makes the difference too small.
    offsets = (time.clock_gettime_ns(time.CLOCK_BOOTTIME) - time.monotonic_ns() for _ in range(100))
    os.environ["BOOTTIME_OFFSET_NS"] = str(max(offsets))


def pytest_report_header(config: pytest.Config) -> str:
    return f"languages: {', '.join(_commands(config))}; --seed={config.stash[SEED]}"


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "language" in metafunc.fixturenames:
        metafunc.parametrize("language", _languages(metafunc.definition))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    def is_wanted(item: pytest.Item) -> bool:
        if config.getoption("failover"):
            return item.path.stem in ("test_failover", "test_replaced_data", "test_slow_disks", "test_slow_link")
        return not item.get_closest_marker("failover")

    config.hook.pytest_deselected(items=[item for item in items if not is_wanted(item)])
    items[:] = filter(is_wanted, items)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for report in terminalreporter.getreports("passed"):
        if figures := [f"{what} {seconds:.1f} s ({who})" for what, (seconds, who) in report.user_properties]:
            terminalreporter.write_line(f"{report.head_line}: slowest {', '.join(figures)}")


def _commands(config: pytest.Config, kind: str = "driver") -> dict[str, str]:
    return dict(option.split("=", 1) for option in config.getoption(kind))


def _languages(test: pytest.Item) -> list[str]:
    applies = test.get_closest_marker("through_agent")
    return [language for language in _commands(test.config) if applies or language not in THROUGH_AGENT]


@pytest.fixture
def languages(request: pytest.FixtureRequest) -> list[str]:
    """For slow scenarios, which run the languages side by side."""
    return _languages(request.node) or pytest.skip("it applies to none of the languages")


@pytest.fixture
def rng(pytestconfig: pytest.Config) -> random.Random:
    return random.Random(pytestconfig.stash[SEED])


@pytest.fixture
def name(request: pytest.FixtureRequest) -> str:
    """A name for locks and keys that no other test uses."""
    return re.sub(r"\W", "-", request.node.name)


@pytest.fixture(scope="module")
def processes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Processes]:
    processes = Processes(tmp_path_factory.mktemp("servers"))
    yield processes
    processes.close()


@pytest.fixture
def own_processes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Processes]:
    """Like `processes`, but they end with the test."""
    with closing(Processes(tmp_path_factory.mktemp("processes"))) as processes:
        yield processes


@pytest.fixture(scope="session")
def program(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Tenure under the name `etcd`, with which it is a server. This also puts `tenure` on the PATH."""
    directory = tmp_path_factory.mktemp("bin")
    for name in ("etcd", "tenure"):
        (directory / name).symlink_to(Path(pytestconfig.getoption("tenure")).resolve(strict=True))
    os.environ["PATH"] = f"{directory}:{os.environ['PATH']}"
    return directory / "etcd"


@pytest.fixture(scope="module")
def servers(processes: Processes, program: Path) -> Servers:
    servers = Servers(processes, program, members(3))
    servers.start()
    return servers


@pytest.fixture
def start(pytestconfig: pytest.Config, servers: Servers, own_processes: Processes) -> Iterator[Start]:
    """Starts a driver, by default with the addresses of all members. It must exit cleanly after the test."""
    drivers: list[Driver] = []
    agents: dict[Driver, Process] = {}

    def start(language: str, *flags: str, endpoints: Sequence[str] = (), wrapper: Sequence[str] = ()) -> Driver:
        command = [*wrapper, *shlex.split(_commands(pytestconfig)[language])]
        addresses = ",".join(endpoints or servers.addresses)
        command += ["--endpoints", addresses, *flags]
        # The agents of crashed drivers would pile up, and take CPU time.
        for driver in [driver for driver in agents if driver.has_crashed]:
            agents.pop(driver).kill()
        agent, url = _start_agent(own_processes, addresses) if language in THROUGH_AGENT else (None, "")
        drivers.append(Driver(f"{language}-{len(drivers)}", [*command, "--agent", url] if agent else command))
        if agent:
            agents[drivers[-1]] = agent
        return drivers[-1]

    yield start
    with ExitStack() as stack:
        for driver in drivers:
            stack.callback(driver.kill)
        for driver in drivers:
            driver.finish()


def _start_agent(processes: Processes, endpoints: str) -> tuple[Process, str]:
    """Each driver has its own, so that the faults of its endpoints affect no other driver."""
    address = free_address()
    node = address.replace(":", "-")
    flags = f"--state-dir={node}", f"--node={node}", f"--listen={address}", "--dns=off"
    agent = processes.start("agent", "tenure", "agent", f"--endpoints={endpoints}", *flags)
    agent.wait_for("the agent to listen", lambda: "is listening" in agent.stderr.read_text())
    return agent, f"http://{address}"


@pytest.fixture
def start_applications(pytestconfig: pytest.Config, own_processes: Processes) -> Callable[..., list[Application]]:
    def start(endpoints: Callable[[], Sequence[str]]) -> list[Application]:
        commands = _commands(pytestconfig, "application").items()
        started = [Application(own_processes, name, shlex.split(command), endpoints()) for name, command in commands]
        for application in started:
            application.wait_until_ready()
        return started

    return start


@pytest.fixture
def new_proxy(servers: Servers) -> Iterator[Callable[[], Proxy]]:
    """Starts a proxy in front of all members."""
    with ExitStack() as stack:

        def new_proxy() -> Proxy:
            proxy = Proxy(servers.addresses)
            stack.callback(proxy.close)
            return proxy

        yield new_proxy
