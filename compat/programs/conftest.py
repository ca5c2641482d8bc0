"""The options and fixtures of all suites. scripts/programs.sh puts the other programs on the PATH."""

import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster import Cluster, members
from control_plane import ControlPlane
from kubelet import Kubelet
from processes import Processes, Word
from registry import Agent, Consul, Registry, Tenure
from sandboxes import Engine


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tenure", type=Path, help="the tenure program")
    parser.addoption("--previous", type=Path, help="the tenure program of the previous version")
    parser.addoption("--server", choices=["tenure", "etcd"], default="tenure", help="the server to test")
    parser.addoption("--registry", choices=["tenure", "consul"], default="tenure", help="the agent to test")


@pytest.fixture(scope="session", autouse=True)
def environment(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> None:
    """Puts `tenure` on the PATH, and removes the user's settings, which could lead a client to another server."""
    prefixes = ("ETCD", "TENURE_", "PATRONI", "PG", "KUBE", "CONSUL", "SPRING", "TRAEFIK", "VAULT", "NOMAD", "RABBITMQ", "ERL_")
    for name in list(os.environ):
        if name.startswith(prefixes) or name.lower().endswith("_proxy"):
            del os.environ[name]
    # With files of the normal size, each member would first write 256 MiB of zeros.
    os.environ.update(TENURE_WAL_SEGMENT_BYTES="8388608", TENURE_BALLAST_BYTES="0")
    # The agent of one test must not become the witness of another.
    os.environ.update(TENURE_AGENT_SOCKET="off")
    # HashiCorp's programs must not look for updates or report their use.
    os.environ.update(CHECKPOINT_DISABLE="1", OPTOUT_LICENSE_REPORTING="true")
    directory = tmp_path_factory.mktemp("bin")
    (directory / "tenure").symlink_to(pytestconfig.getoption("tenure").resolve(strict=True))
    os.environ["PATH"] = f"{directory}:{os.environ['PATH']}"


@pytest.fixture(scope="session")
def tenure_as_etcd(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Tenure under the name `etcd`. The `etcd` on the PATH is the real one."""
    link = tmp_path_factory.mktemp("bin") / "etcd"
    link.symlink_to(pytestconfig.getoption("tenure").resolve(strict=True))
    return link


@pytest.fixture(scope="session")
def server(pytestconfig: pytest.Config, tenure_as_etcd: Path) -> Word:
    """The program that `--server` selects."""
    return "etcd" if pytestconfig.getoption("server") == "etcd" else tenure_as_etcd


@pytest.fixture
def processes() -> Iterator[Processes]:
    # Unlike pytest's own directories, this one can be opened to PostgreSQL's user.
    with tempfile.TemporaryDirectory() as directory:
        processes = Processes(Path(directory))
        yield processes
        processes.close()


@pytest.fixture
def one_member(processes: Processes, server: Word) -> Cluster:
    return Cluster(processes, server, members(1)).start()


@pytest.fixture
def three_members(processes: Processes, server: Word) -> Cluster:
    return Cluster(processes, server, members(3)).start()


@pytest.fixture
def etcd(processes: Processes) -> Cluster:
    """Three members of the real etcd, as the start of a move."""
    return Cluster(processes, "etcd", members(3)).start()


@pytest.fixture
def registry(request: pytest.FixtureRequest, processes: Processes) -> Registry:
    """What `--registry` selects."""
    return Consul(processes) if request.config.getoption("registry") == "consul" else request.getfixturevalue("tenure")


@pytest.fixture
def agent(registry: Registry) -> Agent:
    return registry.agent


@pytest.fixture
def tenure(request: pytest.FixtureRequest, processes: Processes, tenure_as_etcd: Path) -> Tenure:
    """For tests of features that Consul lacks."""
    if request.config.getoption("registry") == "consul":
        pytest.skip("Consul lacks this feature")
    return Tenure(processes, tenure_as_etcd)


@pytest.fixture
def plane(processes: Processes, tenure_as_etcd: Path) -> ControlPlane:
    """Kubernetes' API server, without controllers."""
    (processes.directory / "deploy").symlink_to(Path(__file__).parents[2] / "deploy")
    return ControlPlane(processes, tenure_as_etcd)


@pytest.fixture
def kubelet(plane: ControlPlane, request: pytest.FixtureRequest) -> Iterator[Kubelet]:
    """Starts the controllers, and runs pods. An indirect parameter has more flags for the controllers."""
    engine = Engine(plane.processes)
    plane.start_controllers(*getattr(request, "param", []))
    kubelet = Kubelet(plane.api, engine, plane.node)
    yield kubelet
    try:
        kubelet.close()
    finally:
        engine.close()
