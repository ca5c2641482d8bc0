"""Installations outside the checkout, and the examples of docs/libraries/python.md."""

import re
import shutil
import subprocess
import sys

import pytest
from conftest import PACKAGE, ROOT, python


def run(*command, cwd):
    subprocess.run(command, cwd=cwd, check=True)


@pytest.mark.parametrize("source", ["git", "wheel"])
def test_it_installs_without_protoc(client, server, tmp_path, source):
    # A repository of its own has the files of the working tree, also those that are not committed.
    repository, site = tmp_path / "repository", tmp_path / "site"
    copy = shutil.copytree(PACKAGE, repository / "clients/python", ignore=shutil.ignore_patterns(".*", "__pycache__"))
    if source == "git":
        git = ("git", "-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false")
        for command in ("init", "-q"), ("add", "."), ("commit", "-qm", "test"):
            run(*git, *command, cwd=repository)
        target = f"git+{repository.as_uri()}#subdirectory=clients/python"
    else:
        run(sys.executable, "-m", "hatchling", "build", "--target", "wheel", cwd=copy)
        (target,) = (copy / "dist").glob("*.whl")
    offline = ("--no-index", "--no-deps", "--no-build-isolation", "--no-cache-dir")
    run(sys.executable, "-m", "pip", "install", "--quiet", *offline, "--target", site, target, cwd=tmp_path)
    assert (site / "tenure/py.typed").exists() and (site / "tenure/_wire/etcd.pyi").exists()
    (entry_points,) = site.glob("tenure-*/entry_points.txt")
    assert entry_points.read_text().split() == ["[pytest11]", "tenure.pytest_plugin", "=", "tenure.pytest_plugin"]
    code = """
import sys
sys.modules["grpc"] = sys.modules["grpc_tools"] = None
import tenure
with tenure.Client(sys.argv[1], timeout=60).lock("a", ttl=60):
    print(tenure.__file__)
"""
    assert python(code, *server.addresses, path=site).startswith(str(site))


def programs():
    """Joins the examples of the page. Each one that imports `tenure` starts a new program."""
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "docs/libraries/python.md").read_text(), re.DOTALL)
    first, *others = re.split(r"(?m)^(?=import tenure$)", "\n".join(examples))
    assert others and not first
    return [pytest.param(program, id=f"part{number}") for number, program in enumerate(others, 1)]


@pytest.mark.parametrize("program", programs())
def test_the_examples_of_the_page_run(client, server, program):
    code = program.replace("127.0.0.1:2379", server.addresses[0])
    expected = re.findall(r"print\(.*\)  # (.*)", code)
    assert expected and python(code, TENURE_ENDPOINTS=server.addresses[0]).splitlines() == expected
