"""The base class of held leases and locks. It has the local deadline, and derives the state from it: held, at risk
or lost.

Any thread may read the state, without a mutex.
"""

import asyncio
import contextlib
import enum
import math
import os
from collections.abc import Callable, Iterator
from typing import Any

from .._runtime.clock import now
from ..errors import Cause, Loss

# These tell the holder of a lock to stop. The client keeps the lock while it waits for that.
CLOSING = Loss(Cause.RELEASED, "the client was closed")
SESSION_CLOSING = Loss(Cause.RELEASED, "its session was closed")
SLOT_CLOSING = Loss(Cause.RELEASED, "its slot must pass on")


def is_closing(loss: Loss | None) -> bool:
    return loss is CLOSING or loss is SESSION_CLOSING or loss is SLOT_CLOSING


class State(enum.Enum):
    HELD = "held"
    AT_RISK = "at risk"
    LOST = "lost"


class Hold:
    """A lease or a claim. It ends with its parent at the latest."""

    ended: Loss | None = None
    _is_draining = False

    def __init__(self, parent: Hold | None, deadline: float = math.inf, ttl: float = math.inf) -> None:
        self.parent = parent
        self.deadline = deadline
        self.own_ttl = ttl
        # The loss to report if the deadline passes.
        self.threat = Loss(Cause.UNANSWERED)
        self._pid = os.getpid()
        self._listeners: set[Callable[[], object]] = set()

    @property
    def ttl(self) -> float:
        return min(self.own_ttl, self.parent.ttl) if self.parent else self.own_ttl

    @property
    def risk_margin(self) -> float:
        """It is at risk if no more than this time is left."""
        return self.ttl / 3

    def chain(self) -> Iterator[Hold]:
        """Itself and its ancestors."""
        hold: Hold | None = self
        while hold:
            yield hold
            hold = hold.parent

    def drain(self) -> None:
        self._is_draining = True

    @property
    def is_draining(self) -> bool:
        """Whether it or an ancestor is revoked as soon as the work under its locks has ended."""
        return any(hold._is_draining for hold in self.chain())

    def loss(self) -> Loss | None:
        if os.getpid() != self._pid:
            return Loss(Cause.FORKED)
        if self.ended is None and self.parent and (loss := self.parent.loss()):
            self._settle(loss)
        # The clock is read first. Otherwise, a thread that pauses here would compare it with an old deadline.
        if self.ended is None and now() >= self.deadline:
            self._settle(self.threat)
        return self.ended

    def _settle(self, loss: Loss) -> None:
        """The first loss is final. `setdefault` is atomic."""
        vars(self).setdefault("ended", loss)

    def remaining(self) -> float:
        return 0 if self.loss() else max(0, min(hold.deadline for hold in self.chain()) - now())

    def state(self) -> State:
        if self.remaining() > self.risk_margin:
            return State.HELD
        return State.LOST if self.loss() else State.AT_RISK

    def end(self, loss: Loss) -> None:
        """Only the loop may call this. An earlier loss stays."""
        self._settle(self.loss() or loss)
        for listener in list(self._listeners):
            listener()

    def bind(self, task: asyncio.Task[Any]) -> None:
        """Cancels the task after a loss. Unlike `lost`, this needs no timer, and so may be a little late."""
        listening = contextlib.ExitStack()
        listening.enter_context(self.listening(task.cancel))
        task.add_done_callback(lambda _: listening.close())
        if self.loss():
            task.cancel()

    @contextlib.contextmanager
    def listening(self, listener: Callable[[], object]) -> Iterator[None]:
        """The loop calls the listener when this or one of its parents ends."""
        for hold in self.chain():
            hold._listeners.add(listener)
        try:
            yield
        finally:
            for hold in self.chain():
                hold._listeners.discard(listener)

    async def at_risk(self) -> None:
        await self._until(lambda: self.risk_margin)

    async def lost(self) -> Loss:
        while not (loss := self.loss()):
            await self._until(lambda: 0)
        return loss

    async def _until(self, left: Callable[[], float]) -> None:
        ended = asyncio.Event()
        with self.listening(ended.set):
            while (pause := self.remaining() - left()) > 0:
                timer = asyncio.get_running_loop().call_later(pause, ended.set)
                try:
                    await ended.wait()
                finally:
                    timer.cancel()
                ended.clear()
