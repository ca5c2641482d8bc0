"""Renews leases in batches. It has no task or timer for each lease, so that 10,000 leases cost little."""

import asyncio
import math
import random
from collections import defaultdict, deque
from operator import attrgetter

from . import _clock as clock
from ._cluster import PAUSE, Cluster, check_cluster
from ._hold import GUARD, Hold
from ._member import Member, Metadata, Stream
from ._runner import ignore
from ._wire import leases as wire
from .errors import Cause, Loss, TenureError, Unavailable

BATCH_MAX = 10_000
# The time between two renewals has this many slots. A lease is renewed at the start of its slot: up to 15 % early.
SLOTS = 7
INTERVAL_MIN = 0.01

_UNANSWERED, _LIFETIME_OVER = Loss(Cause.UNANSWERED), Loss(Cause.LIFETIME_OVER)
_ID, _TTL = attrgetter("id"), attrgetter("ttl")


class Lease(Hold):
    def __init__(self, granted: wire.Lease, cluster_id: int, sent_at: float, parent: "Lease | None") -> None:
        self.id = granted.id
        self.cluster_id = cluster_id
        self.granted_ttl = granted.ttl_ms / 1000
        self.token = granted.claims[0].token if granted.claims else None
        # Without a TTL, the lease has the deadline of its parent.
        deadline = clock.deadline(sent_at, granted.remaining_ms / 1000) if granted.ttl_ms else math.inf
        super().__init__(parent, deadline, min(granted.ttl_ms or math.inf, granted.lifetime_ms or math.inf) / 1000)
        self.lifetime_end = clock.deadline(sent_at, granted.lifetime_ms / 1000) if granted.lifetime_ms else math.inf
        if deadline >= self.lifetime_end:
            self.threat = _LIFETIME_OVER


class _Line:
    """A KeepAlive stream. Its answers come in the order of the requests."""

    def __init__(self, member: Member, metadata: Metadata) -> None:
        self._waiting: deque[asyncio.Future[wire.KeepAliveResponse]] = deque()
        self.stream = Stream(member, "/tenure.v1.Leases/KeepAlive", wire.KeepAliveResponse, metadata, self._receive)

    async def ask(self, request: wire.KeepAliveRequest) -> wire.KeepAliveResponse:
        answer: asyncio.Future[wire.KeepAliveResponse] = asyncio.get_running_loop().create_future()
        answer.add_done_callback(ignore)
        self._waiting.append(answer)
        self.stream.send(request)
        try:
            return await answer
        except asyncio.CancelledError:
            # Requests must not pile up on a member that hangs.
            if all(other.done() for other in self._waiting):
                self.stream.close()
            raise

    def _receive(self, response: wire.KeepAliveResponse | TenureError) -> None:
        if isinstance(response, TenureError):
            for answer in self._waiting:
                if not answer.done():
                    answer.set_exception(response)
        elif not (answer := self._waiting.popleft()).done():
            answer.set_result(response)


