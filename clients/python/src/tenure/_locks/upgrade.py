"""Makes a shared claim exclusive, and shared again. It keeps its place in the queue, and only its value changes."""

import asyncio
from collections.abc import Collection, Sequence

from .. import _kv as kv
from .._net.hedge import PAUSE
from .._wire import etcd
from ..errors import LockTimeout, TenureError
from . import queue
from .claim import Claim

# How often the queue may change between the read and the write of an upgrade.
_ATTEMPTS_MAX = 8


async def upgrade(claim: Claim, own_keys: Collection[bytes]) -> int:
    """Returns the revision of its write. Other claims with `own_keys` belong to the caller, and may hold the lock too."""
    name = claim.request.name
    for _ in range(_ATTEMPTS_MAX):
        read = await claim.if_exists([etcd.RequestOp(request_range=queue.by_age(name, "ASCEND", 0))])
        claims = [key for key in read.responses[0].response_range.kvs if queue.is_in_queue(name, key)]
        if not (conditions := _while_alone(claim, claims, own_keys, read.header.revision)):
            break
        if revision := await _set_value(claim, conditions, b""):
            return revision
    raise refusal(claim)


def refusal(claim: Claim) -> LockTimeout:
    return LockTimeout(f"cannot upgrade {claim.request.title}, because others hold it too. Release it first.")


async def downgrade(claim: Claim, upgraded_at: int) -> None:
    """Tries for as long as the claim lasts. Until then, the claim only excludes too much."""
    while not claim.loss():
        try:
            await _set_value(claim, [kv.Compare.mod_revision(claim.key, "==", upgraded_at)], queue.SHARED)
            return
        except TenureError:
            await asyncio.sleep(10 * PAUSE)


def _while_alone(
    claim: Claim, claims: Sequence[etcd.KeyValue], own_keys: Collection[bytes], revision: int
) -> list[kv.Compare]:
    """The conditions under which the caller stays the only holder. Empty if there is another one."""
    if not claims or claims[0].key != claim.key:
        return []
    # A late copy of the write must not undo a downgrade.
    unchanged = kv.Compare.mod_revision(claim.key, "==", claims[0].mod_revision)
    if claims[0].value != queue.SHARED:
        # An earlier attempt has been applied, or a downgrade has not.
        return [unchanged]
    if other := next((other for other in claims if other.key not in own_keys), None):
        # A waiter keeps all later readers waiting.
        is_holder = other.value == queue.SHARED
        return [] if is_holder else [unchanged, kv.Compare.mod_revision(other.key, "==", other.mod_revision)]
    start, end = queue.below(claim.request.name)
    no_new_key = kv.Compare.create_revision(start, "<", revision + 1)
    no_new_key._wire.range_end = end
    return [unchanged, no_new_key]


async def _set_value(claim: Claim, conditions: Sequence[kv.Compare], value: bytes) -> int:
    """Returns the revision of the write, or 0 if a condition does not hold."""
    write = kv.txn(conditions, [kv.Put(claim.key, value, keep_lease=True)])
    response = await claim.if_exists([etcd.RequestOp(request_txn=write)])
    return response.header.revision if response.responses[0].response_txn.succeeded else 0
