"""Batches the renewals of web sessions. Each request of a visitor touches the session, which restarts its idle
timeout. One renewal serves many touches, unless a session is about to expire.
"""

import asyncio

from .._core import Core
from .._leases.renewer import BATCH_MAX
from .._runtime.clock import deadline, now
from .._wire import leases as wire
from ..errors import TenureError, Unavailable

# Touches are collected for this part of the idle timeout.
_COLLECTED_PART = 0.1
# A session with less than this part of its idle timeout left is renewed at once.
_URGENT_PART = 0.2
# Below this size, it is not worth looking for sessions that have ended.
_KNOWN_MIN = 1000


class Touches:
    def __init__(self, core: Core) -> None:
        self._core = core
        # How long each lease lasts at least. Another process may have renewed it for longer.
        self._known: dict[int, float] = {}
        self._known_max = _KNOWN_MIN
        # The leases to renew, by idle timeout. Each entry has a task. All these leases were in `_known`.
        self._touched: dict[float, set[int]] = {}

    async def touch(self, lease: int, idle: float) -> None:
        if self._known.get(lease, 0) - now() < idle * _URGENT_PART:
            await self.renew(lease, idle)
        elif lease not in self._touched.get(idle, ()):
            if idle not in self._touched:
                self._core.runner.spawn(self._renew_later(idle))
            self._touched.setdefault(idle, set()).add(lease)
            self._core.pending_touches[lease] += 1

    async def renew(self, lease: int, idle: float, *, sets_ttl: bool = False) -> None:
        sent_at = now()
        if await self._core.renew_unheld(lease, round(idle * 1000) if sets_ttl else 0):
            self.know(lease, deadline(sent_at, idle))

    def know(self, lease: int, until: float) -> None:
        if len(self._known) >= self._known_max:
            moment = now()
            self._known = {other: end for other, end in self._known.items() if end > moment}
            self._known_max = max(2 * len(self._known), _KNOWN_MIN)
        self._known[lease] = until

    async def _renew_later(self, idle: float) -> None:
        await asyncio.sleep(idle * _COLLECTED_PART)
        leases, end = sorted(self._touched.pop(idle)), now() + idle
        for at in range(0, len(leases), BATCH_MAX):
            for lease in await self._insist(leases[at : at + BATCH_MAX], idle, end):
                # The next touch renews at once, and so its caller sees the error.
                self._known.pop(lease, None)
        pending = self._core.pending_touches
        for lease in leases:
            pending[lease] -= 1
            if not pending[lease]:
                del pending[lease]

    async def _insist(self, leases: list[int], idle: float, end: float) -> set[int]:
        """Renews the leases in one message, with retries until `end`. Returns those that were not renewed."""
        request = wire.KeepAliveRequest(ids=leases)
        streams, timeout = self._core.leases.renewer.streams, self._core.cluster.timeout
        may_wait = True
        while now() < end:
            try:
                # The request timeout must leave time for the server's delay, and for asking other members.
                sent_at, response = await streams.ask(request, 0, min(idle, timeout), timeout, may_wait=may_wait)
            except Unavailable:
                may_wait = False
                await asyncio.sleep(min(idle / 50, 1))
            except TenureError:
                break
            else:
                failed = {lease.id for lease in response.exceptions if lease.state == wire.STATE_UNSPECIFIED}
                for lease in set(leases) - failed:
                    self.know(lease, deadline(sent_at, idle))
                return failed
        return set(leases)
