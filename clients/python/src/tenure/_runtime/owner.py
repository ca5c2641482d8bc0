"""Identifies the thread, greenlet or task of the program that makes a call."""

import asyncio
import inspect
import threading
import weakref
from dataclasses import dataclass
from typing import Any

from . import host


@dataclass(frozen=True)
class Owner:
    # Under gevent, each greenlet has its own `thread`, and they share the `thread_id`.
    thread: threading.Thread
    thread_id: int
    # A failed task keeps the variables of its frames. A strong reference would keep a generator there, and its lock.
    task: weakref.ref[asyncio.Task[object]] | None

    @staticmethod
    def current() -> Owner:
        try:
            task = asyncio.current_task()
        except RuntimeError:
            task = None
        owner = Owner(threading.current_thread(), host.thread_id(), weakref.ref(task) if task else None)
        hash(owner.task)  # A dead reference has a hash only if it had one before.
        return owner

    def includes(self, other: Owner) -> bool:
        """A block that started outside of a task includes the tasks of an `asyncio.run` inside it."""
        return self == other if self.task else self.thread is other.thread

    def awaits(self, other: Owner) -> bool:
        """Whether this task is suspended until the other task ends, directly or through further tasks."""
        seen: set[object] = set()
        pending = [other.task and other.task()]
        while pending:
            child = pending.pop()
            for parent in getattr(child, "_asyncio_awaited_by", None) or ():
                if parent not in seen and _ends_after(getattr(parent, "_fut_waiter", None), child):
                    seen.add(parent)
                    pending.append(parent)
        return self.task is not None and self.task() in seen

    def is_blocked_by_caller(self) -> bool:
        """Whether it cannot continue while the calling thread waits."""
        return self.thread_id == host.thread_id() if host.is_in_hub() else self.thread is threading.current_thread()


def _ends_after(future: object, task: Any) -> bool:
    """Whether a future is the task itself, or that of `gather`, of the end of a `TaskGroup`, or of an unlimited `wait`.

    asyncio's call graph is not enough. It also has the edge while the body of a `TaskGroup` runs, and during a `wait`
    with a timeout. In both cases, the parent can go on without the task. asyncio has no public API for the difference.
    """
    if future is None or future is task:
        return future is task
    if gathered := getattr(future, "_children", None):
        return task in gathered or any(_ends_after(one, task) for one in gathered if hasattr(one, "_children"))
    for callback, _ in getattr(task, "_callbacks", None) or ():
        if getattr(getattr(callback, "__self__", None), "_on_completed_fut", None) is future:
            return True
        if inspect.isfunction(callback) and callback.__module__ == "asyncio.tasks":
            call = inspect.getclosurevars(callback).nonlocals
            if call.get("waiter") is future:
                return not call.get("timeout_handle") and call.get("return_when") != asyncio.FIRST_COMPLETED
    return False
