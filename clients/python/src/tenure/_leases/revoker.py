"""Revokes leases. A revoke that fails is repeated for as long as one of its leases may exist."""

import asyncio
import logging
from collections.abc import Sequence

from .._net.cluster import Cluster, check_cluster
from .._net.member import Member
from .._runtime.clock import now
from .._runtime.log import log
from .._runtime.runner import ignore
from .._wire import leases as wire
from ..errors import LoginFailed, PermissionDenied, TenureError, Unavailable
from .renewer import BATCH_MAX

RETRY_PAUSE = 0.5
# An operator may restore the permission or the password.
REFUSAL_PAUSE = 2


class Revoker:
    def __init__(self, cluster: Cluster, secret: str) -> None:
        # Leases that may exist, but that nobody holds: their grant or their revoke has no answer yet.
        self.unsettled: set[int] = set()
        self._cluster = cluster
        self._secret = secret

    def release(self, ids: Sequence[int], reason: str, cluster_id: int, time_left: float) -> asyncio.Future[None]:
        """Returns the outcome of the first attempt. The leases end by themselves after `time_left`."""
        end, first_attempt = now() + time_left, self._cluster.runner.loop.create_future()
        first_attempt.add_done_callback(ignore)
        self.unsettled.update(ids)

        async def retry() -> None:
            while True:
                try:
                    await self.send(ids, reason, cluster_id, is_own=True)
                    break
                except TenureError as error:
                    if not first_attempt.done():
                        log(logging.WARNING, "cannot revoke the lease %016x: %s", ids[0], error)
                        first_attempt.set_exception(error)
                    # Leases gain time in an outage, so only an answer shows that their time is over.
                    may_pass = isinstance(error, PermissionDenied | LoginFailed) and now() <= end
                    if not may_pass and not isinstance(error, Unavailable):
                        break
                    await asyncio.sleep(RETRY_PAUSE if isinstance(error, Unavailable) else REFUSAL_PAUSE)
            self.unsettled.difference_update(ids)
            if not first_attempt.done():
                first_attempt.set_result(None)

        self._cluster.runner.spawn(retry())
        return first_attempt

    async def send(self, ids: Sequence[int], reason: str, cluster_id: int = 0, *, is_own: bool) -> None:
        """With a `cluster_id` of 0, any cluster counts."""

        async def attempt(member: Member) -> None:
            for at in range(0, len(ids), BATCH_MAX):
                request = wire.RevokeRequest(ids=ids[at : at + BATCH_MAX], reason=reason)
                if is_own:
                    request.release, request.secret = True, self._secret
                found = (await member.call("/tenure.v1.Leases/Revoke", request, wire.RevokeResponse)).header.cluster_id
                check_cluster(member, found, cluster_id or found)

        if ids:
            await self._cluster.ask(attempt, self._cluster.for_leases)
