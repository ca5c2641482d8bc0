"""The errors of this library, and the reasons for which a lease or a lock is lost."""

import enum
from dataclasses import dataclass


class Cause(enum.Enum):
    """Why a lease or a lock is no longer held."""

    UNANSWERED = "no renewal was answered before the deadline"
    REFUSED = "the cluster refused to renew the lease"
    ENDED = "the cluster says that the lease has ended"
    EXPIRED = "the lease expired"
    REVOKED = "the lease was revoked"
    PARENT_ENDED = "the parent of the lease ended"
    LIFETIME_OVER = "the lifetime of the lease is over"
    UNCLAIMED = "someone broke the lock, or deleted its key"
    RELEASED = "this program gave it up"
    FORKED = "it belongs to the parent of this forked process"


@dataclass(frozen=True)
class Loss:
    """The cause of a loss. `detail` is the reason given for a revoke, or the last error of a renewal."""

    cause: Cause
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.cause.value}: {self.detail}" if self.detail else self.cause.value


class TenureError(Exception):
    """The base of all errors of this library."""


class InvalidArgument(TenureError, ValueError):
    """An argument is wrong. Nothing was changed."""


class Unavailable(TenureError):
    """No member answered in time. The call can be repeated."""


class OutcomeUnknown(TenureError):
    """A write got no answer. It may have been applied, or may still be."""


class Refused(TenureError):
    """The cluster refused a request. Nothing was changed."""


class PermissionDenied(Refused):
    """The user lacks a permission."""


class LoginFailed(Refused):
    """The user or the password is wrong or missing."""


class StoreFull(Refused):
    """The store has reached its quota. Reads, renewals and deletions still work."""


class Compacted(Refused):
    """The history no longer has the revision."""


class LeaseNotFound(Refused):
    """The lease has ended, or never existed."""


class ResourceHeld(Refused):
    """Another lease holds the resource."""


class LockTimeout(TenureError, TimeoutError):
    """The lock was not free in time, or the call would wait for its own caller. The claim has left the queue."""


class LeaseLost(TenureError):
    """The lease is no longer held. Stop the work that it protects."""

    def __init__(self, what: str, loss: Loss) -> None:
        super().__init__(what, loss)
        self.loss = loss

    def __str__(self) -> str:
        return f"{self.args[0]} is lost: {self.loss}"


class LockLost(LeaseLost):
    """The lock or the leadership is no longer held. Another process may have it."""


class Closed(TenureError):
    """The client, watch or cache was closed."""


class Forked(TenureError):
    """A forked process tried to use an object of its parent."""
