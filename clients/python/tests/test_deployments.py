"""A client at module level under the real gunicorn, uWSGI, Celery and Locust, and next to freezegun and `subprocess`."""

import http.client
import math
import os
import shutil
import signal
import socket
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import PACKAGE, TIMEOUT, python, until
from ports import free_port
from processes import Processes

DEPLOYED = PACKAGE / "tests/deployed"
# The program `uwsgi`, or `pyuwsgi` from uwsgi.txt. It must have the same version of Python as these tests.
UWSGI = os.environ.get("TENURE_UWSGI")
UWSGI_COMMAND = [UWSGI, "--die-on-term", "--need-app"]
FORK_ERROR = "new uWSGI processes can hang"


@pytest.fixture
def start(client, server, tmp_path):
    """Starts a server with the shop, while the test holds the lock `busy`."""
    client.put("/config/shop", '{"greeting": "hello"}')
    path = os.pathsep.join(map(str, [PACKAGE / "src", DEPLOYED, sysconfig.get_path("purelib")]))
    env = {"PYTHONPATH": path, "TENURE_ENDPOINTS": server.addresses[0], "HOME": str(tmp_path)}
    processes = Processes(tmp_path)
    yield lambda *command, **more: processes.start("shop", *command, env=env | more)
    processes.close()


def check_orders(client, *, forks):
    """No two orders have overlapped, and the workers have left the parent's lock alone."""
    count, workers = client.get("count"), client.get_prefix("workers/")
    assert int(count.value) == count.version >= 12 and client.leader("parent")
    assert (b"workers/" + client.get("parent-pid").value not in [worker.key for worker in workers]) == forks


def stop(client, process):
    """A normal exit frees the parent's lock at once. By default, its TTL is longer than the wait."""
    process.stop()
    assert "Traceback" not in process.stderr.read_text()
    until(lambda: not client.leader("parent") and not client.leader("orders"))


def check_web_server(client, process, port):
    def get(path):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
        try:
            connection.request("GET", path)
            assert connection.getresponse().status == 200
        finally:
            connection.close()

    process.wait_for("its port", lambda: socket.create_connection(("127.0.0.1", port)).close() or True)
    with ThreadPoolExecutor(5) as pool:
        # A request that waits for a lock does not hold up the others.
        with client.lock("busy", ttl=TIMEOUT):
            waiting = pool.submit(get, "/wait")
            until(lambda: len(client.get_prefix("busy/")) == 2)
            list(pool.map(get, ["/order"] * 12))
        waiting.result()
    client.put("/config/shop", '{"greeting": "hi"}')
    until(lambda: get("/order") or b"hi" in [worker.value for worker in client.get_prefix("workers/")])
    check_orders(client, forks=True)


@pytest.mark.parametrize("flags", ["--workers=3", "--worker-class=gthread --threads=4", "--worker-class=gevent"])
def test_gunicorn(client, start, flags):
    bind = f"--bind=127.0.0.1:{(port := free_port())}"
    process = start(sys.executable, "-m", "gunicorn", "--preload", bind, *flags.split(), "shop")
    check_web_server(client, process, port)
    stop(client, process)


@pytest.mark.skipif(not UWSGI, reason="TENURE_UWSGI is not set")
@pytest.mark.parametrize("flags", ["--processes=3", "--threads=4"])
def test_uwsgi(client, start, flags):
    bind = f"--http-socket=127.0.0.1:{(port := free_port())}"
    process = start(*UWSGI_COMMAND, "--master", "--module=shop", bind, flags, PARENT_TTL="6")
    check_web_server(client, process, port)
    assert FORK_ERROR not in process.stderr.read_text()
    # The master's own thread keeps renewing. But uWSGI runs no exit handlers there, so its lock must expire.
    remaining = [math.inf]

    def is_renewed():
        remaining.append(client.leases(resource="parent")[0].remaining)
        return remaining[-1] > remaining[-2] + 0.5

    until(is_renewed)
    stop(client, process)


@pytest.mark.skipif(not UWSGI, reason="TENURE_UWSGI is not set")
@pytest.mark.parametrize(
    "flags",
    [
        "--module=busy",
        "--master --module=busy --set=lazy-apps=false",
        "--master --mount=/busy=busy:application --threads=2",
        "--master --shared-import=busy --module=busy",
        "--master --module=busy --py-call-uwsgi-fork-hooks",
    ],
)
def test_uwsgi_forks_workers_while_the_client_is_busy(client, start, flags):
    process = start(*UWSGI_COMMAND, f"--http-socket=127.0.0.1:{free_port()}", "--processes=12", *flags.split())
    process.wait_for("all workers", lambda: len(client.get_prefix("workers/")) == 12)
    if "--master" in flags:
        os.kill(int(client.get_prefix("workers/")[0].key.removeprefix(b"workers/")), signal.SIGKILL)
        process.wait_for("a new worker", lambda: len(client.get_prefix("workers/")) == 13)
    client.put("enough", "")
    assert FORK_ERROR not in process.stderr.read_text()


