"""Runs commands, and keeps track of the background processes of a test."""

import contextlib
import os
import pwd
import signal
import subprocess
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from waiting import DEADLINE_SECONDS, wait_for

type Word = str | Path


def run(*command: Word, stdin: str = "") -> str:
    """Returns the output of a command. If it fails, the exception contains all that it printed."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=DEADLINE_SECONDS)
    if result.returncode != 0:
        error = subprocess.CalledProcessError(result.returncode, command, result.stdout, result.stderr)
        error.add_note(result.stdout + result.stderr)
        raise error
    return result.stdout


def unprivileged_owner(home: Path) -> pwd.struct_passwd | None:
    """If we are root, gives a directory and its files to the user `nobody`, and returns that user."""
    if os.geteuid() != 0:
        return None
    user = pwd.getpwnam("nobody")
    home.parent.chmod(0o711)
    for path in (home, *home.iterdir()):
        os.chown(path, user.pw_uid, user.pw_gid)
    return user


@dataclass
class Process:
    """A background process, which leads its own process group."""

    child: subprocess.Popen[bytes]
    stdout: Path
    stderr: Path

    def lines(self) -> list[str]:
        return self.stdout.read_text().splitlines()

    def running(self) -> bool:
        return self.child.poll() is None

    def wait_for[T](self, what: str, attempt: Callable[[], T | None]) -> T:
        """Waits for a condition, but fails at once if the process exits."""

        def while_running() -> T | None:
            assert self.running(), f"exit code {self.child.returncode} while waiting for {what}"
            return attempt()

        return wait_for(what, while_running)

    def wait(self) -> int:
        return self.child.wait(DEADLINE_SECONDS)

    def stop(self) -> None:
        self.child.terminate()
        self.wait()

    def kill(self) -> None:
        """Kills the process and its group."""
        if self.running():
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.child.pid, signal.SIGKILL)
            self.wait()


class Processes:
    """The background processes of one test. Their output goes to files in `directory`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._started: list[Process] = []

    def start(self, name: str, *command: Word, env: Mapping[str, str] = {}, user: pwd.struct_passwd | None = None) -> Process:
        stdout, stderr = (self.directory / f"{len(self._started)}-{name}.{end}" for end in ("out", "err"))
        with stdout.open("w") as out, stderr.open("w") as err:
            child = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                cwd=self.directory,
                env={**os.environ, **env},
                start_new_session=True,
                user=user.pw_uid if user else None,
                group=user.pw_gid if user else None,
                extra_groups=[] if user else None,
            )
        self._started.append(Process(child, stdout, stderr))
        return self._started[-1]

    def close(self) -> None:
        """Kills all processes and prints their last warnings and lines, which pytest shows if the test failed."""
        for process in self._started:
            process.kill()
            for log in (process.stdout, process.stderr):
                lines = log.read_text(errors="replace").splitlines()
                earlier_warnings = [line for line in lines[:-15] if "warn" in line.lower()]
                for line in earlier_warnings[-15:] + lines[-15:]:
                    print(f"{log.name}: {line[:400]}")
