"""Reads the queue of a lock. See "Claims" in clients/spec/README.md."""

import contextlib
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from .. import _arguments as arguments
from .. import _kv as kv
from .._arguments import Text
from .._net.cluster import Cluster
from .._net.watch_stream import KeyRange
from .._watch import Watches
from .._wire import etcd
from ..errors import InvalidArgument, Unavailable

SHARED, PERMITTED = b"\0shared", b"\0permitted"


@dataclass(frozen=True)
class Request:
    """What a caller wants. `timeout` is in seconds, and can be infinite."""

    name: bytes
    value: bytes
    permits: int
    timeout: float

    @staticmethod
    def of(
        name: Text,
        timeout: float | None,
        *,
        value: Text = b"",
        shared: bool = False,
        permits: int | None = None,
        ephemeral: bool = False,
    ) -> Request:
        if shared and permits is not None:
            raise InvalidArgument("a lock is either shared or has permits. Pass only one of both.")
        if ephemeral and permits is None:
            raise InvalidArgument("only a semaphore can be ephemeral. Pass `permits` too.")
        count = 0 if permits is None else arguments.number("permits", permits, 1)
        claim = SHARED if shared else PERMITTED if count else arguments.candidate(value)
        if ephemeral:
            claim += b" %d" % count
        return Request(arguments.name(name), claim, count, arguments.timeout(timeout))

    def repeated(self, timeout: float) -> Request:
        """The request for a later block."""
        return replace(self, timeout=timeout)

    @property
    def is_exclusive(self) -> bool:
        return self.value != SHARED and not self.permits

    @property
    def stores_permits(self) -> bool:
        """Whether the key NAME has the number of permits. An ephemeral semaphore has it in each claim."""
        return self.value == PERMITTED

    @property
    def title(self) -> str:
        return f"the lock {self.name.decode(errors='replace')!r}"


def is_in_queue(name: bytes, claim: etcd.KeyValue) -> bool:
    """Data is below the name too, and so are the claims on longer names. Node's etcd3 writes the ID in decimal."""
    rest = claim.key[len(name) + 1 :]
    is_claim = rest in (b"%x" % claim.lease, b"%d" % claim.lease) or re.fullmatch(rb"(read|write)/\d{19}", rest)
    return bool(claim.lease and is_claim)


def below(name: bytes) -> KeyRange:
    return arguments.key_range(name + b"/", prefix=True)


def by_age(name: bytes, order: str, limit: int, before: int = 1) -> etcd.RangeRequest:
    key, end = below(name)
    return etcd.RangeRequest(
        key=key, range_end=end, sort_target="CREATE", sort_order=order, limit=limit, max_create_revision=before - 1
    )


def has_only_readers(name: bytes) -> etcd.Compare:
    key, end = below(name)
    return etcd.Compare(key=key, range_end=end, target="VALUE", result="EQUAL", value=SHARED)


def key_of_chosen(name: bytes) -> bytes:
    return name + b"\0next"


def number(found: Sequence[etcd.KeyValue]) -> int:
    """The number in the value of a key, or 0."""
    return int(found[0].value) if found and found[0].value.isdigit() and len(found[0].value) < 20 else 0


def blockers(request: Request, ahead: Sequence[etcd.KeyValue], permits: int) -> list[bytes]:
    """The keys of which one must change before the request is granted. `ahead` has the latest claim first."""
    for claim in ahead:
        if request.is_exclusive or claim.value != request.value:
            return [claim.key]
    return [claim.key for claim in ahead[:permits]] if request.permits and len(ahead) >= permits else []


async def leader(cluster: Cluster, name: bytes) -> tuple[kv.KeyValue | None, int]:
    """The first claim, and the revision of the read."""
    for limit in 1, 0:
        response = await cluster.read(by_age(name, "ASCEND", limit), cluster.for_leases)
        first = next((kv.key_value(claim) for claim in response.kvs if is_in_queue(name, claim)), None)
        if first or not response.kvs:
            break
    return first, response.header.revision


async def next_leader(watches: Watches, name: bytes, known: kv.KeyValue | None) -> kv.KeyValue | None:
    """Waits until the leader or its value differs from the known one."""
    while True:
        with contextlib.suppress(Unavailable):
            first, revision = await leader(watches.cluster, name)
            if first != known:
                return first
            await watches.changed([(first.key, b"") if first else below(name)], revision)
