"""Hedges a request that is safe to repeat: if the preferred member fails or is slow, the others get it too. The
first response wins.
"""

import asyncio
import random
from collections import defaultdict
from collections.abc import Callable, Sequence

from .._runtime.clock import now
from .._runtime.runner import Work, ignore
from ..errors import Unavailable
from . import hedge_timing
from .member import Member

# The pause before a request is repeated.
PAUSE = 0.1
# After this time, copies for a single endpoint use a new connection. A TCP balancer may then choose another member.
RECONNECT_AFTER = 2.0
# A large request is alone for at most this part of its timeout. A failover needs the rest.
_UPLOAD_PART = 0.6


class HedgedCall[T]:
    """Asks the preferred member, then all others, and then sends copies. Earlier attempts go on, and failures are retried."""

    def __init__(self, members: Sequence[Member], attempt: Callable[[Member], Work[T]], hedge_delay: float) -> None:
        self._members = members
        self._attempt = attempt
        self._hedge_delay = hedge_delay
        self._tasks: dict[asyncio.Task[T], Member] = {}
        self._sent: defaultdict[Member, list[hedge_timing.Sent]] = defaultdict(list)
        self._failures: dict[Member, str] = {}
        self._has_failed = asyncio.get_running_loop().create_future()
        self._upload_end = 0.0

    async def run(self, preferred: Member, limit: float, interval: float) -> tuple[Member, asyncio.Task[T]]:
        """Returns the first member that answers or refuses, and its attempt."""
        began = now()
        self._upload_end = began + _UPLOAD_PART * limit
        try:
            self._start(preferred)
            await self._wait_for_preferred(began + limit)
            if not self._winner():
                for other in self._members:
                    if other is not preferred:
                        self._start(other)
                await self._wait_for_any(began, began + limit, interval)
            if winner := self._winner():
                return self._tasks[winner], winner
        finally:
            for task in self._tasks:
                task.cancel()
                task.add_done_callback(ignore)
        details = (self._failures.get(member, f"{member.endpoint}: no answer") for member in self._members)
        raise unanswered(limit, "; ".join(details))

    async def _wait_for_preferred(self, end: float) -> None:
        while True:
            timeout = min(self._hedge_delay, end - now())
            await asyncio.wait([*self._tasks, self._has_failed], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
            if self._winner() or now() >= end or not self._is_transferring():
                return

    async def _wait_for_any(self, began: float, end: float, interval: float) -> None:
        rounds, copied_at = hedge_timing.rounds(interval), began
        pause, count = next(rounds)
        while not self._winner() and now() < end:
            if not self._is_transferring():
                for member in self._members:
                    member.calls.suspect()
                    member.renewals.suspect()
                if now() >= copied_at + pause and self._copy(count, is_overdue=now() >= began + RECONNECT_AFTER):
                    copied_at, (pause, count) = now(), next(rounds)
            timeout = min(self._hedge_delay, end - now(), max(copied_at + pause - now(), PAUSE))
            await asyncio.wait(self._tasks, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)

    def _copy(self, count: int, *, is_overdue: bool) -> bool:
        """Returns false if no endpoint has a request that seems lost."""
        silent = [one for one in self._members if (sent := self._open(one)) and all(each.has_arrived for each in sent)]
        if not silent:
            return False
        if is_overdue and len(self._members) == 1:
            for each in self._open(silent[0]):
                each.call.connection.drain()
        member = min(silent, key=lambda one: len(self._open(one)))
        for _ in range(count):
            self._start(member)
        return True

    def _open(self, member: Member) -> list[hedge_timing.Sent]:
        return [sent for sent in self._sent[member] if sent.call.is_open]

    def _is_transferring(self) -> bool:
        calls = (sent.call for member in self._members for sent in self._open(member))
        return any(call.is_transferring and (call.incoming or now() < self._upload_end) for call in calls)

    def _winner(self) -> asyncio.Task[T] | None:
        return next((task for task in self._tasks if task.done()), None)

    def _start(self, member: Member) -> None:
        self._tasks[asyncio.create_task(self._retry(member))] = member

    async def _retry(self, member: Member) -> T:
        hedge_timing.requests.set(self._sent[member])
        pause = PAUSE
        while True:
            try:
                return await self._attempt(member)
            except Unavailable as error:
                self._failures[member] = str(error)
                self._has_failed.cancel()
            await asyncio.sleep(jittered(min(pause, self._hedge_delay)))
            pause = min(2 * pause, self._hedge_delay)


def jittered(pause: float) -> float:
    """Shortens the pause before a retry by up to a half. Many clients fail together, and must not come back together."""
    return pause * random.SystemRandom().uniform(0.5, 1)


def unanswered(limit: float, details: str) -> Unavailable:
    advice = "Check the endpoints, the settings for TLS, and `tenure status`."
    return Unavailable(f"no member answered within {limit:.3g} s. {advice} ({details})")
