"""Turns the errors of servers and of gRPC into those of this library. No other file reads their messages.

etcd's API has few codes, so its messages are fixed, and Tenure sends the same ones.
"""

import re

import grpc

from . import errors
from ._wire import leases

_Code = grpc.StatusCode
_TRANSIENT = {_Code.UNAVAILABLE, _Code.DEADLINE_EXCEEDED, _Code.CANCELLED, _Code.INTERNAL, _Code.UNKNOWN}
_ADVICE: list[tuple[str, type[errors.TenureError], str]] = [
    ("permission denied", errors.PermissionDenied, "The user needs a role for these keys: `tenure role allow`."),
    ("authentication failed", errors.LoginFailed, "Check `user` and `password`."),
    ("database space exceeded", errors.StoreFull, "Delete keys and compact, or raise --quota-backend-bytes."),
    ("has been compacted", errors.Compacted, "Read the current keys, and continue from their revision."),
    ("lease not found", errors.LeaseNotFound, "Open a new session."),
]


class NotSent(errors.Unavailable):
    """The member has certainly not applied the request."""


class StaleLogin(NotSent):
    """The member wants a new login."""


class AuthNotEnabled(errors.Refused):
    """The cluster needs no login."""


def of_status(endpoint: str, code: grpc.StatusCode, message: str, *, has_login: bool) -> errors.TenureError:
    """The error for a failed call."""
    if re.search("invalid auth token|user name is empty|revision of auth store is old", message):
        if has_login:
            return StaleLogin(f"{endpoint}: {message}")
        return errors.LoginFailed(f"the cluster requires a login ({message}). Pass `user` and `password`.")
    if "authentication is not enabled" in message:
        return AuthNotEnabled(message)
    if re.search("failed to connect to all|errors resolving|DNS resolution|too many requests|for learner", message):
        return NotSent(f"{endpoint}: {message}")
    for words, kind, advice in _ADVICE:
        if words in message:
            return kind(f"{message}. {advice}")
    if code in _TRANSIENT:
        return errors.Unavailable(f"{endpoint}: {message}")
    return _of_code(code.value[0], message)


def of_refusal(refusal: leases.Refusal) -> errors.TenureError:
    """The error for one lease of a grant. Its message can contain any words, because it quotes names."""
    if refusal.reason:
        is_held = refusal.reason == "RESOURCE_HELD"
    else:  # An older server.
        is_held = refusal.code == _Code.FAILED_PRECONDITION.value[0] and refusal.message.startswith("resource ")
    if is_held:
        return errors.ResourceHeld(f"{refusal.message}. To wait for it, use `lock`.")
    return _of_code(refusal.code, refusal.message)


def _of_code(code: int, message: str) -> errors.TenureError:
    if code == _Code.PERMISSION_DENIED.value[0]:
        return errors.PermissionDenied(message)
    if code in (_Code.INVALID_ARGUMENT.value[0], _Code.OUT_OF_RANGE.value[0]):
        return errors.InvalidArgument(message)
    if code == _Code.UNIMPLEMENTED.value[0]:
        return errors.Refused(f"the server lacks this call. Sessions need Tenure, not etcd. {message}")
    return errors.Refused(message)
