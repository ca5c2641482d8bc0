"""A Debian system that runs systemd, in a container of systemd-nspawn. It has only a loopback network, and its changes stay in memory."""

import fcntl
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from processes import Process, Processes, Word, run
from waiting import DEADLINE_SECONDS


@contextmanager
def boot(processes: Processes, root: Path) -> Iterator[Container]:
    """Runs the system in `root`, without changing this directory."""
    assert os.geteuid() == 0, "only root can start a container"
    assert shutil.which("systemd-nspawn"), "systemd-nspawn is missing: apt-get install systemd-container"
    options = ["--volatile=overlay", "--private-network", "--register=no", "--link-journal=no", "--resolv-conf=off", "--timezone=off"]
    if not Path("/run/systemd/system").exists():
        # This machine does not run systemd, which would create a cgroup for the container.
        options.append("--keep-unit")

    # Concurrent runs would use the same cgroup, and stop each other's services.
    with open("/run/lock/tenure-container", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        nspawn = processes.start("nspawn", "systemd-nspawn", "--boot", f"--directory={root}", *options)
        try:
            container = Container(nspawn.wait_for("systemd to start", lambda: _find_init(nspawn)))
            nspawn.wait_for("the system to boot", lambda: container.unit("multi-user.target", "ActiveState") == "active")
            yield container
            # pytest shows this if the test failed.
            print(container.run("journalctl --no-pager --lines=60"))
        finally:
            nspawn.stop()


def _find_init(nspawn: Process) -> int | None:
    """Returns the PID of systemd. Before the process has this name, it may still see the files of this machine."""
    pid = nspawn.child.pid
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return next((int(child) for child in children if Path(f"/proc/{child}/comm").read_text() == "systemd\n"), None)


class Container:
    """A running system. `init` is the PID of its systemd."""

    def __init__(self, init: int) -> None:
        self._init = str(init)

    def _shell(self, script: str) -> tuple[str, ...]:
        environment = ("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root", "LANG=C.UTF-8")
        timeouts = (f"TENURE_COMMAND_TIMEOUT={DEADLINE_SECONDS}s", f"TENURE_DIAL_TIMEOUT={DEADLINE_SECONDS}s")
        enter = ("nsenter", "--target", self._init, "--all", "--root", "--wd")
        return (*enter, "/usr/bin/env", "--ignore-environment", *environment, *timeouts, "bash", "-e", "-o", "pipefail", "-c", script)

    def run(self, script: str, stdin: str = "") -> str:
        """Runs a script as root, and returns its output. It must succeed."""
        return run(*self._shell(script), stdin=stdin).strip()

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a script that may fail."""
        return subprocess.run(self._shell(script), input="", capture_output=True, text=True, timeout=DEADLINE_SECONDS)

    def connect(self, *command: Word) -> str:
        """Runs a program of this machine in the container's network."""
        return run(*self.network, *command).strip()

    @property
    def network(self) -> tuple[str, ...]:
        """The start of a command that runs in the container's network."""
        return ("nsenter", "--target", self._init, "--net")

    def copy(self, file: Path, path: str) -> None:
        """Copies a file of this machine into the container."""
        shutil.copyfile(file, f"/proc/{self._init}/root{path}")

    def unit(self, name: str, setting: str) -> str:
        return self.run(f"systemctl show --value --property={setting} {name}")
