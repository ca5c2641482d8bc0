"""Identifies the thread, greenlet or task of the program that makes a call."""

import asyncio
import threading
from dataclasses import dataclass

from . import host


@dataclass(frozen=True)
class Owner:
    # Under gevent, each greenlet has its own `thread`, and they share the `thread_id`.
    thread: threading.Thread
    thread_id: int
    task: asyncio.Task[object] | None

    @staticmethod
    def current() -> Owner:
        try:
            task = asyncio.current_task()
        except RuntimeError:
            task = None
        return Owner(threading.current_thread(), host.thread_id(), task)

    def includes(self, other: Owner) -> bool:
        """A block that started outside of a task includes the tasks of an `asyncio.run` inside it."""
        return self == other if self.task else self.thread is other.thread

    def is_blocked_by_caller(self) -> bool:
        """Whether it cannot continue while the calling thread waits."""
        return self.thread_id == host.thread_id() if host.is_in_hub() else self.thread is threading.current_thread()
