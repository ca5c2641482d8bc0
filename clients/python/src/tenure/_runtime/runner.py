"""The client's own event loop, and the bridges to it from threads, greenlets and other event loops.

The loop shares no lock with the program. A signal handler can make a call at any point of another call.
"""

import asyncio
import contextlib
import contextvars
import logging
import math
import os
from collections.abc import Callable, Coroutine
from typing import Any

from ..errors import Closed, Forked, TenureError
from . import host, uwsgi
from .log import log
from .loop import Loop

type Work[T] = Coroutine[Any, Any, T]
type Undo[T] = Callable[[T], Work[object]]

# After a failure, a task may never be resumed. The loop then ends without it.
_FAILURE_TIMEOUT = 1.0


class Runner:
    """Runs all work of a client in one thread, so that renewals go on while the program's threads are blocked."""

    def __init__(self, on_failure: Callable[[str], None], cleanup: host.Action) -> None:
        """The loop calls `on_failure` if work has died that the client depends on, and `cleanup` before it ends."""
        host.check_supported()
        uwsgi.protect_workers()
        self.loop = Loop()
        self.loop.set_exception_handler(self._handle_exception)
        self.failure = ""
        self._on_failure = on_failure
        self._cleanup = cleanup
        self._is_stopping = False
        self._pid = os.getpid()
        self._tasks: set[asyncio.Task[Any]] = set()
        # Wakes each caller that waits. Whoever removes an entry calls it.
        self._waiting: set[host.Action] = set()
        self._is_open = True
        self._is_finishing = self.has_ended = False
        self._thread_id = 0
        # Tasks can outlive their callers, and must not keep their variables.
        self._context = contextvars.Context()
        host.start_thread(self._run, "tenure")

    def _run(self) -> None:
        self._thread_id = host.thread_id()
        try:
            try:
                self.loop.run_forever()
            except BaseException as error:
                self._fail(error)
                self.loop.run_forever()
            self.loop.close()
        finally:
            self._thread_id, self._is_open, self.has_ended = 0, False, True
            for wake in list(self._waiting):
                self._wake(wake)

    def _handle_exception(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        if "handle" in context and isinstance(error := context.get("exception"), MemoryError):
            self._fail(error)
        else:
            # The loop must not take the locks of `logging`.
            self.loop.insist(self.loop.launch, lambda: loop.default_exception_handler(context))

    def _fail(self, error: BaseException) -> None:
        """Ends the client without releasing anything, because its holders may still be working."""
        try:
            self.loop.call_later(_FAILURE_TIMEOUT, self.loop.stop)
            if not self._is_finishing:
                self.failure = f"the client has failed with {error!r}"
                self._refuse_work()
                self._on_failure(self.failure)
                self.try_later(self._finish())
                log(logging.ERROR, "%s. Its leases will expire. Open a new one.", self.failure)
        except MemoryError:
            self.loop.stop()

    @property
    def is_forked(self) -> bool:
        return os.getpid() != self._pid

    @property
    def is_usable(self) -> bool:
        return self._is_open and not self.is_forked

    @property
    def is_inside(self) -> bool:
        """The garbage collector can run the program's finalizers in the loop's thread, where nothing may wait."""
        return host.thread_id() == self._thread_id and not self.is_forked

    def check(self) -> None:
        if self.is_forked:
            raise Forked("this object belongs to the parent of this forked process. Get a new one from the client.")
        if not self._is_open:
            raise Closed(f"{self.failure}. Open a new one.") if self.failure else closed()

    def spawn[T](self, work: Work[T]) -> asyncio.Task[T]:
        """Starts a task from within the loop. It ends with the client at the latest. If it dies, the client fails."""
        return self._create_task(work, Exception)

    def try_later[T](self, work: Work[T]) -> asyncio.Task[T]:
        """Like `spawn`, for work whose error may interest nobody. Only a lack of memory makes the client fail."""
        return self._create_task(work, MemoryError)

    def _create_task[T](self, work: Work[T], *fatal: type[Exception]) -> asyncio.Task[T]:
        def end(task: asyncio.Task[T]) -> None:
            self._tasks.discard(task)
            if (
                not task.cancelled()
                and isinstance(error := task.exception(), fatal)
                and not isinstance(error, TenureError)
            ):
                self._fail(error)

        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(end)
        return task

    def post(self, function: Callable[..., object], *arguments: object) -> None:
        """Calls a function in the loop, from any thread. Does nothing once the loop has ended."""
        if not self.is_forked:
            with contextlib.suppress(RuntimeError):
                self.loop.call_soon_threadsafe(function, *arguments, context=self._context)

    def detach[T](self, function: Undo[T], argument: T) -> None:
        """Starts work that nobody waits for, from any thread."""
        if self.is_usable:
            self.post(lambda: self._is_finishing or self.try_later(function(argument)))

    def block[T](self, work: Work[T], undo: Undo[T] | None = None) -> T:
        """Waits for work in a thread. If the caller is interrupted, cancels the work or undoes its result."""
        return self.open(work, undo, lambda result: result)

    def open[T, H](self, work: Work[T], undo: Undo[T] | None, wrap: Callable[[T], H]) -> H:
        """Like `block`. It also undoes the result if the caller is interrupted while `wrap` makes a handle for it."""
        if self.is_inside:
            work.close()
            raise RuntimeError("a finalizer cannot wait for the cluster. In `__del__`, only release or close.")
        job = _Job(self, work, undo)
        try:
            wait, wake = host.doorbell()
            self._submit(job, wake)
            wait()
            return wrap(job.result())
        except BaseException:
            self.post(job.abandon)
            raise

    async def wait[T](self, work: Work[T], undo: Undo[T] | None = None) -> T:
        """The same as `block`, for a task of another event loop."""
        job, loop = _Job(self, work, undo), asyncio.get_running_loop()
        done = loop.create_future()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # That loop has ended.
                loop.call_soon_threadsafe(fulfil, done, None)

        try:
            self._submit(job, wake)
            await done
        except BaseException:
            self.post(job.abandon)
            raise
        return job.result()

    def clean_up[T](self, end: Undo[T], what: T) -> None:
        """Waits for work that gives something up, and is safe to repeat. It goes on if the caller is interrupted."""
        try:
            if self.is_inside:
                self.detach(end, what)
            else:
                self.block(end(what))
        except BaseException as error:
            self._repeat_after(error, end, what)
            raise

    async def clean_up_async[T](self, end: Undo[T], what: T) -> None:
        try:
            await self.wait(end(what))
        except BaseException as error:
            self._repeat_after(error, end, what)
            raise

    def _repeat_after[T](self, error: BaseException, end: Undo[T], what: T) -> None:
        if not isinstance(error, TenureError):
            self.detach(end, what)

    def _submit[T](self, job: _Job[T], wake: host.Action) -> None:
        try:
            self.check()
        except TenureError:
            job.work.close()
            raise
        self._wake_at_end(wake)
        self.post(self._start, job, wake)

    def _start[T](self, job: _Job[T], wake: host.Action) -> None:
        if self._is_finishing:
            self._wake(wake)
        else:
            job.start(lambda: self._wake(wake))

    def _wake_at_end(self, wake: host.Action) -> None:
        self._waiting.add(wake)
        if self.has_ended:
            self._wake(wake)

    def _wake(self, wake: host.Action) -> None:
        try:
            self._waiting.remove(wake)
        except KeyError:
            return
        wake()

    def stop(self, drain: Callable[[], Work[None]], last: Callable[[], Work[None]]) -> None:
        """Runs `drain`, refuses new work, runs `last`, cancels all other work, and ends the thread."""

        async def run() -> None:
            await drain()
            if not self._is_finishing:
                self._refuse_work()
                try:
                    await last()
                finally:
                    await self._finish()

        def start() -> None:
            if not self._is_stopping and not self._is_finishing:
                self._is_stopping = True
                self.spawn(run())

        self.post(start)
        if not self.is_inside:
            wait, wake = host.doorbell()
            self._wake_at_end(wake)
            wait()

    def _refuse_work(self) -> None:
        self._is_open = False
        self._is_finishing = True

    async def _finish(self) -> None:
        # The tasks that report losses get their turn first.
        await asyncio.sleep(0)
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            for task in others:
                task.cancel()
            await asyncio.wait(others)
        self._cleanup()
        # Transports close their sockets in the next turn.
        self.loop.call_soon(self.loop.call_soon, self.loop.stop)


class _Job[T]:
    """Work that a caller waits for."""

    def __init__(self, runner: Runner, work: Work[T], undo: Undo[T] | None) -> None:
        self.work = work
        self._runner = runner
        self._undo = undo
        self._task: asyncio.Task[T] | None = None

    def start(self, wake: host.Action) -> None:
        self._task = self._runner._create_task(self.work)
        self._task.add_done_callback(lambda _: wake())

    def result(self) -> T:
        if self._task is None:
            self.work.close()
        if self._task is None or not self._task.done() or self._task.cancelled():
            raise Closed(self._runner.failure or "the client was closed during the call")
        return self._task.result()

    def abandon(self) -> None:
        if self._task is None:
            self.work.close()
        else:
            self._task.cancel()
            self._task.add_done_callback(self._discard)

    def _discard(self, task: asyncio.Task[T]) -> None:
        if self._undo and not task.cancelled() and task.exception() is None:
            self._runner.try_later(self._undo(task.result()))


class Shared[T]:
    """Work that runs once for all who ask for it at the same time. It goes on if they are cancelled."""

    def __init__(self, runner: Runner, work: Callable[[], Work[T]]) -> None:
        self._runner = runner
        self._work = work
        self._task: asyncio.Task[T] | None = None

    def start(self) -> asyncio.Task[T]:
        if self._task is None or self._task.done():
            self._task = self._runner.try_later(self._work())
        return self._task

    async def result(self) -> T:
        return await outcome(self.start())


def closed() -> Closed:
    return Closed("the client is closed. Open a new one.")


async def outcome[T](task: asyncio.Task[T]) -> T:
    """Waits for a task that goes on if the caller is cancelled."""
    await asyncio.wait([task])
    return task.result()


async def in_thread[T](function: Callable[[], T]) -> T:
    """asyncio's own threads would be greenlets under gevent, and do not start while the program exits."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[T | Exception] = loop.create_future()

    def run() -> None:
        result: T | Exception
        try:
            result = function()
        except Exception as error:
            result = error
        with contextlib.suppress(RuntimeError):  # The loop has ended.
            loop.call_soon_threadsafe(fulfil, done, result)

    try:
        host.start_thread(run)
    except RuntimeError:  # The process has too many threads.
        run()
    if isinstance(result := await done, Exception):
        raise result
    return result


def fulfil[T](future: asyncio.Future[T], result: T) -> None:
    """Does nothing if its waiter has gone."""
    if not future.done():
        future.set_result(result)


def ignore(future: asyncio.Future[Any]) -> None:
    """Marks the error of a future as seen, so that asyncio does not log it."""
    if not future.cancelled():
        future.exception()


def within(seconds: float) -> asyncio.Timeout:
    return asyncio.timeout(None if seconds == math.inf else seconds)


async def first[T](*works: Work[T]) -> T:
    """Returns the outcome of the work that ends first, and cancels the others."""
    tasks = [asyncio.create_task(work) for work in works]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(task for task in tasks if task.done()).result()
    finally:
        for task in tasks:
            task.cancel()
            task.add_done_callback(ignore)
