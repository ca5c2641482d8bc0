"""Starts the Java programs in compat/, which scripts/programs.sh builds. Also has the settings that Spring and Micronaut both bind."""

from collections.abc import Mapping
from pathlib import Path

import requests

from ports import free_port
from processes import Processes, run
from registry import Agent, Tenure
from waiting import DEADLINE_SECONDS

STORE_YAML = """\
store:
  database:
    user: shop
    password: ""
  hosts: [a.test, b.test]
  colors: ["red, dark", blue]
  servers:
    - {name: a, port: 1, tags: [new, fast]}
    - {name: b, port: 2, tags: [old]}
"""

# What an application answers at /store after it has read STORE_YAML.
STORE = {
    "database": {"user": "shop", "password": ""},
    "hosts": ["a.test", "b.test"],
    "colors": ["red, dark", "blue"],
    "servers": [{"name": "a", "port": 1, "tags": ["new", "fast"]}, {"name": "b", "port": 2, "tags": ["old"]}],
}


def java(project: str) -> list[str]:
    """Returns the start of a command that runs a class of compat/PROJECT."""
    build = Path(__file__).parents[1] / project / "target"
    return ["nice", "java", "-XX:TieredStopAtLevel=1", f"--class-path={build / 'classes'}:{(build / 'classpath').read_text()}"]


class Application:
    """A web application. `settings` become system properties, and the one named `port_setting` gets a free port."""

    def __init__(self, processes: Processes, project: str, name: str, port_setting: str, settings: Mapping[str, object]) -> None:
        self.port = free_port()
        properties = (f"-D{setting}={value}" for setting, value in {**settings, port_setting: self.port}.items())
        self.process = processes.start(name, *java(project), *properties, "tenure.Application")

    def get(self, path: str) -> requests.Response:
        """Waits for a successful response."""
        return self.process.wait_for(path, lambda: requests.get(f"http://127.0.0.1:{self.port}{path}", timeout=DEADLINE_SECONDS))

    def wait_for(self, path: str, text: str) -> None:
        self.process.wait_for(f"{text!r} at {path}", lambda: self.get(path).text == text)


def put_keys(agent: Agent, values: Mapping[str, str]) -> None:
    for key, value in values.items():
        response = requests.put(f"{agent.url}/v1/kv/{key}", data=value, timeout=DEADLINE_SECONDS)
        assert response.text.strip() == "true", f"{key}: {response.status_code} {response.text}"


def import_store(tenure: Tenure, name: str) -> None:
    """Publishes STORE_YAML as a configuration set. The password has no value at all, which must also arrive as an empty text."""
    document = STORE_YAML.replace('password: ""', "password:")
    run("tenure", "config", "import", f"--endpoints={tenure.cluster.endpoints}", "--format=yaml", name, stdin=document)
