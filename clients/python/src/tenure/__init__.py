"""Sessions, locks, elections and caches on a Tenure cluster: `Client` for threads, and `aio.Client` for asyncio."""

from . import aio, config, pools, services, web_sessions
from ._kv import Compare, Delete, Get, KeyValue, Operation, Put, TxnResult
from ._leases.hold import State
from ._leases.spec import LeaseSpec
from ._leases.table import ClaimInfo, LeaseChanges, LeaseInfo, LeaseState
from ._net.tls import Tls
from ._threads import Cache, Client, Leadership, LeaseWatch, Lock, Session, Watch
from ._watch import Event
from .errors import (
    Cause,
    Closed,
    Compacted,
    Forked,
    InvalidArgument,
    LeaseLost,
    LeaseNotFound,
    LockLost,
    LockTimeout,
    LoginFailed,
    Loss,
    OutcomeUnknown,
    PermissionDenied,
    Refused,
    ResourceHeld,
    StoreFull,
    TenureError,
    Unavailable,
)

__all__ = [
    "Cache",
    "Cause",
    "ClaimInfo",
    "Client",
    "Closed",
    "Compacted",
    "Compare",
    "Delete",
    "Event",
    "Forked",
    "Get",
    "InvalidArgument",
    "KeyValue",
    "Leadership",
    "LeaseChanges",
    "LeaseInfo",
    "LeaseLost",
    "LeaseNotFound",
    "LeaseSpec",
    "LeaseState",
    "LeaseWatch",
    "Lock",
    "LockLost",
    "LockTimeout",
    "LoginFailed",
    "Loss",
    "Operation",
    "OutcomeUnknown",
    "PermissionDenied",
    "Put",
    "Refused",
    "ResourceHeld",
    "Session",
    "State",
    "StoreFull",
    "TenureError",
    "Tls",
    "TxnResult",
    "Unavailable",
    "Watch",
    "aio",
    "config",
    "pools",
    "services",
    "web_sessions",
]
