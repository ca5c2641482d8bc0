"""A lease that this process holds. If its TTL is adaptive, the TTL follows the time that renewals take."""

import copy
import math
from collections.abc import Callable
from typing import NamedTuple

from .._runtime import clock
from .._wire import leases as wire
from ..errors import Cause, LeaseLost, Loss
from .hold import Hold
from .witness import WitnessRequest

UNANSWERED, LIFETIME_OVER = Loss(Cause.UNANSWERED), Loss(Cause.LIFETIME_OVER)


class RenewalParams(NamedTuple):
    """Leases with the same parameters can share a renewal."""

    cluster_id: int
    secret: str = ""
    # If the TTL changes, each renewal sets it. A member that hung may apply an old change at any time.
    ttl_ms: int = 0


class Adaptation:
    """Chooses a TTL by the time that renewals take."""

    # An attempt to renew may then take twice as long as the slowest recent one.
    DELAYS_PER_TTL = 6

    def __init__(self, shortest: float, longest: float, ttl: float) -> None:
        self._shortest, self._longest = shortest, longest
        self._slowest = ttl / self.DELAYS_PER_TTL

    def next_ttl(self, ttl: float, took: float) -> float:
        self._slowest = max(took, self._slowest * 7 / 8)
        wanted = max(min(self._slowest * self.DELAYS_PER_TTL, self._longest), self._shortest)
        # A small change is not worth a log entry. The server's own delay is no reason to raise the TTL.
        is_close = ttl * 3 / 4 <= wanted <= ttl * 5 / 4 + clock.server_delay(ttl) * self.DELAYS_PER_TTL
        return ttl if is_close and self._shortest <= ttl <= self._longest else wanted


class Lease(Hold):
    adaptation: Adaptation | None = None
    witness_request: WitnessRequest | None = None
    is_witnessed = False
    # It outlives the program.
    is_detached = False
    # Gets the deadline and the lease of each renewal that lists it as an exception.
    on_exception: Callable[[float, wire.Lease], None] | None = None

    def __init__(self, granted: wire.Lease, params: RenewalParams, sent_at: float, parent: Lease | None) -> None:
        self.id = granted.id
        self.params = params
        self.holder = granted.holder
        self.is_reserved = bool(granted.reserved_for)
        self.granted_ttl, self.grace = granted.ttl_ms / 1000, granted.grace_ms / 1000
        self.token = granted.claims[0].token if granted.claims else None
        self.cache_revision = granted.cache_revision
        # Without a TTL, the lease has the deadline of its parent.
        deadline = clock.deadline(sent_at, granted.remaining_ms / 1000) if granted.ttl_ms else math.inf
        self._lifetime = granted.lifetime_ms / 1000 or math.inf
        super().__init__(parent, deadline, min(self.granted_ttl or math.inf, self._lifetime))
        self.lifetime_end = clock.deadline(sent_at, self._lifetime)
        if granted.lifetime_ms and deadline >= self.lifetime_end:
            self.threat = LIFETIME_OVER

    @property
    def name(self) -> str:
        return f"the lease {self.id:016x}"

    def check(self) -> None:
        if loss := self.loss():
            raise LeaseLost(self.name, loss)

    def revived(self, sent_at: float, remaining: float) -> Lease:
        """The same lease after a recovery. It no longer holds its resource."""
        lease = copy.copy(self)
        del lease.ended
        Hold.__init__(lease, self.parent, clock.deadline(sent_at, remaining), self.own_ttl)
        lease.token, lease.is_witnessed = None, False
        return lease

    def note_ttl(self, ttl_ms: int) -> None:
        self.granted_ttl = ttl_ms / 1000
        self.own_ttl = min(self.granted_ttl, self._lifetime)
