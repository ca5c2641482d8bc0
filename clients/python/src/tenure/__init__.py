"""Sessions, locks, elections and caches on a Tenure cluster: `Client` for threads, and `aio.Client` for asyncio."""

from . import aio
from ._core import LeaseSpec
from ._hold import State
from ._kv import Compare, Delete, Get, KeyValue, Operation, Put, TxnResult
from ._member import Tls
from ._threads import Cache, Client, Leadership, Lock, Session, Watch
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
    "LeaseLost",
    "LeaseNotFound",
    "LeaseSpec",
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
]
