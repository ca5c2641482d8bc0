"""deploy/Containerfile and deploy/compose.yaml. image.py runs them without a container engine.

The tests do not cover the base images, the build stage, arm64, or the features of an engine: published ports, volumes and restarts.
`scripts/programs.sh compose` runs them, and needs root.
"""

import json
import re
import subprocess
import tomllib
from pathlib import Path

import pytest

from image import CONTAINERFILE, REPOSITORY, Container, Image, Network, copy_context, stages
from processes import run
from waiting import wait_for

MEMBERS = ("n1", "n2", "n3")


@pytest.fixture(scope="module")
def services():
    return json.loads(run("docker-compose", "-f", REPOSITORY / "deploy/compose.yaml", "config", "--format=json"))["services"]


@pytest.fixture(scope="module")
def image(pytestconfig, tmp_path_factory):
    return Image(tmp_path_factory.mktemp("image"), pytestconfig.getoption("tenure"))


@pytest.fixture
def network(processes):
    return Network(processes)


def serving(container):
    container.start().wait_for("the server", lambda: container.exec("tenure", "endpoint", "health"))
    return container


def test_the_build_gets_all_sources_and_a_recent_compiler(tmp_path):
    context = tmp_path / "context"
    copy_context(context)
    metadata = json.loads(run("cargo", "metadata", "--no-deps", "--format-version=1", f"--manifest-path={context}/Cargo.toml"))
    needed = [Path(target["src_path"]) for package in metadata["packages"] for target in package["targets"]]
    for source in context.glob("crates/*/src/**/*.rs"):
        text, crate = source.read_text(), context.joinpath(*source.relative_to(context).parts[:2])
        needed += [source.parent / path for path in re.findall(r'include_(?:str|bytes)!\("(.+?)"\)', text)]
        needed += [crate / path for path in re.findall(r'#\[folder = "(.+?)"\]', text)]
    assert context / "console/src" in [path.resolve() for path in needed]
    assert [path for path in needed if not path.exists()] == []

    required = tomllib.loads((context / "Cargo.toml").read_text())["workspace"]["package"]["rust-version"]
    used = re.match(r"rust:([\d.]+)-", dict(stages()[0])["FROM"])[1]
    assert list(map(int, used.split("."))) >= list(map(int, required.split(".")))


def test_the_image_has_licences_and_cas_and_a_user_who_is_not_root(image, network):
    container = Container(image, network, "shell")
    assert container.exec("id") == "uid=10001(tenure) gid=10001(tenure) groups=10001(tenure)\n"
    assert "Apache License" in container.exec("cat", "/usr/local/share/doc/tenure/LICENSE")
    assert "OpenLDAP Public License" in container.exec("cat", "/usr/local/share/doc/tenure/LICENSE-LMDB")
    assert "Tokio Contributors" in container.exec("cat", "/usr/local/share/doc/tenure/THIRD-PARTY-LICENSES")
    assert "BEGIN CERTIFICATE" in container.exec("cat", "/etc/ssl/certs/ca-certificates.crt")


@pytest.mark.parametrize("entrypoint", [None, ["etcd"]], ids=["default", "etcd"])
def test_a_server_is_reachable_stops_on_sigterm_and_keeps_its_data(image, network, entrypoint):
    container = serving(Container(image, network, "server", entrypoint))
    endpoints = f"--endpoints={network.addresses['server']}:2379"
    network.run_on_host("tenure", endpoints, "put", "greeting", "hello")
    assert (container.volume / ("member/identity" if entrypoint else "identity")).stat().st_uid == 10001
    assert container.stop() == 0
    serving(container)
    assert "hello" in network.run_on_host("tenure", endpoints, "get", "greeting")


def test_another_user_can_run_commands_but_cannot_read_the_data(image, network, monkeypatch):
    server = serving(Container(image, network, "server"))
    monkeypatch.setitem(image.settings, "USER", "1000680000:0")
    Container(image, network, "client").exec("tenure", f"--endpoints={network.addresses['server']}:2379", "put", "greeting", "hello")
    assert server.volume.stat().st_mode & 0o777 == 0o700


def test_etcdutl_reads_a_backup(image, network):
    container = serving(Container(image, network, "server", ["etcd"]))
    assert container.exec("etcd", "--version").startswith("etcd Version: 3.")
    container.exec("tenure", "put", "greeting", "hello")
    container.exec("tenure", "snapshot", "save", "backup")
    assert json.loads(container.exec("etcdutl", "snapshot", "status", "backup", "-w", "json"))["totalKey"] == 1
    # The working directory is the data directory, so the backup must not prevent the next start.
    container.stop()
    serving(container)


def test_the_retention_also_applies_with_other_flags(image, network):
    # A test cannot wait for an hour. This flag makes the server report the retention that it has read.
    flag, report = "--auto-compaction-mode=revision", 'ETCD_AUTO_COMPACTION_RETENTION "1h"'
    with pytest.raises(subprocess.CalledProcessError) as refusal:
        Container(image, network, "refusing").exec("tenure", "serve", flag)
    assert report in refusal.value.stderr
    # etcd accepts these settings, so the server only warns under that name.
    server = Container(image, network, "warning", ["etcd", flag]).start()
    server.wait_for("the warning", lambda: report in server.stderr.read_text().replace('\\"', '"') or None)


