"""The one implementation behind the clients for threads and for asyncio. Its coroutines run in the client's loop."""

import asyncio
import atexit
import contextlib
import os
import secrets
import socket
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from . import _arguments as arguments
from . import _kv as kv
from ._arguments import Text
from ._claim import Claim, by_age, is_in_queue
from ._clock import now
from ._cluster import HEAD_START, TXN, Cluster, check_cluster
from ._hold import Hold
from ._member import Member, Tls, connect
from ._reasons import of_refusal
from ._renewer import BATCH_MAX, Lease, Renewer
from ._runner import Runner, Work, check_forks, ignore
from ._watch import Watches
from ._wire import etcd
from ._wire import leases as wire
from .errors import (
    Cause,
    InvalidArgument,
    LeaseLost,
    LeaseNotFound,
    Loss,
    TenureError,
    Unavailable,
)

# How long the end of a client waits for its revokes, and a loss for its cause. Neither is necessary for safety.
COURTESY = 2.0
# A grant of this many bytes is below the server's default limit for requests.
GRANT_BYTES_MAX = 1_000_000

_CAUSES = {
    wire.End.NOT_RENEWED: Cause.EXPIRED,
    wire.End.REVOKED_BY_CLIENT: Cause.REVOKED,
    wire.End.PARENT_ENDED: Cause.PARENT_ENDED,
    wire.End.LIFETIME_OVER: Cause.LIFETIME_OVER,
}


class HasLease(Protocol):
    """A session of either client."""

    _core: "Core"

    @property
    def _lease(self) -> Lease: ...


@dataclass(frozen=True)
class LeaseSpec:
    """Describes a lease. All times are in seconds.

    ttl: at least 0.1. With None, a child needs no renewals, and ends with its parent.
    holder: a name for people. The default is PID@HOST.
    parent: a session that this one cannot outlive.
    keys: written with the grant, and deleted when the lease ends.
    resource: the lease holds this resource, or is refused with `ResourceHeld`.
    grace: how long the keys stay after the TTL has run out.
    lifetime: the lease ends after this time, even if it is renewed.
    """

    ttl: float | None = 10
    holder: str | None = None
    parent: HasLease | None = None
    keys: Mapping[str, Text] | Mapping[bytes, Text] = field(default_factory=dict[str, Text])
    resource: Text | None = None
    grace: float = 0
    lifetime: float | None = None


def _new_lease(spec: LeaseSpec, holder: str) -> wire.NewLease:
    if spec.ttl is None and spec.parent is None:
        raise InvalidArgument("only a lease with a parent can do without a ttl")
    if not isinstance(spec.holder, str | None) or not isinstance(spec.keys, Mapping):
        raise InvalidArgument("holder must be a str, and keys a dict")
    return wire.NewLease(
        # With an ID from the client, the grant is safe to repeat.
        id=secrets.randbits(63) or 1,
        ttl_ms=0 if spec.ttl is None else arguments.milliseconds("ttl", spec.ttl, 0.1),
        holder=holder if spec.holder is None else spec.holder,
        parent=spec.parent._lease.id if spec.parent else 0,
        keys=[wire.KeyValue(key=arguments.key(k), value=arguments.data("a value", v)) for k, v in spec.keys.items()],
        resource=b"" if spec.resource is None else arguments.name(spec.resource),
        only_if_free=spec.resource is not None,
        grace_ms=arguments.milliseconds("grace", spec.grace),
        lifetime_ms=0 if spec.lifetime is None else arguments.milliseconds("lifetime", spec.lifetime, 0.1),
    )


