"""The deadline and the state of something that is held. Any thread may ask for them."""

import asyncio
import enum
import math
import os
import sys
import threading
from collections.abc import Iterator

from ._clock import now
from .errors import Cause, Loss

# Makes a loss final: no thread sees a deadline pass while the loop moves it.
GUARD = threading.RLock()
if sys.platform != "win32":
    os.register_at_fork(before=GUARD.acquire, after_in_parent=GUARD.release, after_in_child=GUARD.release)
# Timers stand still while the machine is suspended. So waiters look at the clock at least this often.
CHECK_INTERVAL = 1.0


class State(enum.Enum):
    HELD = "held"
    AT_RISK = "at risk"
    LOST = "lost"


class Hold:
    """A lease or a claim. It ends with its parent at the latest."""

    def __init__(self, parent: "Hold | None", deadline: float = math.inf, ttl: float = math.inf) -> None:
        self.parent = parent
        self.deadline = deadline
        self.ttl: float = min(ttl, parent.ttl) if parent else ttl
        # The loss to report if the deadline passes.
        self.threat = Loss(Cause.UNANSWERED)
        self.ended: Loss | None = None
        self._pid = os.getpid()
        self._waiters: set[asyncio.Event] = set()

    def _chain(self) -> Iterator["Hold"]:
        hold: Hold | None = self
        while hold:
            yield hold
            hold = hold.parent

    def loss(self) -> Loss | None:
        if os.getpid() != self._pid:
            return Loss(Cause.FORKED)
        with GUARD:
            if self.ended is None and self.parent:
                self.ended = self.parent.loss()
            if self.ended is None and now() >= self.deadline:
                self.ended = self.threat
            return self.ended

    def remaining(self) -> float:
        return 0 if self.loss() else max(0, min(hold.deadline for hold in self._chain()) - now())

    def state(self) -> State:
        remaining = self.remaining()
        if remaining > self.ttl / 3:
            return State.HELD
        return State.LOST if self.loss() else State.AT_RISK

    def end(self, loss: Loss) -> None:
        """Only the loop may call this. An earlier loss stays."""
        with GUARD:
            self.ended = self.loss() or loss
        for waiter in self._waiters:
            waiter.set()

    async def at_risk(self) -> None:
        await self._until(self.ttl / 3)

    async def lost(self) -> Loss:
        while not (loss := self.loss()):
            await self._until(0)
        return loss

    async def _until(self, left: float) -> None:
        ended = asyncio.Event()
        for hold in self._chain():
            hold._waiters.add(ended)
        try:
            while (pause := self.remaining() - left) > 0:
                timer = asyncio.get_running_loop().call_later(min(pause, CHECK_INTERVAL), ended.set)
                try:
                    await ended.wait()
                finally:
                    timer.cancel()
                ended.clear()
        finally:
            for hold in self._chain():
                hold._waiters.discard(ended)
