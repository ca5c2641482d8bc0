"""The client's own event loop, and the bridges to it from threads and from other event loops."""

import asyncio
import concurrent.futures
import contextlib
import math
import os
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from .errors import Closed, Forked

T = TypeVar("T")
Work = Coroutine[Any, Any, T]
Undo = Callable[[T], Work[object]]

_FORKS = "Fork before you open a client, or use the start method 'spawn' of multiprocessing."
# The processes that have had a client. A forked process inherits the entries of its ancestors.
_USERS: set[int] = set()


def check_forks() -> None:
    """Once grpcio has threads, a child can inherit their locks and hang, even with GRPC_ENABLE_FORK_SUPPORT=1."""
    if _USERS - {os.getpid()}:
        raise Forked(f"the parent of this forked process has used grpcio, which may therefore hang here. {_FORKS}")


class Runner:
    """Runs all work of a client in one thread, so that renewals go on while the program's threads are blocked."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self._pid = os.getpid()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._is_open = True
        self._gate = threading.RLock()
        self._thread = threading.Thread(target=self.loop.run_forever, name="tenure", daemon=True)
        self._thread.start()
        _USERS.add(self._pid)

    @property
    def is_forked(self) -> bool:
        return os.getpid() != self._pid

    @property
    def is_usable(self) -> bool:
        return self._is_open and not self.is_forked

    @property
    def is_inside(self) -> bool:
        """The garbage collector can run the program's finalizers in the loop's thread, where nothing may wait."""
        return threading.current_thread() is self._thread and not self.is_forked

    def check(self) -> None:
        if self.is_forked:
            raise Forked(f"this object belongs to the parent of this forked process. {_FORKS}")
        if not self._is_open:
            raise Closed("the client is closed. Open a new one.")

    def spawn(self, work: Work[T]) -> asyncio.Task[T]:
        """Starts a task from within the loop. It ends with the client at the latest."""
        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        """Calls a function in the loop, from any thread. Does nothing once the loop has ended."""
        if not self.is_forked:
            with contextlib.suppress(RuntimeError):
                self.loop.call_soon_threadsafe(function, *arguments)

    def detach(self, function: Undo[T], argument: T) -> None:
        """Starts work that nobody waits for, from any thread."""
        if self.is_usable:
            self.post(lambda: self.spawn(function(argument)).add_done_callback(ignore))

    def block(self, work: Work[T], undo: Undo[T] | None = None) -> T:
        """Waits for work in a thread. If the caller is interrupted, cancels the work or undoes its result."""
        if self.is_inside:
            work.close()
            raise RuntimeError("a finalizer cannot wait for the cluster. In `__del__`, only release or close.")
        job = _Job(self, work, undo)
        # Waiting on the future would hold its lock at times. If a signal handler then made a call, the loop would hang.
        done = threading.Lock()
        done.acquire()
        job.outcome.add_done_callback(lambda _: done.release())
        try:
            self._submit(job)
            done.acquire()
        except BaseException:
            self.post(job.abandon)
            raise
        return job.outcome.result()

    async def wait(self, work: Work[T], undo: Undo[T] | None = None) -> T:
        """The same as `block`, for a task of another event loop."""
        job = _Job(self, work, undo)
        try:
            self._submit(job)
            return await asyncio.wrap_future(job.outcome)
        except asyncio.CancelledError:
            self.post(job.abandon)
            raise

    def _submit(self, job: "_Job[T]") -> None:
        try:
            # The first check keeps a forked process from a lock that a thread of its parent held.
            self.check()
            with self._gate:
                self.check()
                self.post(job.start)
        except (Closed, Forked):
            job.work.close()
            raise

    def stop(self, last: Callable[[], Work[None]]) -> None:
        """Refuses new work, runs `last`, cancels all other work, and ends the thread."""
        with self._gate:
            was_open, self._is_open = self._is_open, False
        if was_open:
            self.post(lambda: self.spawn(self._finish(last)))
        self._thread.join()
        with self._gate:
            self.loop.close()

    async def _finish(self, last: Callable[[], Work[None]]) -> None:
        try:
            await last()
        finally:
            while others := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in others:
                    task.cancel()
                await asyncio.wait(others)
            self.loop.call_soon(self.loop.stop)


class _Job(Generic[T]):
    """Work that a caller waits for."""

    def __init__(self, runner: Runner, work: Work[T], undo: Undo[T] | None) -> None:
        self.work = work
        self.outcome: concurrent.futures.Future[T] = concurrent.futures.Future()
        self._runner = runner
        self._undo = undo
        self._task: asyncio.Task[T] | None = None

    def start(self) -> None:
        self._task = self._runner.spawn(self.work)
        self._task.add_done_callback(self._report)

    def _report(self, task: asyncio.Task[T]) -> None:
        error = Closed("the client was closed during the call") if task.cancelled() else task.exception()
        if not self.outcome.set_running_or_notify_cancel():
            return
        if error is None:
            self.outcome.set_result(task.result())
        else:
            self.outcome.set_exception(error)

    def abandon(self) -> None:
        if self._task is None:
            self.work.close()
        else:
            self._task.cancel()
            self._task.add_done_callback(self._discard)

    def _discard(self, task: asyncio.Task[T]) -> None:
        if self._undo and not task.cancelled() and task.exception() is None:
            self._runner.spawn(self._undo(task.result())).add_done_callback(ignore)


def ignore(future: asyncio.Future[Any]) -> None:
    """Marks the error of a future as seen, so that asyncio does not log it."""
    if not future.cancelled():
        future.exception()


def within(seconds: float) -> asyncio.Timeout:
    return asyncio.timeout(None if seconds == math.inf else seconds)


async def first(*works: Work[T]) -> T:
    """Returns the outcome of the work that ends first, and cancels the others."""
    tasks = [asyncio.create_task(work) for work in works]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(task for task in tasks if task.done()).result()
    finally:
        for task in tasks:
            task.cancel()
            task.add_done_callback(ignore)
