"""Grants leases, hands them to the renewer, and ends them."""

import asyncio
import contextlib
import math
import secrets
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from .._net.member import Member
from .._net.reasons import of_refusal
from .._runtime.clock import now
from .._runtime.runner import outcome
from .._watch import Watches
from .._wire import leases as wire
from ..errors import Cause, InvalidArgument, LeaseLost, LeaseNotFound, Loss, TenureError, Unavailable
from .lease import Adaptation, Lease, Terms
from .renewer import BATCH_MAX, Renewer
from .revoker import Revoker
from .sentry import Sentry

# A grant of this many bytes is below the server's default limit for requests.
GRANT_BYTES_MAX = 1_000_000


@dataclass(frozen=True)
class Wish:
    new: wire.NewLease
    parent: Lease | None = None
    adaptation: Adaptation | None = None
    # The caller notices by itself if the lease ends.
    is_watched: bool = False


class Leases:
    def __init__(self, watches: Watches) -> None:
        self.cluster = watches.cluster
        # The holder-only leases of a client share it, so that they can share their renewals.
        self._secret = secrets.token_hex(16)
        self.renewer = Renewer(self.cluster)
        self.revoker = Revoker(self.cluster, self._secret)
        self._sentry = Sentry(watches, self.renewer, lambda leases: self.give_up(leases, "its claim was deleted"))

    async def hold(self, wish: Wish) -> Lease:
        (result,) = await self.grant([wish])
        if isinstance(result, TenureError):
            raise result
        return result

    async def grant(self, wishes: Sequence[Wish]) -> list[Lease | TenureError]:
        """After an error or a cancellation, it revokes what it may have granted."""
        for wish in wishes:
            if wish.parent and (loss := wish.parent.loss()):
                raise LeaseLost("the parent", loss)
            wish.new.id, wish.new.parent = _new_id(), wish.parent.id if wish.parent else 0
            wish.new.secret = self._secret if wish.new.holder_only else ""
        results: list[Lease | TenureError] = []

        async def grant(batch: list[Wish]) -> None:
            results.extend(await self._grant(batch))

        async def undo(granting: asyncio.Task[None], batch: list[Wish]) -> None:
            # A revoke that overtakes the grant would find nothing.
            await asyncio.wait([granting])
            self.give_up([lease for lease in results if isinstance(lease, Lease)], "the grant was given up")
            if not granting.cancelled() and isinstance(granting.exception(), Unavailable):
                left = max(_time_left(wish.new.ttl_ms / 1000, wish.new.grace_ms / 1000) for wish in batch)
                self.revoker.release([wish.new.id for wish in batch], "the grant was given up", 0, left)

        for batch in _batches(wishes):
            self.revoker.unsettled.update(wish.new.id for wish in batch)
            granting = self.cluster.runner.try_later(grant(batch))
            try:
                await outcome(granting)
            except BaseException:
                self.cluster.runner.try_later(undo(granting, batch))
                raise
        return results

    async def _grant(self, batch: list[Wish]) -> list[Lease | TenureError]:
        ids = [wish.new.id for wish in batch]
        try:
            sent_at, response = await self._send([wish.new for wish in batch])
        except TenureError as error:
            if not isinstance(error, Unavailable):
                self.revoker.unsettled.difference_update(ids)
            raise
        self.revoker.unsettled.difference_update(ids)
        results: list[Lease | TenureError] = []
        # With fewer objects, renewals miss the CPU's cache less often.
        shared: dict[Terms, Terms] = {}
        for wish, result in zip(batch, response.results, strict=True):
            if result.HasField("refusal"):
                results.append(of_refusal(result.refusal))
            elif result.lease.state == wire.STATE_UNSPECIFIED:
                results.append(LeaseNotFound("the lease ended before its grant was answered. Use a longer ttl."))
            else:
                terms = Terms(response.header.cluster_id, wish.new.secret, wish.new.ttl_ms if wish.adaptation else 0)
                lease = Lease(result.lease, shared.setdefault(terms, terms), sent_at, wish.parent)
                lease.adaptation = wish.adaptation
                if lease.granted_ttl:
                    self.renewer.add(lease, sent_at, result.lease.remaining_ms / 1000)
                if not wish.is_watched:
                    self._sentry.add(lease, wish.new.resource)
                results.append(lease)
        return results

    async def _send(self, leases: list[wire.NewLease]) -> tuple[float, wire.GrantResponse]:
        # Older servers would ignore these fields in `Grant`.
        kind = "Reserved" if any(new.reserved for new in leases) else ""
        kind = "HolderOnly" if any(new.holder_only for new in leases) else kind
        request = wire.GrantRequest(leases=leases)

        async def attempt(member: Member) -> tuple[float, wire.GrantResponse]:
            await member.prepare(member.calls)
            return now(), await member.call(f"/tenure.v1.Leases/Grant{kind}", request, wire.GrantResponse)

        return await self.cluster.ask(attempt, self.cluster.for_leases)

    async def grant_unheld(self, new: wire.NewLease) -> tuple[int, int]:
        """Grants a lease that nobody renews. Returns its ID and the revision."""
        new.id = new.id or _new_id()
        _, response = await self._send([new])
        if response.results[0].HasField("refusal"):
            raise of_refusal(response.results[0].refusal)
        return new.id, response.header.revision

    async def confirm(self, lease: Lease) -> None:
        """Asks the cluster now whether the lease is lost."""
        await self._sentry.check([lease])

    def let_go(self, lease: Lease, detail: str = "") -> None:
        """Stops the renewals, also those after a recovery."""
        lease.end(Loss(Cause.RELEASED, detail))
        if current := self.renewer.leases.pop(lease.id, None):
            current.end(Loss(Cause.RELEASED, detail))

    def give_up(self, leases: Sequence[Lease], reason: str = "") -> list[asyncio.Future[None]]:
        """Stops the renewals, and revokes the leases in the background. Returns the first attempts."""
        attempts = []
        for cluster_id in {lease.terms.cluster_id for lease in leases}:
            group = [lease for lease in leases if lease.terms.cluster_id == cluster_id]
            # After its TTL was shortened, a lease can have more time left.
            left = max(
                _time_left(lease.granted_ttl and max(lease.granted_ttl, lease.remaining()), lease.grace)
                for lease in group
            )
            for lease in group:
                self.let_go(lease)
            attempts.append(self.revoker.release([lease.id for lease in group], reason, cluster_id, left))
        return attempts

    async def revoke(self, leases: Sequence[Lease], reason: str) -> None:
        """Raises if the first attempt fails. The revoke goes on then, and after a cancellation."""
        if not isinstance(reason, str) or len(reason.encode()) > 256:
            raise InvalidArgument("a reason must be a str of at most 256 bytes")
        for attempt in self.give_up(leases, reason):
            await asyncio.shield(attempt)

    async def close(self, patience: float) -> None:
        ids = {*self.renewer.leases, *self.revoker.unsettled}
        for lease in list(self.renewer.leases.values()):
            self.let_go(lease, "the client was closed")
        with contextlib.suppress(TenureError, TimeoutError):
            async with asyncio.timeout(patience):
                await self.revoker.send(list(ids), "the client was closed", is_own=True)


def _new_id() -> int:
    """With an ID from the client, a grant is safe to repeat."""
    return secrets.randbits(63) or 1


def _time_left(ttl: float, grace: float) -> float:
    """A child without a TTL never expires while its parent is renewed."""
    return ttl + grace if ttl else math.inf


def _batches(wishes: Sequence[Wish]) -> Iterator[list[Wish]]:
    batch, size = list[Wish](), 0
    for wish in wishes:
        key_count = max(1, len(wish.new.keys) + bool(wish.new.resource))
        weight = max(wish.new.ByteSize() + 4, key_count * GRANT_BYTES_MAX // BATCH_MAX)
        if batch and size + weight > GRANT_BYTES_MAX:
            yield batch
            batch, size = [], 0
        batch.append(wish)
        size += weight
    if batch:
        yield batch
