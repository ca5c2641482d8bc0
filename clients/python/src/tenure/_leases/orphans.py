"""Revokes orphans: child leases without a TTL that exist although no caller holds them.

A member that hangs can apply a grant after the client has repeated it elsewhere, and has revoked the lease. That
lease would last as long as its parent.
"""

import asyncio
import contextlib

from .._net.cluster import Cluster
from .._runtime.runner import Shared
from .._wire import leases as wire
from ..errors import TenureError
from .lease import Lease
from .monitor import INTERVAL_MAX
from .renewer import BATCH_MAX
from .revoker import Revoker
from .table import list_all


class Orphans:
    def __init__(self, cluster: Cluster, revoker: Revoker) -> None:
        self._cluster = cluster
        self._revoker = revoker
        # The parent of each ID, and its lease if the program got it. Only a grant without an answer adds entries.
        self._children: dict[int, tuple[Lease, Lease | None]] = {}
        self._sweeping = Shared(cluster.runner, self._sweep)

    def add(self, lease_id: int, parent: Lease, lease: Lease | None) -> None:
        self._children[lease_id] = parent, lease
        self._sweeping.start()

    async def _sweep(self) -> None:
        while self._children:
            await asyncio.sleep(INTERVAL_MAX)
            self._children = {lease_id: pair for lease_id, pair in self._children.items() if not pair[0].loss()}
            ids = [lease_id for lease_id, (_, lease) in self._children.items() if not lease or lease.loss()]
            for at in range(0, len(ids), BATCH_MAX):
                with contextlib.suppress(TenureError):
                    found = await list_all(self._cluster, wire.ListRequest(ids=ids[at : at + BATCH_MAX]))
                    await self._revoker.send([lease.id for lease in found], "its grant arrived late", is_own=True)