@pytest.mark.parametrize(
    "settings",
    [
        {"command": ["serve", "--auto-compaction-retention=1s"]},
        {"environment": {"TENURE_AUTO_COMPACTION_RETENTION": "1s"}},
        {"entrypoint": ["etcd"], "environment": {"ETCD_AUTO_COMPACTION_RETENTION": "1s"}},
    ],
    ids=["flag", "variable", "variable of etcd"],
)
def test_users_can_change_the_retention(image, network, settings):
    container = serving(Container(image, network, "server", **settings))
    for value in ("old", "new"):
        container.exec("tenure", "put", "greeting", value)
    container.process.wait_for("a compaction", lambda: "auto-compaction finished" in container.process.stderr.read_text())


def test_a_development_cluster_needs_an_empty_listen_address(image, network):
    serving(Container(image, network, "dev", command=["dev", "--members=3"], environment={"ETCD_LISTEN_CLIENT_URLS": ""}))


def test_the_services_are_confined_and_published_on_loopback_only(services, image):
    assert set(services) == {*MEMBERS, "console"}
    build = services["n1"]["build"]
    assert (Path(build["context"]), Path(build["context"], build["dockerfile"])) == (REPOSITORY, CONTAINERFILE)
    for name, service in services.items():
        assert (service["image"], service["pull_policy"]) == ("tenure", "never")
        assert service["read_only"] and service["cap_drop"] == ["ALL"] and "user" not in service
        assert [port["host_ip"] for port in service["ports"]] == ["127.0.0.1"]
        assert [(volume["source"], volume["target"]) for volume in service["volumes"]] == [(name, image.settings["VOLUME"])]
    for name in MEMBERS:
        assert services[name]["environment"]["TENURE_AUTO_COMPACTION_RETENTION"] == "1h"


class Project:
    """The running services of the Compose file."""

    def __init__(self, services, image, network):
        self.services, self.network = services, network
        self.containers = {
            name: Container(image, network, name, service["entrypoint"], service["command"], service["environment"])
            for name, service in services.items()
        }
        for container in self.containers.values():
            container.start()
        self.wait_until_healthy()

    def healthy(self, name):
        kind, *command = self.services[name]["healthcheck"]["test"]
        assert kind == "CMD"
        try:
            self.containers[name].exec(*command)
        except subprocess.CalledProcessError:
            return False
        return True

    def wait_until_healthy(self):
        for name, container in self.containers.items():
            container.process.wait_for(f"{name} to be healthy", lambda: self.healthy(name))

    def published(self, name):
        """The address to which an engine forwards the published port."""
        return f"{self.network.addresses[name]}:{self.services[name]['ports'][0]['target']}"

    def tenure(self, *words):
        """Runs a command on the host, where the names of the services do not resolve."""
        command = ["tenure", f"--endpoints={','.join(map(self.published, MEMBERS))}", *words]
        return wait_for(f"tenure {words[0]}", lambda: self.network.run_on_host(*command))

    def browse(self, path, token=""):
        route = f"127.0.0.1:{self.services['console']['ports'][0]['published']}:{self.published('console')}"
        headers = ["-H", "Origin: http://127.0.0.1:8500", "-H", f"Tenure-Token: {token}"]
        return self.network.run_on_host("curl", "-fsS", "--connect-to", route, *headers, f"http://127.0.0.1:8500{path}")


@pytest.fixture
def project(services, image, network):
    return Project(services, image, network)


def test_the_cluster_survives_a_killed_leader_and_the_health_checks_notice_a_lost_quorum(project):
    project.tenure("put", "before", "one")
    leader = wait_for("a leader", lambda: re.search(r" (n\d) .* leader ", project.tenure("status")))[1]
    follower, survivor = (name for name in MEMBERS if name != leader)

    project.containers[leader].process.kill()
    project.tenure("put", "after", "two")
    assert not project.healthy(leader)

    project.containers[follower].process.kill()
    for name in (survivor, "console"):
        wait_for(f"{name} to be unhealthy", lambda: not project.healthy(name))

    for name in (leader, follower):
        project.containers[name].start()
    project.wait_until_healthy()
    values = wait_for("the keys", lambda: project.containers[leader].exec("tenure", "get", "-p", ""))
    assert "one" in values and "two" in values
    assert [container.stop() for container in project.containers.values()] == [0] * 4


def test_the_console_shows_the_cluster_to_those_who_have_its_token(project):
    project.tenure("put", "greeting", "hello")
    assert "leader" in wait_for("the status", lambda: project.containers["console"].exec("tenure", "status"))
    assert "<title>Tenure" in project.browse("/ui/")
    with pytest.raises(subprocess.CalledProcessError) as refusal:
        project.browse("/api/v1/keys")
    assert re.search("40[13]", refusal.value.stderr)

    token = project.containers["console"].exec("cat", "tokens/admin").strip()
    assert "greeting" in wait_for("the keys", lambda: project.browse("/api/v1/keys", token))
    wait_for("all members", lambda: json.loads(project.browse("/api/v1/cluster", token))["voters_reached"] == 3)