class Entry(Hold):
    """One holder of a claim. Re-entry adds another one, and the last one leaves the queue."""

    def __init__(self, claim: Claim, owns_lease: bool, again: Callable[[float], Work["Entry"]], timeout: float) -> None:
        super().__init__(claim)
        self.claim = claim
        self.owns_lease = owns_lease
        # Repeats the call that made this entry, with the time that is left of its timeout.
        self.again = again
        self.timeout = timeout
        self.is_released = False
        claim.holder_count += 1

    def check(self) -> None:
        if loss := self.loss():
            raise self.claim.error(loss)

    async def reenter(self) -> "Entry":
        self.check()
        return Entry(self.claim, self.owns_lease, lambda _: self.reenter(), self.timeout)

    async def txn(self, request: etcd.TxnRequest) -> kv.TxnResult:
        self.check()
        return await self.claim.txn(request)

    async def proclaim(self, value: Text) -> None:
        await self.txn(kv.txn([], [kv.Put(self.claim.key, arguments.candidate(value), lease=self.claim.lease.id)]))


class Core:
    def __init__(
        self, endpoints: str | Sequence[str], tls: Tls | None, user: str | None, password: str | None, timeout: float
    ) -> None:
        if isinstance(endpoints, str):
            endpoints = [endpoint.strip() for endpoint in endpoints.split(",")]
        if not isinstance(endpoints, Sequence) or not endpoints or not all(isinstance(e, str) for e in endpoints):
            raise InvalidArgument("endpoints must be a string like 'db-1:2379,db-2:2379', or a list of such addresses")
        if not isinstance(tls, Tls | None):
            raise InvalidArgument("tls must be like tenure.Tls(ca='ca.pem')")
        login = (user, password) if isinstance(user, str) and isinstance(password, str) else None
        if login is None and (user, password) != (None, None):
            raise InvalidArgument("pass both `user` and `password` as strings, or neither")
        arguments.milliseconds("timeout", timeout, 0.001)
        check_forks()
        channels = {endpoint: connect(endpoint, tls) for endpoint in endpoints}
        self.runner = Runner()
        members = [Member(self.runner, endpoint, channel, login, timeout) for endpoint, channel in channels.items()]
        self.cluster = Cluster(self.runner, members, timeout)
        self.watches = Watches(self.cluster)
        self._renewer = Renewer(self.cluster)
        self._holder = f"{os.getpid()}@{socket.gethostname()}"
        # Leases that may exist, but that nobody holds: their grant or their revoke has no answer yet.
        self._unsettled: set[int] = set()
        atexit.register(self.close)

    def close(self) -> None:
        """Revokes all sessions, and ends all threads. Does nothing in a forked process."""
        if self.runner.is_inside:
            threading.Thread(target=self.close, name="tenure-close", daemon=False).start()
        elif not self.runner.is_forked:
            self.runner.stop(self._revoke_all)
            for member in self.cluster.members:
                member.channel.close()
            atexit.unregister(self.close)

    async def _revoke_all(self) -> None:
        for lease in self._renewer.leases.values():
            lease.end(Loss(Cause.RELEASED, "the client was closed"))
        with contextlib.suppress(TenureError, TimeoutError):
            async with asyncio.timeout(COURTESY):
                await self._revoke([*self._renewer.leases, *self._unsettled], "the client was closed")

    async def txn(self, request: etcd.TxnRequest) -> kv.TxnResult:
        if kv.only_reads(request):
            response = await self.cluster.call(TXN, request, etcd.TxnResponse)
        else:
            response = await self.cluster.write(request)
        return kv.result(response, response.header.revision)

    async def grant(self, specs: Iterable[LeaseSpec]) -> list[Lease | TenureError]:
        batches: list[list[tuple[LeaseSpec, wire.NewLease]]] = []
        size = 0
        for spec in specs:
            if not isinstance(spec, LeaseSpec):
                raise InvalidArgument(f"a lease is described by a LeaseSpec, not by {type(spec).__name__}")
            if spec.parent is not None and (loss := self.lease_of(spec.parent).loss()):
                raise LeaseLost("the parent", loss)
            new = _new_lease(spec, self._holder)
            weight = max(new.ByteSize() + 4, max(1, len(new.keys) + bool(new.resource)) * GRANT_BYTES_MAX // BATCH_MAX)
            if not batches or size + weight > GRANT_BYTES_MAX:
                batches.append([])
                size = 0
            batches[-1].append((spec, new))
            size += weight
        results: list[Lease | TenureError] = []
        ids: list[int] = []

        async def undo(granting: asyncio.Task[None]) -> None:
            # A revoke that overtakes the grant would find nothing.
            await asyncio.wait([granting])
            await self._revoke(self._give_up(results) + ids[len(results) :], "the grant was given up")
            self._unsettled.difference_update(ids)

        async def grant(batch: list[tuple[LeaseSpec, wire.NewLease]]) -> None:
            results.extend(await self._grant(batch))

        for batch in batches:
            ids += (new.id for _, new in batch)
            self._unsettled.update(ids)
            granting = self.runner.spawn(grant(batch))
            granting.add_done_callback(ignore)
            try:
                await asyncio.wait([granting])
                granting.result()
            except BaseException:
                self.runner.spawn(undo(granting)).add_done_callback(ignore)
                raise
        self._unsettled.difference_update(ids)
        return results

    def lease_of(self, session: HasLease) -> Lease:
        owner = getattr(session, "_core", None)
        if owner is self:
            return session._lease
        if isinstance(owner, Core) and owner.runner.is_forked:
            owner.runner.check()
        raise InvalidArgument(f"{session!r} must be a session of this client")

    def _give_up(self, results: Sequence[Lease | TenureError]) -> list[int]:
        """Stops the renewals, and returns the IDs to revoke."""
        leases = [lease for lease in results if isinstance(lease, Lease)]
        for lease in leases:
            lease.end(Loss(Cause.RELEASED))
            self._renewer.leases.pop(lease.id, None)
            self._unsettled.add(lease.id)
        return [lease.id for lease in leases]

    async def _grant(self, batch: list[tuple[LeaseSpec, wire.NewLease]]) -> list[Lease | TenureError]:
        request = wire.GrantRequest(leases=[new for _, new in batch])

        async def attempt(member: Member) -> tuple[float, wire.GrantResponse]:
            await member.metadata()
            return now(), await member.call("/tenure.v1.Leases/Grant", request, wire.GrantResponse)

        sent_at, response = await self.cluster.race(attempt, HEAD_START, self.cluster.timeout)
        results: list[Lease | TenureError] = []
        for (spec, _), result in zip(batch, response.results, strict=True):
            if result.HasField("refusal"):
                results.append(of_refusal(result.refusal))
            elif result.lease.state == wire.STATE_UNSPECIFIED:
                results.append(LeaseNotFound("the lease ended before its grant was answered. Use a longer ttl."))
            else:
                lease = Lease(
                    result.lease, response.header.cluster_id, sent_at, spec.parent._lease if spec.parent else None
                )
                self._renewer.add(lease, sent_at, result.lease.remaining_ms / 1000)
                results.append(lease)
        return results

    async def session(self, spec: LeaseSpec) -> Lease:
        (result,) = await self.grant([spec])
        if isinstance(result, TenureError):
            raise result
        return result

    async def revoke(self, results: Sequence[Lease | TenureError], reason: str = "") -> None:
        """Stops the renewals at once. The revoke goes on even if the caller is cancelled."""
        if not isinstance(reason, str) or len(reason.encode()) > 256:
            raise InvalidArgument("a reason must be a str of at most 256 bytes")
        leases = [lease for lease in results if isinstance(lease, Lease)]
        self._give_up(leases)
        for cluster_id in {lease.cluster_id for lease in leases}:
            ids = [lease.id for lease in leases if lease.cluster_id == cluster_id]
            task = self.runner.spawn(self._revoke(ids, reason, cluster_id))
            task.add_done_callback(ignore)
            await asyncio.wait([task])
            task.result()

    async def end(self, lease: Lease, reason: str = "") -> None:
        """Revokes a lease if the cluster answers. Otherwise, it expires."""
        with contextlib.suppress(Unavailable):
            await self.revoke([lease], reason)

    async def _revoke(self, ids: list[int], reason: str, cluster_id: int | None = None) -> None:
        async def attempt(member: Member) -> None:
            for at in range(0, len(ids), BATCH_MAX):
                request = wire.RevokeRequest(ids=ids[at : at + BATCH_MAX], reason=reason)
                found = (await member.call("/tenure.v1.Leases/Revoke", request, wire.RevokeResponse)).header.cluster_id
                check_cluster(member, found, cluster_id or found)

        try:
            await self.cluster.race(attempt, HEAD_START, self.cluster.timeout)
        finally:
            self._unsettled.difference_update(ids)

    async def explain(self, hold: Hold, lease: Lease) -> Loss | None:
        """The loss, with the cause that the cluster has recorded if it answers soon."""
        loss = hold.loss()
        if loss and loss.cause in (Cause.ENDED, Cause.UNCLAIMED, Cause.UNANSWERED):
            with contextlib.suppress(TenureError, TimeoutError):
                async with asyncio.timeout(COURTESY):
                    request = wire.ListRequest(ids=[lease.id], ended=True)
                    for ended in (await self.cluster.call("/tenure.v1.Leases/List", request, wire.ListResponse)).leases:
                        return Loss(_CAUSES.get(ended.end.cause, Cause.ENDED), ended.end.reason or loss.detail)
                    if isinstance(hold, Entry) and loss.cause is Cause.UNCLAIMED:
                        return Loss(loss.cause, await hold.claim.break_reason())
        return loss

    async def lock(self, lease: Lease, name: Text, value: Text, timeout: float | None) -> Entry:
        claim = Claim(self.watches, lease, arguments.name(name))
        candidate, patience = arguments.candidate(value), arguments.timeout(timeout)
        await claim.acquire(candidate, patience)
        return Entry(claim, False, lambda left: self.lock(lease, name, value, left), patience)

    async def lock_alone(self, name: Text, spec: LeaseSpec, timeout: float | None) -> Entry:
        """Takes a lock with a lease of its own."""
        encoded, patience = arguments.name(name), arguments.timeout(timeout)
        claim = Claim(self.watches, await self.session(spec), encoded)
        try:
            await claim.acquire(b"", patience)
        except BaseException:
            self.runner.spawn(self.end(claim.lease)).add_done_callback(ignore)
            raise
        return Entry(claim, True, lambda left: self.lock_alone(name, spec, left), patience)

    async def release(self, entry: Entry) -> None:
        """Raises if the lock was lost before. If no member answers, the deletion goes on in the background."""
        if entry.is_released:
            return
        claim, was_lost = entry.claim, entry.loss() is not None
        entry.is_released = True
        entry.end(Loss(Cause.RELEASED))
        claim.holder_count -= 1
        try:
            if claim.holder_count == 0:
                leaving = claim.leave()
                await asyncio.wait([leaving], timeout=COURTESY if was_lost else self.cluster.timeout)
                if not was_lost and leaving.done() and not leaving.result():
                    was_lost, entry.ended = True, Loss(Cause.UNCLAIMED)
            loss = await self.explain(entry, claim.lease) if was_lost else None
        finally:
            if entry.owns_lease and claim.holder_count == 0:
                self.runner.spawn(self.end(claim.lease)).add_done_callback(ignore)
        if loss:
            raise claim.error(loss)

    async def leader(self, name: Text) -> tuple[kv.KeyValue | None, int]:
        """The first claim, and the revision of the read."""
        encoded = arguments.name(name)
        for limit in 1, 0:
            response = await self.cluster.read(by_age(encoded, "ASCEND", limit))
            leader = next((kv.key_value(claim) for claim in response.kvs if is_in_queue(encoded, claim)), None)
            if leader or not response.kvs:
                break
        return leader, response.header.revision

    async def next_leader(self, name: Text, known: kv.KeyValue | None) -> kv.KeyValue | None:
        """Waits until the leader or its value differs from the known one."""
        everyone = arguments.span(arguments.name(name) + b"/", prefix=True)
        while True:
            with contextlib.suppress(Unavailable):
                leader, revision = await self.leader(name)
                if leader != known:
                    return leader
                await self.watches.changed([(leader.key, b"") if leader else everyone], revision)
