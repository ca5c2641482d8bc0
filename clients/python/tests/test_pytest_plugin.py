"""The fixtures for users, in runs of pytest outside this package."""

import os
import subprocess
import sys

import pytest
from conftest import BIN, PACKAGE, TIMEOUT, until

from tenure import pytest_plugin

TESTS = """
import asyncio, pytest, tenure

@pytest.mark.parametrize("n", range(4))
def test_each_test_starts_clean(tenure_client, tenure_aio_client, n):
    assert tenure_client.get_prefix("") == tenure_client.leases() == []
    # A cluster allows at most 100 prefixes.
    for i in range(60):
        tenure_client.allow_caches(f"{n}/{i}/")
    tenure_client.put("expiring", "a", ttl=600)
    with tenure.Client(timeout=60) as default:
        default.put("plain", "b")
    assert len(asyncio.run(tenure_aio_client.get_prefix(""))) == 2
"""


def run(folder, code, *flags, **env):
    (folder / "test_user.py").write_text(code)
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-Werror",
        "-p",
        "tenure.pytest_plugin",
        f"--basetemp={folder}/tmp",
        *flags,
    ]
    env = {
        **os.environ,
        "PYTHONPATH": str(PACKAGE / "src"),
        "TENURE_BIN": BIN,
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        **env,
    }
    return subprocess.run(command, env=env, cwd=folder, capture_output=True, text=True, timeout=TIMEOUT)


def servers(folder):
    processes = subprocess.run(["ps", "-Awwo", "args"], capture_output=True, text=True, check=True).stdout
    return [line for line in processes.splitlines() if f"--data-dir={folder}" in line]


def test_workers_of_xdist_have_servers_of_their_own(tmp_path):
    (tmp_path / "tenure").symlink_to(BIN)
    done = run(
        tmp_path, TESTS, "-pxdist.plugin", "-n2", TENURE_BIN="", PATH=str(tmp_path), TENURE_LISTEN_CLIENT_URLS="ignored"
    )
    assert "4 passed" in done.stdout, done.stdout
    assert len({log.resolve() for log in tmp_path.glob("tmp/*/tenure0/log")}) == 2 and not servers(tmp_path)


def test_the_server_ends_if_pytest_is_killed(tmp_path):
    code = "import os\ndef test_kill(tenure_client):\n    os.kill(os.getpid(), 9)"
    assert run(tmp_path, code).returncode == -9 and (tmp_path / "tmp/tenure0/log").exists()
    until(lambda: not servers(tmp_path))


def test_a_missing_or_failing_program_is_explained(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    for name, words in ("", "`tenure` is not on the PATH"), ("/missing", "TENURE_BIN is '/missing'"):
        monkeypatch.setenv("TENURE_BIN", name)
        with pytest.raises(pytest.fail.Exception, match=words):
            pytest_plugin._program()
    (failing := tmp_path / "failing").write_text("#!/bin/sh\necho no disk")
    failing.chmod(0o755)
    with (
        pytest.raises(pytest.fail.Exception, match="did not start:\nno disk"),
        pytest_plugin._run(str(failing), tmp_path),
    ):
        pass


def test_no_client_from_the_environment_reaches_the_real_cluster(client, server, tmp_path):
    code = """
import os, subprocess, sys, pytest, tenure
real = os.environ["TENURE_ENDPOINTS"]
unused, connected, secure = (tenure.Client(timeout=60, tls=tls) for tls in (None, None, tenure.Tls()))
passed = tenure.Client(real.split(","), timeout=60)
cache = connected.cache("k", max_age=0)

@pytest.fixture(scope="session", autouse=True)
def around_the_server():
    def write():
        with pytest.raises(tenure.Unavailable, match="must-request-tenure_server"):
            tenure.Client(timeout=0.1).put("k", "fixture")
    write()
    yield
    write()

def test_writes(tenure_client, monkeypatch):
    subprocess.run([sys.executable, "-c", "import tenure; tenure.Client(timeout=60).put('k', 'child')"], check=True)
    passed_later = tenure.Client(f"http://{real}", timeout=60)
    monkeypatch.setenv("TENURE_ENDPOINTS", real)
    for client in unused, connected, secure, passed, passed_later, tenure.Client(timeout=60):
        client.put("k", "test")
    assert tenure_client.get("k").version == cache.get("k").version == 7
    assert tenure.Client(real.replace("127.0.0.1", "localhost"), timeout=60).get("k").value == b"real"
    monkeypatch.setenv("TENURE_ENDPOINTS", "127.0.0.1:1")
    assert tenure.Client()._cores.endpoints[0].text == "127.0.0.1:1"
"""
    client.put("k", "real")
    done = run(tmp_path, code, TENURE_ENDPOINTS=server.addresses[0])
    assert done.returncode == 0 and client.get("k").version == 1, done.stdout


def test_isolation_covers_imports_and_tests_without_fixtures(client, server, tmp_path):
    code = """
import tenure

def test_without_fixture():
    tenure.Client(timeout=60).put("k", "test")

def test_same_server(tenure_server):
    assert tenure.Client(tenure_server.endpoint, timeout=60).get("k").version == 2
"""
    (tmp_path / "pytest.ini").write_text("[pytest]\ntenure_isolate = true")
    (tmp_path / "conftest.py").write_text("import tenure; tenure.Client(timeout=60).put('k', 'import')")
    done = run(tmp_path, code, TENURE_ENDPOINTS=server.addresses[0], TMPDIR=str(tmp_path))
    assert done.returncode == 0 and not client.get("k") and not servers(tmp_path), done.stdout
    assert "ERROR: TENURE_BIN is '/missing'" in run(tmp_path, code, TENURE_BIN="/missing").stderr


def test_isolation_holds_if_the_project_sets_the_variable(client, server, tmp_path):
    sets_variable = f"import os; os.environ['TENURE_ENDPOINTS'] = '{server.addresses[0]}'"
    code = f"""
import subprocess, sys, tenure

def write():
    subprocess.run([sys.executable, "-c", "import tenure; tenure.Client(timeout=60).put('k', 'child')"], check=True)

tenure.Client(timeout=60).put("k", "import")
{sets_variable}

def test_without_fixture():
    write()
    {sets_variable}

def test_same_server(tenure_server):
    write()
    assert tenure.Client(tenure_server.endpoint, timeout=60).get("k").version == 3
"""
    (tmp_path / "pytest.ini").write_text("[pytest]\ntenure_isolate = true")
    (tmp_path / "conftest.py").write_text(sets_variable)
    done = run(tmp_path, code)
    assert not client.get("k") and done.returncode == 0, done.stdout