@pytest.mark.skipif(not UWSGI, reason="TENURE_UWSGI is not set")
@pytest.mark.parametrize(
    ("flags", "is_refused"),
    [
        ("--mules=1", True),
        ("--spooler={directory}", True),
        ("--master --mount=/other=builtins:print", True),
        ("--master --mount=/other=builtins:print --single-interpreter", False),
        ("--master --set=py-call-uwsgi-fork-hooks=false", True),
        ("--master --import=patched", True),
        ("--mules=1 --lazy-apps", False),
        ("--threads=2", False),
    ],
)
def test_uwsgi_is_refused_only_if_its_forks_can_hang(start, tmp_path, flags, is_refused):
    flags = flags.format(directory=tmp_path / "spool").split()
    process = start(*UWSGI_COMMAND, "--module=shop", f"--http-socket=127.0.0.1:{free_port()}", *flags)
    log = process.stderr.read_text
    if is_refused:
        until(lambda: FORK_ERROR in log())
    else:
        process.wait_for("a worker", lambda: "WSGI app 0" in log() and "spawned uWSGI worker 1" in log())
        assert FORK_ERROR not in log()


# The pool with gevent has only the hard limit, which raises an exception in the task.
@pytest.mark.parametrize(
    ("pool", "limit", "error"),
    [("prefork", "soft_time_limit", b"SoftTimeLimitExceeded"), ("gevent", "time_limit", b"Timeout")],
)
def test_celery(client, start, pool, limit, error):
    flags = [f"--pool={pool}", "--concurrency=2", "--without-gossip", "--without-mingle", "--without-heartbeat"]
    with client.lock("busy", ttl=TIMEOUT):
        process = start(sys.executable, "-m", "celery", "--app=tasks", "worker", *flags, LIMIT=limit)
        process.wait_for("the time limits", lambda: len(client.get_prefix("overruns/")) == 2)
        assert [overrun.value for overrun in client.get_prefix("overruns/")] == [error, error]
        until(lambda: len(client.get_prefix("busy/")) == 1 and not client.leader("free"))
    until(lambda: client.get("count").version == 12)
    check_orders(client, forks=pool == "prefork")
    stop(client, process)


def test_locust(client, start):
    port = free_port()
    flags = ["--master-bind-host=127.0.0.1", f"--master-bind-port={port}", f"--master-port={port}", "--processes=2"]
    load = ["--headless", "--only-summary", "--users=6", "--spawn-rate=100"]
    process = start(sys.executable, "-m", "locust", "-f", DEPLOYED / "locustfile.py", *flags, *load)
    process.wait_for("orders", lambda: len(client.get_prefix("workers/")) == 2 and client.get("count").version >= 30)
    check_orders(client, forks=True)
    stop(client, process)


def test_the_client_never_takes_the_lock_of_logging(server):
    code = """
import logging, sys, tenure
client = tenure.Client(sys.argv[1], timeout=60)
client.put("a", "1")
# This empties the caches of all loggers, as Locust does before it forks.
logging.getLogger().setLevel(logging.INFO)
with logging._lock, client.lock("orders", ttl=60) as lock:
    lock.put("a", "2")
"""
    python(code, *server.addresses)


def test_frozen_time_stops_neither_renewals_nor_timeouts(client, server):
    code = """
import sys, freezegun, tenure
client = tenure.Client(sys.argv[1], timeout=60)
with client.session(ttl=2) as session, client.lock("orders", ttl=60), freezegun.freeze_time("2024-01-01") as time:
    time.tick(3600)
    try:
        client.lock("orders", timeout=2.2)
    except tenure.LockTimeout:
        print(session.loss)
"""
    assert python(code, *server.addresses) == "None\n"


def test_child_processes_run_silently_and_leave_the_lock_alone(client, server):
    code = """
import os, subprocess, sys, tenure
with tenure.Client(sys.argv[1], timeout=60).lock("build", ttl=60) as lock:
    for n in range(100):
        subprocess.run([sys.argv[2]], preexec_fn=os.setsid if n % 2 else None, check=True)
        lock.put("built", str(n))
"""
    python(code, *server.addresses, shutil.which("true"))
    assert client.get("built").value == b"99"
