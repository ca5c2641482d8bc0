"""Renews leases in batches. It has no task or timer for each lease, so that 10,000 leases cost little."""

import asyncio
import logging
import random
from collections import defaultdict
from collections.abc import Callable
from operator import attrgetter

from .._net.cluster import Cluster
from .._net.hedge import PAUSE
from .._net.renewal_stream import RenewalStreams
from .._runtime import clock
from .._runtime.log import log
from .._wire import leases as wire
from ..errors import Cause, Loss, TenureError, Unavailable
from .hold import State
from .lease import LIFETIME_OVER, UNANSWERED, Lease, RenewalParams

BATCH_MAX = 10_000
# The time between two renewals has this many slots. A lease is renewed at the start of its slot: up to 15 % early.
SLOTS = 7
INTERVAL_MIN = 0.01

# With these, the loops over all leases run in C.
_ID, _PARAMS, _PARENT = attrgetter("id"), attrgetter("params"), attrgetter("parent")
_OWN_TTL, _GRANTED_TTL = attrgetter("own_ttl"), attrgetter("granted_ttl")
_DEADLINE = attrgetter("deadline")
_NOT_PERMITTED = Loss(Cause.REFUSED, "the user lacks the permission to renew it")


class Renewer:
    def __init__(self, cluster: Cluster) -> None:
        # The leases to revoke when the client is closed.
        self.leases: dict[int, Lease] = {}
        self.streams = RenewalStreams(cluster, "/tenure.v1.Leases/KeepAlive", wire.KeepAliveResponse)
        self._cluster = cluster
        self._due: dict[float, list[Lease]] = {}
        # Clients that start together renew at different times.
        self._phase = random.SystemRandom().uniform(0, 3600)

    def add(self, lease: Lease, sent_at: float, remaining: float) -> None:
        self.leases[lease.id] = lease
        self._schedule([lease], sent_at, remaining)

    def forget(self, lease: Lease) -> None:
        """A recovered lease has the ID of the lost one."""
        if self.leases.get(lease.id) is lease:
            del self.leases[lease.id]

    async def renew_now(self, lease: Lease, ttl_ms: int = 0) -> None:
        """An extra renewal, which can change the TTL. The regular one stays in time, because no deadline moves back."""
        params = lease.params._replace(ttl_ms=ttl_ms or lease.params.ttl_ms)
        if ttl_ms:
            lease.adaptation = None
            lease.params = params._replace(ttl_ms=round(lease.granted_ttl * 1000))
        if (await self._ask([lease], params, lease.ttl, self._cluster.timeout))[1]:
            raise TenureError(f"{lease.name} was not renewed: {_NOT_PERMITTED.detail}")
        lease.params = params

    def _schedule(self, leases: list[Lease], sent_at: float, remaining: float) -> None:
        interval = max(remaining / 3, INTERVAL_MIN)
        # It takes 1.5 to 2.4 s to replace a leader that hangs. That should end before the lease is at risk.
        # This also applies to a single endpoint, because it can be a proxy for several members.
        if 2 * interval >= 1.5:
            interval = min(interval, max(2 * interval - 2.4, 0.2))
        # Rounded, so that leases with similar times share their slots.
        width = float(f"{3 * interval:.2g}") / 3 / SLOTS
        due = (sent_at + interval + self._phase) // width * width - self._phase
        if due not in self._due:
            self._due[due] = []
            self._cluster.runner.loop.call_at(due, self._start, due)
        self._due[due] += leases

    def _start(self, due: float) -> None:
        # The loop may stop before a new task has started.
        if not self._cluster.runner.is_usable:
            return
        for leases in _grouped(sorted(self._due.pop(due), key=_ID), _PARAMS).values():
            for at in range(0, len(leases), BATCH_MAX):
                self._cluster.runner.spawn(self._renew(leases[at : at + BATCH_MAX]))

    async def _renew(self, leases: list[Lease]) -> None:
        began, params, has_failed = clock.now(), leases[0].params, False
        while leases := self._living(leases):
            ttl = min([min(map(_OWN_TTL, leases)), *(parent.ttl for parent in set(map(_PARENT, leases)) if parent)])
            may_wait = not has_failed and min(leases, key=_DEADLINE).state() is State.HELD
            try:
                renewed, leases = await self._ask(leases, params, ttl, min(ttl / 2, 10), may_wait=may_wait)
                for (sent_at, remaining), group in renewed.items():
                    self._schedule(group, sent_at, remaining)
                    if params.ttl_ms:
                        self._adapt(group, clock.now() - began)
            except TenureError as error:
                threat = Loss(Cause.UNANSWERED if isinstance(error, Unavailable) else Cause.REFUSED, str(error))
                for lease in leases:
                    lease.threat = threat
            if leases:
                if not has_failed:
                    log(logging.WARNING, "cannot renew %s: %s", _names(leases), leases[0].threat.detail)
                has_failed = True
                await asyncio.sleep(min(PAUSE, ttl / 20))

    def _adapt(self, leases: list[Lease], took: float) -> None:
        for lease in leases:
            if lease.adaptation and (ttl := lease.adaptation.next_ttl(lease.granted_ttl, took)) != lease.granted_ttl:
                lease.params = lease.params._replace(ttl_ms=round(ttl * 1000))
                if ttl > lease.granted_ttl:
                    self._cluster.runner.try_later(self._ask([lease], lease.params, lease.ttl, lease.ttl))

    def _living(self, leases: list[Lease]) -> list[Lease]:
        now, living, lost = clock.now(), [], []
        for lease in leases:
            # The first tests are a shortcut for the last one, which is slower.
            if (lease.ended or lease.parent or now >= lease.deadline) and lease.loss():
                lost.append(lease)
            else:
                living.append(lease)
        self.lose([lease for lease in lost if self.leases.get(lease.id) is lease], UNANSWERED)
        return living

    def lose(self, leases: list[Lease], loss: Loss) -> None:
        for lease in leases:
            lease.end(loss)
            self.forget(lease)
        if unwanted := [lease for lease in leases if lease.ended and lease.ended.cause is not Cause.RELEASED]:
            log(logging.WARNING, "lost %s: %s", _names(unwanted), unwanted[0].ended)

    async def _ask(
        self, leases: list[Lease], params: RenewalParams, ttl: float, limit: float, *, may_wait: bool = False
    ) -> tuple[dict[tuple[float, float], list[Lease]], list[Lease]]:
        """Moves the deadlines. Returns the renewed leases by the start and length of their time, and the refused ones."""
        by_ttl = {params.ttl_ms / 1000: leases} if params.ttl_ms else _grouped(leases, _GRANTED_TTL)
        expected_ms = round(max(by_ttl) * 1000)
        request = wire.KeepAliveRequest(
            ids=list(map(_ID, leases)), ttl_ms=params.ttl_ms, secret=params.secret, expected_ttl_ms=expected_ms
        )
        sent_at, response = await self.streams.ask(request, params.cluster_id, ttl, limit, may_wait=may_wait)
        exceptions = {lease.id: lease for lease in response.exceptions}
        renewed, refused = self._sort_out(by_ttl, exceptions, set(response.refused)) if exceptions else (by_ttl, [])
        for remaining, group in renewed.items():
            _extend(group, clock.deadline(sent_at, remaining), params.ttl_ms, exceptions)
        return {(sent_at, remaining): group for remaining, group in renewed.items()}, refused

    def _sort_out(
        self, by_ttl: dict[float, list[Lease]], exceptions: dict[int, wire.Lease], refused_ids: set[int]
    ) -> tuple[dict[float, list[Lease]], list[Lease]]:
        """Ends the lost leases. Returns the renewed ones by their remaining time, and the refused ones."""
        renewed: defaultdict[float, list[Lease]] = defaultdict(list)
        lost: defaultdict[Cause, list[Lease]] = defaultdict(list)
        refused = []
        for ttl, lease in ((ttl, lease) for ttl, leases in by_ttl.items() for lease in leases):
            exception = exceptions.get(lease.id)
            if exception is None:
                renewed[ttl].append(lease)
            elif lease.id in refused_ids:
                lease.threat = _NOT_PERMITTED
                refused.append(lease)
            elif exception.state == wire.STATE_UNSPECIFIED:
                lost[Cause.ENDED].append(lease)
            elif lease.token and exception.state == wire.PENDING and not exception.claims and not exception.hidden:
                lost[Cause.UNCLAIMED].append(lease)
            else:
                renewed[exception.remaining_ms / 1000].append(lease)
        for cause, group in lost.items():
            self.lose(group, Loss(cause))
        return renewed, refused


def _grouped[K](leases: list[Lease], key: Callable[[Lease], K]) -> dict[K, list[Lease]]:
    if len(keys := set(map(key, leases))) == 1:
        return {keys.pop(): leases}
    groups = defaultdict(list)
    for lease in leases:
        groups[key(lease)].append(lease)
    return groups


def _extend(leases: list[Lease], deadline: float, ttl_ms: int, exceptions: dict[int, wire.Lease]) -> None:
    now = clock.now()
    for lease in leases:
        if now < lease.deadline < deadline:
            lease.threat = LIFETIME_OVER if deadline >= lease.lifetime_end else UNANSWERED
            lease.deadline = deadline
    for lease in leases if ttl_ms or exceptions else ():
        exception = exceptions.get(lease.id)
        lease.note_ttl((exception.ttl_ms if exception else ttl_ms) or round(lease.granted_ttl * 1000))
        if exception and lease.on_exception:
            lease.on_exception(deadline, exception)


def _names(leases: list[Lease]) -> str:
    return leases[0].name + (f" and {len(leases) - 1} more" if len(leases) > 1 else "")
