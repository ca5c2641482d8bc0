"""The agent as a witness: it ends the leases of a process that has exited. Their TTLs are too long to matter."""

import os
import select
import signal
import socket
import subprocess
import time

import pytest

from conftest import THROUGH_AGENT
from history import violations
from recipes import HOUR_MS
from waiting import wait_for

OPTION = "--release-on-exit", "true"


class Agent:
    def __init__(self, processes, servers):
        self._processes, self._servers = processes, servers
        self.socket = processes.directory / "witness.sock"
        self.wrapper = ["env", f"TENURE_AGENT_SOCKET={self.socket}"]
        self.start()

    def start(self):
        flags = f"--state-dir={self._processes.directory}/agent", "--listen=0", "--dns=off", f"--socket={self.socket}"
        self.process = self._processes.start(
            "agent", "tenure", "agent", f"--endpoints={self._servers.endpoints}", "--node=here", *flags
        )
        self.process.wait_for("the agent to listen", lambda: "is listening" in self.process.stderr.read_text())
        if "Linux 6.5" in self.process.stderr.read_text():
            pytest.skip("the kernel is too old for a witness")

    def watched_count(self):
        """It has a pidfd for each lease."""
        folder = f"/proc/{self.process.child.pid}/fd"
        return sum("pidfd" in os.path.realpath(f"{folder}/{name}") for name in os.listdir(folder))

    def wait_until_watching(self, count):
        wait_for(f"the agent to watch {count} leases", lambda: self.watched_count() == count)


@pytest.fixture
def agent(own_processes, servers):
    return Agent(own_processes, servers)


def hold(servers, driver, name):
    session = driver.open(HOUR_MS)
    driver.call("lock", name=f"{name}-{driver}")
    servers.wait_for_queue(f"{name}-{driver}", [session])
    [lease] = servers.queue(f"{name}-{driver}")
    return lease


def wait_for_exits(servers, leases):
    wait_for("the leases to end", lambda: not servers.live(leases))
    ended = servers.post("/tenure/v1/leases/list", ids=leases, ended=True)["leases"]
    assert [lease["end"].get("exited_on") for lease in ended] == ["here"] * len(leases)


@pytest.mark.through_agent
def test_only_declared_locks_pass_on_after_a_crash(servers, start, agent, language, name):
    declared, careful = start(language, *OPTION, wrapper=agent.wrapper), start(language, wrapper=agent.wrapper)
    kept, ended = [hold(servers, careful, name)], [hold(servers, declared, name)]
    if language not in THROUGH_AGENT:
        kept += declared.call("grant", count=1, ttl_ms=HOUR_MS)["ids"]
    careful.call("register", service=name, id="one")
    ended += servers.queue(f"/services/{name}")
    agent.wait_until_watching(2)

    declared.crash()
    careful.crash()
    wait_for_exits(servers, ended)
    agent.wait_until_watching(0)
    assert len(servers.live(kept)) == (1 if language in THROUGH_AGENT else 2)


def test_a_strict_cache_ends_with_its_process(servers, start, agent, language, name):
    def ends_by_exit():
        """On a busy machine, its short TTL can run out first."""
        reader = start(language, wrapper=agent.wrapper)
        reader.call("cache", prefix=f"{name}/", strict=True)
        reader.crash()
        wait_for("its lease to end", lambda: not servers.post("/tenure/v1/leases/list", caches=True).get("leases"))
        [last] = servers.post("/tenure/v1/leases/list", ended=True, limit=1)["leases"]
        return "cache_prefix" in last and last["end"].get("exited_on") == "here"

    servers.tenure("cache", "allow", f"{name}/")
    wait_for("the agent to end a cache", ends_by_exit)


@pytest.mark.through_agent
def test_a_restarted_agent_learns_the_leases_again_and_ignores_a_pause(servers, start, agent, languages, name):
    holders = [start(language, *OPTION, wrapper=agent.wrapper) for language in languages]
    leases = [hold(servers, holder, name) for holder in holders]
    agent.wait_until_watching(len(holders))
    agent.process.kill()
    agent.start()
    agent.wait_until_watching(len(holders))
    for holder, lease in zip(holders, leases, strict=True):
        with holder.paused():
            servers.outlast(200)
            assert servers.live([lease])
        holder.crash()
    wait_for_exits(servers, leases)


