"""The public options of a new lease, their validation, and their conversion to a grant request."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

from .. import _arguments as arguments
from .._arguments import Text
from .._runtime.runner import Runner
from .._wire import leases as wire
from ..errors import InvalidArgument
from .lease import Adaptation, Lease

TTL_MIN = 0.1


class HasLease(Protocol):
    """A session of either client."""

    _runner: Runner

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
    grace: how long the keys stay after the TTL has run out. `Session.recover` gets the lease back in this time.
    lifetime: the lease ends after this time, even if it is renewed.
    reserved: only this user and the role root may renew the lease, revoke it, and attach keys. It needs a login.
    holder_only: only clients that have `Session.secret` can renew the lease.
    adapt: the shortest and the longest TTL. Between them, the TTL follows the time that renewals take.
    """

    ttl: float | None = 10
    holder: str | None = None
    parent: HasLease | None = None
    keys: Mapping[str, Text] | Mapping[bytes, Text] = field(default_factory=dict[str, Text])
    resource: Text | None = None
    grace: float = 0
    lifetime: float | None = None
    reserved: bool = False
    holder_only: bool = False
    adapt: tuple[float, float] | None = None


def new_lease(spec: LeaseSpec, holder: str) -> wire.NewLease:
    """It has no ID, parent or secret yet."""
    if not isinstance(spec, LeaseSpec):
        raise InvalidArgument(f"a lease is described by a LeaseSpec, not by {type(spec).__name__}")
    if spec.ttl is None and spec.parent is None:
        raise InvalidArgument("only a lease with a parent can do without a ttl")
    if not isinstance(spec.keys, Mapping):
        raise InvalidArgument(f"keys must be a dict, not {type(spec.keys).__name__}")
    return wire.NewLease(
        ttl_ms=0 if spec.ttl is None else arguments.milliseconds("ttl", spec.ttl, TTL_MIN),
        holder=holder if spec.holder is None else arguments.text("holder", spec.holder),
        keys=[wire.KeyValue(key=arguments.key(k), value=arguments.data("a value", v)) for k, v in spec.keys.items()],
        resource=b"" if spec.resource is None else arguments.name(spec.resource),
        only_if_free=spec.resource is not None,
        grace_ms=arguments.milliseconds("grace", spec.grace),
        lifetime_ms=0 if spec.lifetime is None else arguments.milliseconds("lifetime", spec.lifetime, TTL_MIN),
        reserved=bool(spec.reserved),
        holder_only=bool(spec.holder_only),
    )


def adaptation(spec: LeaseSpec) -> Adaptation | None:
    if spec.adapt is None:
        return None
    if spec.ttl is None or not isinstance(spec.adapt, tuple | list) or len(spec.adapt) != 2:
        raise InvalidArgument("adapt needs a ttl, and must be the shortest and the longest one, like (4, 30)")
    shortest, longest = spec.adapt
    arguments.milliseconds("the shortest ttl", shortest, TTL_MIN)
    arguments.milliseconds("the longest ttl", longest, shortest)
    return Adaptation(shortest, longest, spec.ttl)
