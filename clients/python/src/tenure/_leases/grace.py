"""Recovers a lease that was not renewed in time. That is possible during its grace period: an optional time after
the TTL in which the cluster still keeps the lease and its keys. See "Grace periods" in clients/spec/README.md.
"""

import asyncio
import contextlib

from .. import _kv as kv
from .._net.cluster import TXN, Cluster
from .._wire import etcd
from .._wire import leases as wire
from ..errors import Cause, InvalidArgument, LeaseLost, Loss, PermissionDenied, Unavailable
from .grants import Leases
from .lease import Lease
from .table import list_all


async def recover(leases: Leases, lost: Lease) -> Lease:
    if not lost.grace:
        raise InvalidArgument("only a lease with a grace period can be recovered. Pass `grace` to LeaseSpec.")
    if (loss := await lost.lost()).cause is Cause.RELEASED:
        raise LeaseLost(lost.name, loss)
    while True:
        lease = await _renew(leases, lost)
        try:
            with contextlib.suppress(Unavailable):
                await _delete_claims(leases.cluster, lease.id)
                if not lease.loss():
                    return lease
        except BaseException:
            leases.let_go(lease)
            raise
        leases.let_go(lease)


async def _renew(leases: Leases, lost: Lease) -> Lease:
    """Tries until the cluster answers. The result is being renewed."""
    ttl_ms = round(lost.granted_ttl * 1000)
    request = wire.KeepAliveRequest(ids=[lost.id], secret=lost.params.secret, expected_ttl_ms=ttl_ms)
    while True:
        if lost.parent and (loss := lost.parent.loss()):
            raise LeaseLost("the parent", loss)
        with contextlib.suppress(Unavailable):
            sent_at, response = await leases.renewer.streams.ask(request, lost.params.cluster_id, lost.ttl, lost.ttl)
            if not response.refused:
                break
        await asyncio.sleep(min(lost.ttl / 24, 1))
    remaining_ms = ttl_ms
    for exception in response.exceptions:
        if exception.state == wire.STATE_UNSPECIFIED:
            raise LeaseLost(lost.name, Loss(Cause.ENDED))
        remaining_ms = exception.remaining_ms
    if (other := leases.renewer.leases.get(lost.id)) and not other.loss():
        raise InvalidArgument(f"{lost.name} was already recovered. Use the session that `recover` has returned.")
    lease = lost.revived(sent_at, remaining_ms / 1000)
    leases.renewer.add(lease, sent_at, remaining_ms / 1000)
    leases.tell_witness(lease, has_lock=False)
    return lease


async def _delete_claims(cluster: Cluster, lease_id: int) -> None:
    """The holder has stopped its work, so its locks must pass on. So must those of children that share its deadline."""
    leases = await list_all(cluster, wire.ListRequest(ids=[lease_id]))
    while leases:
        lease = leases.pop()
        if lease.hidden:
            raise PermissionDenied("the user may not see the lease, and so cannot give up its locks")
        for claim in lease.claims:
            request = kv.deletion(kv.claim_key(claim.resource, lease.id), claim.token)
            await cluster.call(TXN, request, etcd.TxnResponse, cluster.for_leases)
        below = await list_all(cluster, wire.ListRequest(parent=lease.id))
        leases += (child for child in below if child.parent == lease.id and not child.ttl_ms)
