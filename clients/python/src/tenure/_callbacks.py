"""Runs the application's `on_at_risk` and `on_lost` callbacks. They never run in the client's event loop, where they
could delay renewals.
"""

import asyncio
import contextlib
import inspect
from collections.abc import Awaitable, Callable
from functools import partial

from ._leases.hold import Hold, State, is_closing
from ._runtime import host
from ._runtime.log import LOGGER
from ._runtime.runner import within
from .errors import Cause, Loss

type Launch = Callable[[host.Action], object]

# The tasks of callbacks. asyncio keeps only weak references to them.
_TASKS: set[asyncio.Task[None]] = set()
_FAILED = "a callback for a risk or a loss has failed"


async def report_loss(hold: Hold, callback: Callable[[Loss], object], launch: Launch) -> None:
    if (loss := await hold.lost()).cause is not Cause.RELEASED or is_closing(loss):
        launch(partial(callback, loss))


async def report_risks(hold: Hold, callback: host.Action, launch: Launch) -> None:
    while True:
        await hold.at_risk()
        if hold.loss():
            return
        launch(callback)
        while hold.state() is State.AT_RISK:
            with contextlib.suppress(TimeoutError):
                async with within(hold.risk_margin / 4):
                    await hold.lost()


def in_threads() -> Launch:
    """Each callback gets a thread or a greenlet, so that a slow one delays no other."""
    start = host.launcher()

    def run(callback: host.Action) -> None:
        try:
            callback()
        except Exception:
            LOGGER.exception(_FAILED)

    return lambda callback: start(partial(run, callback))


def in_tasks() -> Launch:
    """Each callback gets a task in the caller's event loop."""
    loop = asyncio.get_running_loop()

    async def run(callback: host.Action) -> None:
        try:
            if inspect.isawaitable(result := callback()):
                waiting: Awaitable[object] = result
                await waiting
        except Exception:
            LOGGER.exception(_FAILED)

    def start(callback: host.Action) -> None:
        task = loop.create_task(run(callback))
        _TASKS.add(task)
        task.add_done_callback(_TASKS.discard)

    def launch(callback: host.Action) -> None:
        with contextlib.suppress(RuntimeError):  # That loop has ended.
            loop.call_soon_threadsafe(start, callback)

    return launch
