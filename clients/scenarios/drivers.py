"""Starts and controls a driver: a small program that turns the commands of a test into calls of one client library.
README.md has the protocol.
"""

import json
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

type Event = dict[str, Any]

# Only a failing test waits this long.
DEADLINE_SECONDS = 60


class Driver:
    """A running driver. Its stderr is that of the test."""

    def __init__(self, name: str, command: Sequence[str]) -> None:
        self.name = name
        self._child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._events: list[Event] = []
        self._changed = threading.Condition()
        self._calling = threading.Lock()
        self._has_ended = self.has_crashed = False
        self._reply_count = 0
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def __repr__(self) -> str:
        return self.name

    def call(self, op: str, **fields: object) -> Event:
        """Runs a command that must succeed. Several threads may call this."""
        with self._calling:
            self.send(op, **fields)
            return self.ok()

    def fails(self, op: str, **fields: object) -> str:
        """Runs a command that must fail, and returns the kind of the error."""
        self.send(op, **fields)
        return self.error()

    def open(self, ttl_ms: int = 120_000, **fields: object) -> Any:
        """Opens the session, and returns its ID. By default, it outlasts any stall of the machine.

        In a library without sessions, each lock has a new lease. The result is then the name of their holder.
        """
        return self.call("session", ttl_ms=ttl_ms, holder=self.name, **fields).get("id", self.name)

    def send(self, op: str, **fields: object) -> None:
        assert self._child.stdin
        print(json.dumps({"op": op, **fields}), file=self._child.stdin, flush=True)

    def ok(self) -> Event:
        reply = self.reply()
        assert reply["event"] == "ok", f"{self}: {reply}"
        return reply

    def error(self) -> str:
        reply = self.reply()
        assert reply["event"] == "error" and reply["message"], f"{self}: {reply}"
        print(f"{self}: {reply}")
        return str(reply["kind"])

    def reply(self) -> Event:
        """Waits for the next reply."""
        self._reply_count += 1
        return self._wait("a reply", lambda: self.events("ok", "error")[self._reply_count - 1 :])

    def is_waiting(self) -> bool:
        """Whether the last command has no reply yet."""
        return len(self.events("ok", "error")) == self._reply_count

    def events(self, *kinds: str) -> list[Event]:
        return [event for event in self._events.copy() if event["event"] in kinds]

    def expect(self, kind: str, **fields: object) -> Event:
        """Waits for an event with these fields, which may have come already."""
        return self._wait(f"{kind} {fields}", lambda: [e for e in self.events(kind) if fields.items() <= e.items()])

    def expect_next(self, kind: str) -> Event:
        count = len(self.events(kind))
        return self._wait(f"another {kind}", lambda: self.events(kind)[count:])

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._child.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._child.send_signal(signal.SIGCONT)

    def crash(self) -> None:
        self.has_crashed = True
        self._child.kill()
        self._child.wait()
        self._reader.join()

    def finish(self) -> None:
        """Ends the input. The exit code also tells whether Go's race detector has found something."""
        assert self._child.stdin
        self._child.stdin.close()
        if self.has_crashed:
            return
        assert self._child.wait(DEADLINE_SECONDS) == 0, f"{self} exited with {self._child.returncode}"

    def kill(self) -> None:
        self._child.kill()
        self._child.wait()
        self._reader.join()
        print(f"last events of {self}: {str(self._events[-8:])[-2000:]}")

    def _wait(self, what: str, found: Callable[[], list[Event]]) -> Event:
        with self._changed:
            self._changed.wait_for(lambda: found() or self._has_ended, DEADLINE_SECONDS)
        assert found(), f"{self} {'ended' if self._has_ended else 'timed out'} before {what}"
        return found()[0]

    def _read(self) -> None:
        assert self._child.stdout
        try:
            for line in self._child.stdout:
                with self._changed:
                    self._events.append(json.loads(line) | {"received": time.monotonic()})
                    self._changed.notify_all()
        finally:
            with self._changed:
                self._has_ended = True
                self._changed.notify_all()
