"""Turns the errors of servers and of gRPC into those of this library. No other file reads their messages.

etcd's API has few codes, so its messages are fixed, and Tenure sends the same ones.
Tenure's own errors name their reason in a trailer.
"""

import re

from .. import errors
from .._wire import leases
from .http2 import Code, Status

_TRANSIENT = {Code.OK, Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.CANCELLED, Code.INTERNAL, Code.UNKNOWN}
_ADVICE: list[tuple[str, type[errors.TenureError], str]] = [
    ("permission denied", errors.PermissionDenied, "The user needs a role for these keys: `tenure role allow`."),
    ("authentication failed", errors.LoginFailed, "Check `user` and `password`."),
    ("database space exceeded", errors.StoreFull, "Delete keys and compact, or raise --quota-backend-bytes."),
    ("has been compacted", errors.Compacted, "Read the current keys, and continue from their revision."),
    ("lease not found", errors.LeaseNotFound, "Open a new session."),
]
# During a rolling upgrade, members of a24bf995 send these messages without their reason.
_OLD_MESSAGES = [
    ("tenure: authentication was enabled", b"AUTH_WAS_ENABLED"),
    ("tenure: the write ID is out of date", b"WRITE_ID_OUTDATED"),
    ("tenure: no new locks for another ", b"LOCKS_WAIT"),
]


class NotSent(errors.Unavailable):
    """The member has certainly not applied the request."""


class StaleLogin(NotSent):
    """The member wants a new login."""


class LocksWait(errors.ResourceHeld):
    """The cluster was just restored. Each lock counts as held, because its holder may be missing from the backup."""


class StaleWriteId(errors.Refused):
    """This attempt did nothing. The cluster cannot tell whether it has applied another one with the same ID."""


class AuthNotEnabled(errors.Refused):
    """The cluster needs no login."""


def of_status(endpoint: str, status: Status, *, has_login: bool) -> errors.TenureError:
    """The error for a call that has failed, or a stream that has ended."""
    code, message = status.code, status.message or f"the call ended with the code {status.code}"
    reason = status.reason or next((name for start, name in _OLD_MESSAGES if message.startswith(start)), b"")
    if re.search("invalid auth token|user name is empty|revision of auth store is old", message):
        if has_login:
            return StaleLogin(f"{endpoint}: {message}")
        return errors.LoginFailed(f"the cluster requires a login ({message}). Pass `user` and `password`.")
    if has_login and reason == b"AUTH_WAS_ENABLED":
        return StaleLogin(f"{endpoint}: {message}")
    if "authentication is not enabled" in message:
        return AuthNotEnabled(message)
    if reason == b"WRITE_ID_OUTDATED":
        return StaleWriteId(message)
    if reason == b"LOCKS_WAIT":
        return LocksWait(message)
    if status.is_unsent or re.search("too many requests|for learner|^there is no connection available$", message):
        return NotSent(f"{endpoint}: {message}")
    for words, kind, advice in _ADVICE:
        if words in message:
            return kind(f"{message}. {advice}")
    if code in _TRANSIENT:
        return errors.Unavailable(f"{endpoint}: {message}")
    return _of_code(code, message)


def of_refusal(refusal: leases.Refusal) -> errors.TenureError:
    """The error for one lease of a grant. Its message can contain any words, because it quotes names."""
    if refusal.reason == "RESOURCE_HELD":
        return errors.ResourceHeld(f"{refusal.message}. To wait for it, use `lock`.")
    if refusal.code == Code.NOT_FOUND:
        return errors.LeaseNotFound(f"{refusal.message}. Open a new session.")
    return _of_code(refusal.code, refusal.message)


def _of_code(code: int, message: str) -> errors.TenureError:
    if code == Code.PERMISSION_DENIED:
        return errors.PermissionDenied(message)
    if code in (Code.INVALID_ARGUMENT, Code.OUT_OF_RANGE):
        return errors.InvalidArgument(message)
    if code == Code.UNIMPLEMENTED:
        return errors.Refused(f"the server lacks this call. It is etcd, or an older version of Tenure. {message}")
    return errors.Refused(message)
