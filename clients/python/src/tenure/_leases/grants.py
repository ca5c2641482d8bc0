"""Grants leases, hands them to the renewer, and ends them."""

import asyncio
import contextlib
import math
import secrets
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from .. import _arguments as arguments
from .._net.reasons import of_refusal
from .._net.writes import Write
from .._runtime.runner import closed, outcome
from .._watch import Watches
from .._wire import leases as wire
from ..errors import Cause, Closed, InvalidArgument, LeaseLost, LeaseNotFound, Loss, TenureError, Unavailable
from .lease import Adaptation, Lease, RenewalParams
from .monitor import LeaseMonitor
from .orphans import Orphans
from .renewer import BATCH_MAX, Renewer
from .revoker import Revoker
from .witness import Witness, WitnessRequest, warn_of_ttl

# A grant of this many bytes is below the server's default limit for requests.
GRANT_BYTES_MAX = 1_000_000
_GRANT = "/tenure.v1.Leases/Grant"


@dataclass(frozen=True)
class GrantSpec:
    new: wire.NewLease
    parent: Lease | None = None
    adaptation: Adaptation | None = None
    # The caller notices by itself if the lease ends.
    is_watched: bool = False
    witness_request: WitnessRequest | None = None

    def witnessed(self, address: str = "", *, waits_for_lock: bool = False) -> GrantSpec:
        """Lets the agent end the lease when this process has exited, and the address refuses connections."""
        return replace(self, witness_request=WitnessRequest.add_to(self.new, address, waits_for_lock))


class _Grant(Write[wire.GrantResponse]):
    def __init__(self, leases: list[wire.NewLease], is_closed: Callable[[], bool]) -> None:
        super().__init__(_GRANT, wire.GrantRequest(leases=leases), wire.GrantResponse)
        # A cancellation needs several turns of the loop to reach an attempt.
        self.is_withdrawn = False
        self._is_closed = is_closed

    def check(self) -> None:
        if self.is_withdrawn or self._is_closed():
            raise closed()


