"""Compares the number of permits that a lock call asks for with the number that the key NAME stores.

After a resize, deployed programs still ask for an earlier number. They are accepted, and use the stored one.
"""

from .. import _kv as kv
from .._net.cluster import TXN, Cluster
from .._wire import etcd
from ..errors import Compacted, InvalidArgument
from .queue import Request, number

# Each earlier value costs a read. With a longer history, any number is accepted.
STEPS_MAX = 16
# Names can come from data. A forgotten result only costs these reads again.
ACCEPTED_MAX = 10_000


class Permits:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        # The name, the create revision of its key, and the number that was asked for.
        self._accepted: set[tuple[bytes, int, int]] = set()

    async def stored(self, request: Request) -> int:
        """The number that applies. The first caller stores it, and the key outlives the holders."""
        name, asked = request.name, request.permits
        txn = kv.txn([kv.Compare.create_revision(name, "==", 0)], [kv.Put(name, str(asked))], [kv.Get(name)])
        response = await self._cluster.call(TXN, txn, etcd.TxnResponse, self._cluster.for_leases)
        if response.succeeded:
            return asked
        (key,) = response.responses[0].response_range.kvs
        permits, accepted = number([key]), (name, key.create_revision, asked)
        if permits == asked or (permits and accepted in self._accepted):
            return permits
        if not permits:
            raise _other_data(name)
        if not await self._may_have_had(key, asked):
            raise InvalidArgument(f"{request.title} has {permits} permits, not {asked}. `resize` sets the number.")
        if len(self._accepted) >= ACCEPTED_MAX:
            self._accepted.pop()
        self._accepted.add(accepted)
        return permits

    async def resize(self, name: bytes, permits: int) -> None:
        stored = (await self._cluster.read(etcd.RangeRequest(key=name))).kvs
        if stored and not number(stored):
            raise _other_data(name)
        await self._cluster.write(kv.txn([], [kv.Put(name, str(permits))]))

    async def _may_have_had(self, key: etcd.KeyValue, permits: int) -> bool:
        if key.version - 1 > STEPS_MAX:
            return True
        while key.version > 1:
            earlier = etcd.RangeRequest(key=key.key, revision=key.mod_revision - 1)
            try:
                found = (await self._cluster.read(earlier, self._cluster.for_leases)).kvs
            except Compacted:
                return True
            # An imported key has no history.
            if not found or number(found) == permits:
                return True
            key = found[0]
        return False


def _other_data(name: bytes) -> InvalidArgument:
    key = name.decode(errors="replace")
    return InvalidArgument(f"the key {key!r} has another value. Choose another name for the semaphore.")