class Renewer:
    def __init__(self, cluster: Cluster) -> None:
        # The leases to revoke when the client is closed.
        self.leases: dict[int, Lease] = {}
        self._cluster = cluster
        self._lines: dict[Member, _Line] = {}
        self._due: dict[tuple[int, float], list[Lease]] = {}
        # Clients that start together renew at different times.
        self._phase = random.SystemRandom().uniform(0, 3600)

    def add(self, lease: Lease, sent_at: float, remaining: float) -> None:
        if lease.granted_ttl:
            self.leases[lease.id] = lease
            self._schedule([lease], sent_at, remaining)

    def _schedule(self, leases: list[Lease], sent_at: float, remaining: float) -> None:
        interval = max(remaining / 3, INTERVAL_MIN)
        # It takes 1.5 to 2.4 s to replace a leader that hangs. That should end before the lease is at risk.
        if 2 * interval >= 1.5 and len(self._cluster.members) > 1:
            interval = min(interval, max(2 * interval - 2.4, 0.2))
        # Rounded, so that leases with similar times share their slots.
        width = float(f"{3 * interval:.2g}") / 3 / SLOTS
        due = (sent_at + interval + self._phase) // width * width - self._phase
        slot = leases[0].cluster_id, due
        if slot not in self._due:
            self._due[slot] = []
            self._cluster.runner.loop.call_later(due - clock.now(), self._start, slot)
        self._due[slot] += leases

    def _start(self, slot: tuple[int, float]) -> None:
        # The loop may stop before a new task has started.
        if not self._cluster.runner.is_usable:
            return
        leases = sorted(self._due.pop(slot), key=_ID)
        for at in range(0, len(leases), BATCH_MAX):
            self._cluster.runner.spawn(self._renew(leases[at : at + BATCH_MAX]))

    def _living(self, leases: list[Lease]) -> list[Lease]:
        now, living = clock.now(), []
        for lease in leases:
            # The first tests are a shortcut for the last one, which is slower.
            if (lease.ended or lease.parent or now >= lease.deadline) and lease.loss():
                self.leases.pop(lease.id, None)
            else:
                living.append(lease)
        return living

    async def _renew(self, leases: list[Lease]) -> None:
        while leases := self._living(leases):
            ttl = min(map(_TTL, leases))
            try:
                leases = self._apply(leases, *await self._ask(leases, ttl))
            except TenureError as error:
                threat = Loss(Cause.UNANSWERED if isinstance(error, Unavailable) else Cause.REFUSED, str(error))
                for lease in leases:
                    lease.threat = threat
            if leases:
                await asyncio.sleep(min(PAUSE, ttl / 20))

    async def _ask(self, leases: list[Lease], ttl: float) -> tuple[float, wire.KeepAliveResponse]:
        request = wire.KeepAliveRequest(ids=list(map(_ID, leases)))

        async def attempt(member: Member) -> tuple[float, wire.KeepAliveResponse]:
            metadata = await member.metadata()
            if member not in self._lines or not self._lines[member].stream.is_open:
                self._lines[member] = _Line(member, metadata)
            sent_at = clock.now()
            response = await self._lines[member].ask(request)
            check_cluster(member, response.header.cluster_id, leases[0].cluster_id)
            return sent_at, response

        head_start = min(max(ttl / 18, 0.01), 1) + min(ttl / 50, 0.2)
        return await self._cluster.race(attempt, head_start, min(ttl / 2, 10))

    def _apply(self, leases: list[Lease], sent_at: float, response: wire.KeepAliveResponse) -> list[Lease]:
        """Moves the deadlines and schedules the next renewals. Returns the leases whose renewal was refused."""
        exceptions = {lease.id: lease for lease in response.exceptions}
        refused_ids, refused = set(response.refused), []
        renewed: defaultdict[float, list[Lease]] = defaultdict(list)
        for lease in leases:
            exception = exceptions.get(lease.id)
            if exception is None:
                renewed[lease.granted_ttl].append(lease)
            elif lease.id in refused_ids:
                lease.threat = Loss(Cause.REFUSED, "the user lacks the permission to renew it")
                refused.append(lease)
            elif exception.state == wire.STATE_UNSPECIFIED:
                lease.end(Loss(Cause.ENDED))
                self.leases.pop(lease.id, None)
            elif exception.state == wire.PENDING and not exception.claims and not exception.hidden:
                lease.end(Loss(Cause.UNCLAIMED))
                self.leases.pop(lease.id, None)
            else:
                renewed[exception.remaining_ms / 1000].append(lease)
        for remaining, group in renewed.items():
            deadline = clock.deadline(sent_at, remaining)
            with GUARD:
                now = clock.now()
                for lease in group:
                    if now < lease.deadline < deadline:
                        lease.threat = _LIFETIME_OVER if deadline >= lease.lifetime_end else _UNANSWERED
                        lease.deadline = deadline
            self._schedule(group, sent_at, remaining)
        return refused
