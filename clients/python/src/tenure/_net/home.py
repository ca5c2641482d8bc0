"""Spreads clients over the members. Each client picks a random member as its home, and moves there after about a minute.

It does so again after each failover.
"""

import asyncio
import math
import os
import random
from collections.abc import Callable, Sequence

from .._runtime.clock import now
from .._runtime.runner import Runner, Shared
from .._wire import leases
from ..errors import TenureError
from .member import Member

# The pause between two attempts is random, so that a member that has just started gets its clients back gradually.
MOVE_PAUSE = (30.0, 90.0)
# A member that needs longer for a small read is too busy for more clients.
_ANSWER_TIME_MAX = 1.0
_PROBE = leases.ListRequest(ids=[2**63 - 1])
_RANDOM = random.SystemRandom()


class Home:
    def __init__(
        self, runner: Runner, members: Sequence[Member], current: Callable[[], Member], move: Callable[[Member], None]
    ) -> None:
        # The program's own watches of leases. They miss changes when they move, so the client stays while there are any.
        self.lease_watches: set[object] = set()
        self._member = _RANDOM.choice(members)
        self._current, self._move = current, move
        self._move_at = now() + _RANDOM.uniform(*MOVE_PAUSE) if _is_allowed() else math.inf
        self._moving = Shared(runner, self._try_to_move)

    def move_if_due(self) -> None:
        if now() >= self._move_at:
            self._move_at = now() + _RANDOM.uniform(*MOVE_PAUSE)
            if self._current() is not self._member:
                self._moving.start()

    async def _try_to_move(self) -> None:
        cluster_id = await _cluster_at(self._member)
        if cluster_id and cluster_id == await _cluster_at(self._current()) and not self.lease_watches:
            self._move(self._member)


async def _cluster_at(member: Member) -> int:
    """The ID of its cluster if it soon answers a linearizable read, or else 0."""
    try:
        async with asyncio.timeout(_ANSWER_TIME_MAX):
            return (await member.call("/tenure.v1.Leases/List", _PROBE, leases.ListResponse)).header.cluster_id
    except TenureError, TimeoutError:
        return 0


def _is_allowed() -> bool:
    """A file of variables may add quotes and spaces."""
    return os.environ.get("TENURE_SPREAD", "").strip("\"' \r").lower() not in ("0", "f", "false", "no", "off")
