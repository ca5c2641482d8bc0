"""The tokens, keys and values of web sessions. See clients/spec/formats.md."""

import hashlib
import json
import re
import secrets
from dataclasses import dataclass, field
from typing import Any

from .. import _arguments as arguments
from .._kv import KeyValue
from ..errors import InvalidArgument, TenureError
from . import documents

IDLE = 30 * 60
# The shortest idle timeout and lifetime.
SECONDS_MIN = 1
# The longest TTL of a lease.
SECONDS_MAX = 9_000_000_000
# A server keeps all sessions in memory.
_BYTES_MAX = 64 * 1024
_USER_BYTES_MAX = 256
# 128 bits in base64. The last character has only two of them.
_TOKEN = re.compile(r"[A-Za-z0-9_-]{21}[AQgw]")
_NAMESPACE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


class DamagedSession(TenureError):
    """Another program has written the key of a web session, in a wrong format."""


@dataclass
class Content:
    """What a session stores.

    user: at most 256 bytes. Empty for visitors who have not signed in.
    data: any JSON, up to 64 KiB.
    idle: the session ends if it is not touched for this many seconds, at least 1.
    """

    user: str = ""
    data: dict[str, Any] = field(default_factory=dict)
    idle: float = IDLE


@dataclass(frozen=True)
class WebSession:
    """A session as it was read. It ends with the lease. The ID is a hash of the token, and is not secret."""

    id: str
    user: str
    data: dict[str, Any] = field(repr=False)
    idle: float
    lease: int
    namespace: str = field(default="", repr=False)


@dataclass(frozen=True)
class Stored:
    """A session with what a write needs. The notes belong to Rust's store for tower, and are kept as they are."""

    session: WebSession
    revision: int
    notes: Any

    def content(self) -> Content:
        """A copy."""
        return checked(Content(self.session.user, self.session.data, self.session.idle))


def new_token() -> str:
    return secrets.token_urlsafe(16)


def id_of(token: str) -> str | None:
    """None if the text is not a token."""
    if not isinstance(token, str):
        raise InvalidArgument(f"a token must be a str, not {type(token).__name__}")
    return hashlib.sha256(token.encode()).hexdigest()[:32] if _TOKEN.fullmatch(token) else None


def checked(content: Content) -> Content:
    """A valid copy that has only built-in types, so that the client's loop can use it."""
    if not isinstance(content.user, str) or not isinstance(content.data, dict):
        raise InvalidArgument("the user of a session must be a str, and its data a dict")
    encoded = documents.encode("the session", _document(content), sorts=False)
    if (size := len(content.user.encode())) > _USER_BYTES_MAX:
        raise InvalidArgument(f"the user has {size} bytes, and the limit is {_USER_BYTES_MAX}")
    if len(encoded) > _BYTES_MAX:
        raise InvalidArgument(f"the session has {len(encoded)} bytes, and the limit is {_BYTES_MAX}")
    copy = documents.decode(encoded)
    for name, value in content.data.items():
        if name not in copy["data"] or copy["data"][name] != value:
            raise InvalidArgument(f"JSON would change the session's entry {name!r}. Use lists, and strings as keys.")
    return Content(copy["user"], copy["data"], copy["idle_ms"] / 1000)


def _document(content: Content) -> dict[str, Any]:
    idle_ms = arguments.milliseconds("the idle timeout", content.idle, SECONDS_MIN)
    return {"user": content.user, "idle_ms": idle_ms, "data": content.data}


class Keys:
    """The keys of the sessions in one namespace."""

    def __init__(self, namespace: str) -> None:
        if not (isinstance(namespace, str) and _NAMESPACE.fullmatch(namespace)):
            raise InvalidArgument(
                f"a namespace has 1 to 64 characters of A-Za-z0-9._-, and starts with a letter or digit: {namespace!r}"
            )
        self.namespace = namespace
        self._root = "/web-sessions/" + namespace
        self.sessions = f"{self._root}/sessions/"

    def index(self, user: str) -> str:
        """The prefix of a user's sessions. Without the escapes, `a` would have the sessions of `a/b` too."""
        if not isinstance(user, str):
            raise InvalidArgument(f"a user must be a str, not {type(user).__name__}")
        return f"{self._root}/sessions-by-user/{user.replace('%', '%25').replace('/', '%2F')}/"

    def entries(self, id: str, content: Content, notes: Any = None) -> dict[str, bytes]:
        """The keys of a session, with their values."""
        document = _document(content) | ({} if notes is None else {"tower": notes})
        listed = {self.index(content.user) + id: b""} if content.user else {}
        return {self.sessions + id: documents.encode("the session", document, sorts=False), **listed}

    def parse(self, id: str, kv: KeyValue) -> Stored:
        try:
            if not kv.lease:
                raise ValueError("it has no lease")
            document = documents.decode_object(kv.value)
            for name, kind in ("user", str), ("idle_ms", int), ("data", dict):
                if type(document.get(name)) is not kind:
                    raise ValueError(f"`{name}` is missing or has a wrong type")
        except ValueError as error:
            raise DamagedSession(f"the key {self.sessions}{id} is not a web session: {error}") from None
        content = Content(document["user"], document["data"], document["idle_ms"] / 1000)
        return Stored(self.session(id, content, kv.lease), kv.mod_revision, document.get("tower"))

    def session(self, id: str, content: Content, lease: int) -> WebSession:
        return WebSession(id, content.user, content.data, content.idle, lease, self.namespace)


def merge(data: dict[str, Any], patch: dict[str, Any]) -> None:
    """Applies a JSON merge patch (RFC 7396)."""
    for name, value in patch.items():
        if value is None:
            data.pop(name, None)
        elif isinstance(value, dict):
            if not isinstance(data.get(name), dict):
                data[name] = {}
            merge(data[name], value)
        else:
            data[name] = value


def apply_changes(data: dict[str, Any], read: dict[str, Any], wanted: dict[str, Any]) -> None:
    """Changes only the entries that a request has changed, so that concurrent requests keep each other's changes."""
    for name in read.keys() - wanted.keys():
        data.pop(name, None)
    for name, value in wanted.items():
        if name not in read or not is_same(value, read[name]):
            data[name] = value
        if name in data:
            # The entries get the order that the request has left.
            data[name] = data.pop(name)


def is_same(one: object, other: object) -> bool:
    """Compares decoded values. The order in dicts counts, because applications rely on it."""
    return json.dumps(one) == json.dumps(other)


def user_in(data: dict[str, Any], entry: str) -> str:
    """The user that an entry names with a string or a number, or with a dict that has one as `sub` or `id`."""
    user = data.get(entry)
    if isinstance(user, dict):
        user = user.get("sub", user.get("id"))
    return str(user) if isinstance(user, str | int | float) and not isinstance(user, bool) else ""