@pytest.mark.through_agent
def test_the_slots_of_a_crashed_worker_pass_on(servers, start, agent, languages, name):
    workers = [start(each, *OPTION, wrapper=agent.wrapper) for each in languages]
    leases = []
    for worker in workers:
        worker.call("pool_work", pool=f"{name}-{worker}", slots=1, ttl_ms=HOUR_MS)
        worker.expect("slot_started")
        leases += servers.queue(f"/pools/{name}-{worker}/slots/0")
    agent.wait_until_watching(len(workers))
    for worker in workers:
        worker.crash()
    wait_for_exits(servers, leases)


@pytest.mark.through_agent
def test_a_lock_that_close_leaves_to_expire_stays_although_the_agent_hangs(servers, start, agent, languages, name):
    leaders = [start(each, *OPTION, "--close-timeout-ms", "200", wrapper=agent.wrapper) for each in languages]
    leases = []
    for leader in leaders:
        leader.call("lead", name=f"{name}-{leader}", ttl_ms=HOUR_MS, linger_ms=HOUR_MS)
        leader.expect("leading")
        leases += servers.queue(f"{name}-{leader}")
    agent.wait_until_watching(len(leaders))
    agent.process.child.send_signal(signal.SIGSTOP)
    for leader in leaders:
        leader.call("shutdown")
        leader.crash()
    agent.process.child.send_signal(signal.SIGCONT)
    agent.wait_until_watching(0)
    assert len(servers.live(leases)) == len(leaders)


@pytest.mark.through_agent
def test_a_holder_in_another_pid_namespace_shares_only_the_socket(servers, start, agent, languages, name):
    namespace = ["unshare", "--pid", "--mount-proc", "--kill-child"]
    if subprocess.run([*namespace, "true"], check=False).returncode:
        pytest.skip("the user cannot create a PID namespace")
    holders = [start(language, *OPTION, wrapper=[*namespace, *agent.wrapper]) for language in languages]
    leases = [hold(servers, holder, name) for holder in holders]
    agent.wait_until_watching(len(holders))
    for holder in holders:
        holder.crash()
    wait_for_exits(servers, leases)


def test_no_token_goes_to_another_user_in_a_public_directory(servers, start, languages, name, tmp_path_factory):
    if os.geteuid():
        pytest.skip("only root can listen as another user")
    path = tmp_path_factory.mktemp("public") / "witness.sock"
    path.parent.chmod(0o1777)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        # The kernel notes the user who calls `listen`.
        subprocess.run(
            ["python3", "-c", f"import os, socket; os.setuid(1); socket.socket(fileno={listener.fileno()}).listen()"],
            pass_fds=[listener.fileno()],
            check=True,
        )
        for language in languages:
            holder = start(language, *OPTION, wrapper=["env", f"TENURE_AGENT_SOCKET={path}"])
            hold(servers, holder, name)
            holder.crash()
            received = []
            while select.select([listener], [], [], 0)[0]:
                with listener.accept()[0] as connection:
                    received.append(connection.recv(1024))
            assert set(received) == {b""}, language


@pytest.mark.through_agent
def test_no_holders_overlap_while_they_and_their_witness_fail(
    pytestconfig, servers, start, agent, languages, name, rng
):
    def start_worker(language):
        worker = start(language, *OPTION, wrapper=agent.wrapper)
        worker.call("work", name=name, key=f"{name}-counter", ttl_ms=2000, holder=worker.name)
        return worker

    def events_of(worker):
        return worker.events("held", "increment", "released")

    def crash(worker):
        at_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
        worker.crash()
        last = worker.events("held")[-1]
        end = {"event": "released", "token": last["token"], "at_ns": max(at_ns, last["at_ns"])}
        history[worker.name] = [*events_of(worker), end]

    history, workers = {}, {language: start_worker(language) for language in languages}
    plan = ["crash", "crash", "pause", "restart agent", "pause agent"] * (40 if pytestconfig.getoption("long") else 1)
    rng.shuffle(plan)
    for fault in plan:
        language = rng.choice(languages)
        workers[language].expect_next("held")
        if fault == "pause":
            with workers[language].paused():
                servers.outlast(rng.randrange(100, 3000))
            continue
        if fault == "pause agent":
            agent.process.child.send_signal(signal.SIGSTOP)
        crash(workers[language])
        if fault == "restart agent":
            agent.process.kill()
            agent.start()
        workers[language] = start_worker(language)
        agent.process.child.send_signal(signal.SIGCONT)

    wait_for("a write", lambda: servers.get(f"{name}-counter")[0])
    for worker in workers.values():
        worker.expect_next("held")
        crash(worker)
    servers.wait_for_queue(name, [])
    value, write_count = servers.get(f"{name}-counter")
    # A worker can crash between a write and its report.
    assert [found for found in violations(history, int(value), write_count) if "unreported" not in found] == []