class Leases:
    def __init__(self, watches: Watches) -> None:
        self.cluster = watches.cluster
        # The holder-only leases of a client share it, so that they can share their renewals.
        self._secret = secrets.token_hex(16)
        self.renewer = Renewer(self.cluster)
        self.revoker = Revoker(self.cluster, self._secret)
        self._monitor = LeaseMonitor(
            watches, self.renewer, lambda leases: self.give_up(leases, "its claim was deleted")
        )
        self._orphans = Orphans(self.cluster, self.revoker)
        self._witness = Witness()
        self._granting: set[asyncio.Task[None]] = set()
        self._is_closed = False

    async def hold(self, grant_spec: GrantSpec) -> Lease:
        (result,) = await self.grant([grant_spec])
        if isinstance(result, TenureError):
            raise result
        return result

    async def grant(self, grant_specs: Sequence[GrantSpec]) -> list[Lease | TenureError]:
        """After an error or a cancellation, it revokes what it may have granted."""
        for grant_spec in grant_specs:
            if grant_spec.parent and (loss := grant_spec.parent.loss()):
                raise LeaseLost("the parent", loss)
            grant_spec.new.id, grant_spec.new.parent = _new_id(), grant_spec.parent.id if grant_spec.parent else 0
            grant_spec.new.secret = self._secret if grant_spec.new.holder_only else ""
        results: list[Lease | TenureError] = []

        async def grant(batch: list[GrantSpec], attempts: _Grant) -> None:
            try:
                results.extend(await self._grant(batch, attempts))
            finally:
                if attempts.unanswered_count:
                    self._expect_late_copies(batch, results)

        async def undo(granting: asyncio.Task[None], batch: list[GrantSpec], attempts: _Grant) -> None:
            # A revoke that overtakes the grant would find nothing.
            if not attempts.sent_count:
                attempts.is_withdrawn = True
                granting.cancel()
            await asyncio.wait([granting])
            self.give_up([lease for lease in results if isinstance(lease, Lease)], "the grant was given up")
            ids = [grant_spec.new.id for grant_spec in batch]
            if not attempts.sent_count:
                self.revoker.unsettled.difference_update(ids)
            elif granting.cancelled() or isinstance(granting.exception(), Unavailable):
                left = max(
                    _time_left(grant_spec.new.ttl_ms / 1000, grant_spec.new.grace_ms / 1000) for grant_spec in batch
                )
                self.revoker.release(ids, "the grant was given up", 0, left)

        for batch in _batches(grant_specs):
            self.revoker.unsettled.update(grant_spec.new.id for grant_spec in batch)
            attempts = _Grant([grant_spec.new for grant_spec in batch], lambda: self._is_closed)
            granting = self.cluster.runner.try_later(grant(batch, attempts))
            self._granting.add(granting)
            granting.add_done_callback(self._granting.discard)
            try:
                await outcome(granting)
            except BaseException:
                if not self._is_closed:
                    self.cluster.runner.try_later(undo(granting, batch, attempts))
                raise
        return results

    def _expect_late_copies(self, batch: list[GrantSpec], results: list[Lease | TenureError]) -> None:
        held = {lease.id: lease for lease in results if isinstance(lease, Lease)}
        for grant_spec in batch:
            if grant_spec.parent and not grant_spec.new.ttl_ms:
                self._orphans.add(grant_spec.new.id, grant_spec.parent, held.get(grant_spec.new.id))

    async def _grant(self, batch: list[GrantSpec], attempts: _Grant) -> list[Lease | TenureError]:
        ids = [grant_spec.new.id for grant_spec in batch]
        writes_keys = any(grant_spec.new.keys or grant_spec.new.resource for grant_spec in batch)
        try:
            sent_at, response = await self.cluster.grant(attempts, with_id=writes_keys)
        except TenureError as error:
            if not isinstance(error, Unavailable | Closed):
                self.revoker.unsettled.difference_update(ids)
            raise
        if self._is_closed:
            raise closed()
        self.revoker.unsettled.difference_update(ids)
        results: list[Lease | TenureError] = []
        # With fewer objects, renewals miss the CPU's cache less often.
        shared: dict[RenewalParams, RenewalParams] = {}
        for grant_spec, result in zip(batch, response.results, strict=True):
            if result.HasField("refusal"):
                results.append(of_refusal(result.refusal))
            elif result.lease.state == wire.STATE_UNSPECIFIED:
                results.append(LeaseNotFound("the lease ended before its grant was answered. Use a longer ttl."))
            else:
                params = RenewalParams(
                    response.header.cluster_id,
                    grant_spec.new.secret,
                    grant_spec.new.ttl_ms if grant_spec.adaptation else 0,
                )
                lease = Lease(result.lease, shared.setdefault(params, params), sent_at, grant_spec.parent)
                lease.adaptation = grant_spec.adaptation
                if lease.granted_ttl:
                    self.renewer.add(lease, sent_at, result.lease.remaining_ms / 1000)
                if result.lease.has_release_token:
                    lease.witness_request = grant_spec.witness_request
                    self.tell_witness(lease, has_lock=bool(grant_spec.new.resource))
                elif grant_spec.witness_request:
                    warn_of_ttl("the cluster is too old for release tokens")
                if not grant_spec.is_watched:
                    self._monitor.add(lease, grant_spec.new.resource)
                results.append(lease)
        return results

    def tell_witness(self, lease: Lease, *, has_lock: bool) -> None:
        if (request := lease.witness_request) and (has_lock or not request.waits_for_lock) and not lease.is_witnessed:
            lease.is_witnessed = True
            self._witness.tell(lease.id, lease, request)

    async def grant_unheld(self, new: wire.NewLease) -> tuple[int, int]:
        """Grants a lease that nobody renews. Returns its ID and the revision."""
        new.id = new.id or _new_id()
        if new.keys:
            # A late copy would write the keys again, after the program has changed or deleted them.
            request = wire.GrantRequest(leases=[new])
            response = await self.cluster.call_once(_GRANT, request, wire.GrantResponse)
        else:
            _, response = await self.cluster.grant(_Grant([new], lambda: self._is_closed), with_id=False)
        if response.results[0].HasField("refusal"):
            raise of_refusal(response.results[0].refusal)
        return new.id, response.header.revision

    async def confirm(self, lease: Lease) -> None:
        """Asks the cluster now whether the lease is lost."""
        await self._monitor.check([lease])

    def let_go(self, lease: Lease, detail: str = "") -> None:
        """Stops the renewals, also those after a recovery."""
        lease.end(Loss(Cause.RELEASED, detail))
        if current := self.renewer.leases.pop(lease.id, None):
            current.end(Loss(Cause.RELEASED, detail))

    def give_up(self, leases: Sequence[Lease], reason: str = "") -> list[asyncio.Future[None]]:
        """Stops the renewals, and revokes the leases in the background. Returns the first attempts."""
        attempts = []
        for cluster_id in {lease.params.cluster_id for lease in leases}:
            group = [lease for lease in leases if lease.params.cluster_id == cluster_id]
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
        if len(arguments.text("a reason", reason).encode()) > 256:
            raise InvalidArgument("a reason must be a str of at most 256 bytes")
        for attempt in self.give_up(leases, reason):
            await asyncio.shield(attempt)

    async def close(self, timeout: float) -> None:
        self._is_closed = True
        ids, granting = {*self.renewer.leases, *self.revoker.unsettled}, set(self._granting)
        for lease in list(self.renewer.leases.values()):
            self.let_go(lease, "the client was closed")
        with contextlib.suppress(TenureError, TimeoutError):
            async with asyncio.timeout(timeout):
                await self.revoker.send(list(ids), "the client was closed", is_own=True)
                # The revoke may have overtaken these grants.
                if granting:
                    await asyncio.wait(granting)
                    await self.revoker.send(list(self.revoker.unsettled), "the client was closed", is_own=True)


def _new_id() -> int:
    """With an ID from the client, a grant is safe to repeat."""
    return secrets.randbits(63) or 1


def _time_left(ttl: float, grace: float) -> float:
    """A child without a TTL never expires while its parent is renewed."""
    return ttl + grace if ttl else math.inf


def _batches(grant_specs: Sequence[GrantSpec]) -> Iterator[list[GrantSpec]]:
    batch, size = list[GrantSpec](), 0
    for grant_spec in grant_specs:
        key_count = max(1, len(grant_spec.new.keys) + bool(grant_spec.new.resource))
        weight = max(grant_spec.new.ByteSize() + 4, key_count * GRANT_BYTES_MAX // BATCH_MAX)
        if batch and size + weight > GRANT_BYTES_MAX:
            yield batch
            batch, size = [], 0
        batch.append(grant_spec)
        size += weight
    if batch:
        yield batch
