"""Lists and watches the leases of all holders."""

import asyncio
import enum
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass

from .. import _arguments as arguments
from .._arguments import Text
from .._net.cluster import Cluster
from .._net.hedge import PAUSE, jittered
from .._net.member import Stream
from .._net.supervisor import RESPONSE_TIMEOUT, Supervisor
from .._runtime.clock import now
from .._wire import leases as wire
from ..errors import Cause, Closed, InvalidArgument, Loss, TenureError, Unavailable

# A watch with more unread responses closes its stream, and resumes when they have been read.
BACKLOG_MAX = 256
# With this metadata, a quiet watch gets an empty response after each interval. A server that does so sends it back.
_HEARTBEATS, HEARTBEAT_INTERVAL = (b"tenure-heartbeats", b"true"), 5.0

_CAUSES = {
    wire.End.NOT_RENEWED: Cause.EXPIRED,
    wire.End.REVOKED_BY_CLIENT: Cause.REVOKED,
    wire.End.PARENT_ENDED: Cause.PARENT_ENDED,
    wire.End.LIFETIME_OVER: Cause.LIFETIME_OVER,
}


class LeaseState(enum.Enum):
    """The state of a lease in the cluster. A pending one waits for its resource, and a late one is in its grace period."""

    UNKNOWN = "unknown"
    PENDING = "pending"
    ACTIVE = "active"
    LATE = "late"
    EXPIRED = "expired"
    REVOKED = "revoked"


_STATES = {getattr(wire, state.name, 0): state for state in LeaseState}


@dataclass(frozen=True)
class ClaimInfo:
    """The place of a lease in the queue for a lock or another resource."""

    resource: bytes
    token: int
    ahead: int


@dataclass(frozen=True)
class LeaseInfo:
    """A lease as the cluster sees it. Times are in seconds. `end` says why it has ended, and `parent` is an ID or 0."""

    id: int
    state: LeaseState
    holder: str
    ttl: float
    remaining: float
    grace: float
    parent: int
    claims: list[ClaimInfo]
    key_count: int
    keys: list[bytes]
    reserved_for: str
    holder_only: bool
    end: Loss | None


@dataclass(frozen=True)
class LeaseChanges:
    """Leases whose state has changed. After `has_gap`, changes may be missing: list the leases to get their state."""

    leases: list[LeaseInfo]
    has_gap: bool


def end_of(lease: wire.Lease) -> Loss:
    return Loss(_CAUSES.get(lease.end.cause, Cause.ENDED), lease.end.reason)


def info(lease: wire.Lease) -> LeaseInfo:
    return LeaseInfo(
        id=lease.id,
        state=_STATES.get(lease.state, LeaseState.UNKNOWN),
        holder=lease.holder,
        ttl=lease.ttl_ms / 1000,
        remaining=lease.remaining_ms / 1000,
        grace=lease.grace_ms / 1000,
        parent=lease.parent,
        claims=[ClaimInfo(claim.resource, claim.token, claim.ahead) for claim in lease.claims],
        key_count=lease.key_count,
        keys=list(lease.keys),
        reserved_for=lease.reserved_for,
        holder_only=lease.holder_only,
        end=end_of(lease) if lease.HasField("end") else None,
    )


def _ids(ids: Iterable[int] | None) -> list[int]:
    if ids is None:
        return []
    if not isinstance(ids, Iterable) or not (listed := list(map(arguments.lease_id, ids))):
        raise InvalidArgument("ids must be a list with at least one ID, or None for all leases")
    return listed


def list_request(
    ids: Iterable[int] | None, holder: str, resource: Text, key_prefix: Text, parent: int, ended: bool, keys: bool
) -> wire.ListRequest:
    return wire.ListRequest(
        ids=_ids(ids),
        holder=arguments.text("holder", holder),
        resource=arguments.data("resource", resource),
        key_prefix=arguments.data("key_prefix", key_prefix),
        parent=arguments.lease_id(parent),
        ended=bool(ended),
        keys=bool(keys),
    )


async def list_all(cluster: Cluster, request: wire.ListRequest) -> list[wire.Lease]:
    leases: list[wire.Lease] = []
    page = wire.ListRequest()
    page.CopyFrom(request)
    while True:
        response = await cluster.call("/tenure.v1.Leases/List", page, wire.ListResponse, cluster.for_leases)
        leases += response.leases
        if not response.next_page:
            return leases
        page.page = response.next_page


def _misses_heartbeat(stream: Stream[wire.WatchResponse]) -> bool:
    return _HEARTBEATS in stream.call.headers and stream.is_silent(
        stream.call.heard_at + HEARTBEAT_INTERVAL, RESPONSE_TIMEOUT
    )


class LeaseWatch:
    def __init__(
        self, supervisor: Supervisor, ids: Iterable[int] | None, key_prefix: Text, *, may_move: bool = False
    ) -> None:
        """With `may_move`, the client may move home, because the caller lists the leases after a gap."""
        self._may_move = may_move
        self._supervisor = supervisor
        self._request = wire.WatchRequest(ids=_ids(ids), key_prefix=arguments.data("key_prefix", key_prefix))
        self._stream: Stream[wire.WatchResponse] | None = None
        self._inbox: asyncio.Queue[wire.WatchResponse | TenureError] = asyncio.Queue()
        self.unread: deque[LeaseChanges] = deque()
        self._is_stopped = self._has_gap = self._has_response = False
        self._reader = asyncio.Lock()

    async def open(self) -> LeaseWatch:
        """Waits until the server has begun."""
        if not self._may_move:
            self._supervisor.cluster.home.lease_watches.add(self)
        try:
            async with asyncio.timeout(2 * self._supervisor.cluster.timeout):
                await self._advance()
        except BaseException as error:
            self.stop()
            if isinstance(error, TimeoutError):
                raise Unavailable("no member confirmed the watch in time. Check `tenure status`.") from None
            raise
        return self

    async def fill(self) -> None:
        async with self._reader:
            while not self.unread:
                began = now()
                try:
                    await self._advance()
                except Unavailable:
                    self._has_gap = True
                    await asyncio.sleep(began + jittered(PAUSE) - now())

    async def _advance(self) -> None:
        if self._stream is None and not self._is_stopped:
            self._stream = await self._supervisor.open_answered(
                "/tenure.v1.Leases/Watch", wire.WatchResponse, self._request, last=True, metadata=[_HEARTBEATS]
            )
            self._has_response = False
            self._stream.listen(self._take)
            self._supervisor.add(self._stream, self._tick)
        if self._is_stopped:
            self.stop()
            raise Closed("the watch is closed")
        if isinstance(response := await self._inbox.get(), TenureError):
            self._stream = None
            raise response
        self._request.after = response.position
        if response.leases or response.history_lost or self._has_gap:
            self.unread.append(LeaseChanges(list(map(info, response.leases)), response.history_lost or self._has_gap))
            self._has_gap = False

    def _take(self, response: wire.WatchResponse | TenureError) -> None:
        """Drops heartbeats, which would fill the backlog. The first response of a stream can be empty too."""
        if not self._has_response or isinstance(response, TenureError) or response.leases or response.history_lost:
            self._inbox.put_nowait(response)
        self._has_response = True

    def _tick(self) -> None:
        if self._stream and (self._inbox.qsize() > BACKLOG_MAX or _misses_heartbeat(self._stream)):
            self._stream.close()

    def stop(self) -> None:
        self._is_stopped = True
        self._supervisor.cluster.home.lease_watches.discard(self)
        self.unread.clear()
        if self._stream:
            self._stream.close(Closed("the watch is closed"))

    async def close(self) -> None:
        self.stop()
