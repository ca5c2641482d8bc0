"""Session middleware for ASGI applications on asyncio, such as those of Starlette and FastAPI.

Add it with `app.add_middleware(tenure.asgi.SessionMiddleware, client=client, namespace="shop", user_in="user")`, and use
`request.session` as a dict.
"""

import copy
import logging
import re
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from dataclasses import dataclass
from typing import Any, Literal

from ._handles import ClientBase
from ._recipes import documents
from ._recipes import web_format as web
from ._recipes.web_changes import update
from ._recipes.web_format import Content, WebSession
from ._recipes.web_store import Store, Stores, lifetime_ms
from ._runtime.log import log
from .errors import Closed, InvalidArgument, OutcomeUnknown, StoreFull, TenureError, Unavailable

__all__ = ["Cookie", "Session", "SessionMiddleware"]

type _Message = MutableMapping[str, Any]
type _Receive = Callable[[], Awaitable[_Message]]
type _Send = Callable[[_Message], Awaitable[None]]
type _Application = Callable[[_Message, _Receive, _Send], Awaitable[None]]

_OUTAGES = (Unavailable, OutcomeUnknown, StoreFull, Closed)
# The messages that have the headers of a response.
_STARTS = ("http.response.start", "websocket.accept", "websocket.http.response.start")
# Browsers send a cookie once for each domain and path that has set it. Each token can cause a read.
_TOKENS_MAX = 4


@dataclass(frozen=True)
class Cookie:
    """The attributes of the session cookie. It is always HttpOnly.

    secure: browsers send it only over HTTPS. Most of them make an exception for localhost.
    max_age: how many seconds the browser keeps a new token. With None, it keeps it until it is closed.
    """

    name: str = "session"
    secure: bool = True
    same_site: Literal["lax", "strict", "none"] = "lax"
    path: str = "/"
    domain: str | None = None
    max_age: int | None = None

    def __post_init__(self) -> None:
        for what, pattern in ("name", r"[\w!#$%&'*+.^`|~-]+"), ("path", r"/[!-:<-~]*"), ("domain", r"[\w.-]+"):
            value = getattr(self, what)
            if (what, value) != ("domain", None) and not (
                isinstance(value, str) and re.fullmatch(pattern, value, re.A)
            ):
                raise InvalidArgument(f"{value!r} is not a valid {what} for a cookie")
        if self.same_site not in (("lax", "strict", "none") if self.secure else ("lax", "strict")):
            raise InvalidArgument(f"same_site must be 'lax', 'strict', or 'none' with `secure`, not {self.same_site!r}")
        if self.max_age is not None and (type(self.max_age) is not int or self.max_age < 1):
            raise InvalidArgument(
                f"max_age must be None or a whole number of seconds, at least 1, not {self.max_age!r}"
            )

    def _ids(self, scope: _Message) -> list[str]:
        """The IDs for the values that look like tokens. Other applications on the domain may use the same name."""
        headers = (value.decode("latin-1") for name, value in scope.get("headers", ()) if name.lower() == b"cookie")
        pairs = (pair.strip().partition("=") for header in headers for pair in header.split(";"))
        return [id for name, _, value in pairs if name == self.name and (id := web.id_of(value))][:_TOKENS_MAX]

    def _header(self, token: str) -> tuple[bytes, bytes]:
        """An empty token deletes the cookie."""
        max_age = self.max_age if token else 0
        parts = [f"{self.name}={token}", f"Path={self.path}", "HttpOnly", f"SameSite={self.same_site.title()}"]
        parts += ["Secure"] if self.secure else []
        parts += [f"Domain={self.domain}"] if self.domain else []
        parts += [] if max_age is None else [f"Max-Age={max_age}"]
        return b"set-cookie", "; ".join(parts).encode()


class Session(dict[str, Any]):
    """The data of a request's session, as `scope["session"]` or `request.session`. It can hold any JSON."""

    _is_cleared = False
    _needs_token = False
    # The entries that this request has set, even to the value that they had. Only they outlast a change of the user.
    _assigned: frozenset[str] = frozenset()

    def __setitem__(self, name: str, value: Any) -> None:
        super().__setitem__(name, value)
        self._assigned |= {name}

    def update(self, *others: Any, **entries: Any) -> None:
        for name, value in dict(*others, **entries).items():
            self[name] = value

    def __ior__(self, other: Any) -> Session:  # type: ignore[override,misc]
        self.update(other)
        return self

    def clear(self) -> None:
        """Ends the session. If the request then stores new entries, it starts another one."""
        super().clear()
        self._is_cleared = True

    def rotate(self) -> None:
        """Gives the session a new token with the response. A change of the user does this too."""
        self._needs_token = True


class _Ended(TenureError):
    """The session has ended during a request that changes it."""


class SessionMiddleware:
    """Reads the session before each request or websocket, and saves its changes before the response starts.

    namespace: the name of the application. Its tokens are worthless in other namespaces.
    user_in: the entry for the user. If it changes, the session gets a new token. The user's name is the string or the
        number in it, or the `sub` or `id` of a dict. It also shows a user that another program has signed in.
        Pass None only if the application has no logins.
    idle: a session ends after this many seconds without a request.
    lifetime: a session ends after this many seconds even if it is in use. A login restarts it.

    A login keeps the data of an anonymous visitor. If a user is replaced or removed, only the entries that the request
    has set are kept. A user without a name counts as replaced whenever the entry changes.

    A visitor gets a session and a cookie only once a request stores something. Concurrent requests keep each other's
    changes. If both change the same entry, the last change wins. Changes after the start of the response, or after a
    websocket is accepted, are not saved.

    If the cluster is unavailable, a request that has or creates a session gets the status 503, and the visitor keeps
    the cookie. If the session ends during a request that changes it, the status is 409, and the session stays ended.
    """

    def __init__(
        self,
        app: _Application,
        client: ClientBase,
        *,
        namespace: str,
        user_in: str | None,
        idle: float = web.IDLE,
        lifetime: float | None = None,
        cookie: Cookie | None = None,
    ) -> None:
        if not isinstance(user_in, str | None) or not isinstance(cookie, Cookie | None):
            raise InvalidArgument("user_in must be a str or None, and cookie like tenure.asgi.Cookie(name='session')")
        self._app = app
        self._stores = Stores(client, namespace)
        # No entry has this name, because it is not valid Unicode.
        self._user_in = "\ud800" if user_in is None else user_in
        self._has_users = user_in is not None
        self._idle = web.checked(Content(idle=idle)).idle
        self._lifetime_ms = lifetime_ms(lifetime)
        self._cookie = cookie or Cookie()

    async def __call__(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        if scope["type"] not in ("http", "websocket"):
            return await self._app(scope, receive, send)
        try:
            ids = self._cookie._ids(scope)
            old = await self._stores.wait(lambda store: _load(store, ids)) if ids else None
        except _OUTAGES as error:
            return await _refuse(scope, send, error)
        session = scope["session"] = Session(copy.deepcopy(self._data(old)) if old else {})
        is_refused = False

        async def send_saved(message: _Message) -> None:
            nonlocal is_refused
            if message["type"] in _STARTS:
                try:
                    # The application may have replaced the object.
                    token = await self._save(old, scope["session"], session)
                except (*_OUTAGES, _Ended) as error:
                    is_refused = True
                    await _refuse(scope, send, error)
                else:
                    message = {**message, "headers": self._headers(message.get("headers", ()), token)}
            if not is_refused:
                await send(message)

        await self._app(scope, receive, send_saved)

    def _data(self, session: WebSession) -> dict[str, Any]:
        """The data as the application sees it. Other programs set the user without an entry."""
        if not self._has_users or session.user in ("", web.user_in(session.data, self._user_in)):
            return session.data
        return {**session.data, self._user_in: session.user}

    def _headers(self, given: Iterable[tuple[bytes, bytes]], token: str | None) -> list[tuple[bytes, bytes]]:
        headers = list(given)
        # Shared caches must not give one visitor's page to another. Other middleware may keep only the first `Vary`.
        vary = [part.strip() for name, value in headers if name.lower() == b"vary" for part in value.split(b",")]
        ours = {b"vary": b", ".join(dict.fromkeys([*vary, b"Cookie"]))}
        # The old token is never sent again. It could overwrite the new one of a concurrent login.
        if token is not None:
            headers.append(self._cookie._header(token))
            ours[b"cache-control"] = b"no-store"
        return [*((name, value) for name, value in headers if name.lower() not in ours), *ours.items()]

    async def _save(self, old: WebSession | None, data: dict[str, Any], session: Session) -> str | None:
        """Returns the new token, an empty one after a logout, or None if the cookie stays as it is."""
        wanted = web.checked(Content(web.user_in(data, self._user_in), data, self._idle))
        if old is None or session._is_cleared:
            return await self._stores.wait(lambda store: self._replace(store, old, wanted)) if old or data else None
        read = self._data(old)
        is_same_entry = documents.is_same(read.get(self._user_in), wanted.data.get(self._user_in))
        if not is_same_entry and not (wanted.user and wanted.user == old.user):
            assigned = session._assigned if data is session else frozenset(data)
            own = {name for name in wanted.data if name in assigned or name not in read or name == self._user_in}
            return await self._stores.wait(lambda store: self._change_user(store, old, wanted, own))
        token = web.new_token() if session._needs_token or not is_same_entry else None
        if token is None and web.is_same(read, wanted.data):
            return None

        def change(content: Content) -> None:
            web.apply_changes(content.data, read, wanted.data)

        if not await self._stores.wait(lambda store: update(store, old.id, change, token)):
            raise _Ended
        return token

    async def _change_user(self, store: Store, old: WebSession, wanted: Content, own: set[str]) -> str:
        """Starts another session. It has the request's `own` entries, and those of an anonymous visitor."""
        data = {}
        # Other requests may have changed or ended the session.
        if current := await store.read_intact(old.id):
            if not self._data(current.session).get(self._user_in):
                data = current.session.data
                web.apply_changes(data, old.data, wanted.data)
        elif old.data.get(self._user_in) and wanted.data.get(self._user_in) and not (old.user and wanted.user):
            # Without names, this may be the same user, who has been signed out.
            raise _Ended
        data.update((name, value) for name, value in wanted.data.items() if name in own)
        return await self._replace(store, old, web.checked(Content(wanted.user, data, wanted.idle)))

    async def _replace(self, store: Store, old: WebSession | None, wanted: Content) -> str:
        """Ends the old session first, so that a logout works even if the cluster is full."""
        if old:
            await store.end(old.id)
        token = web.new_token() if wanted.data else ""
        if token:
            await store.create(token, wanted, self._lifetime_ms)
        return token


async def _load(store: Store, ids: list[str]) -> WebSession | None:
    for id in ids:
        if stored := await store.read_intact(id):
            await store.touches.touch(stored.session.lease, stored.session.idle)
            return stored.session
    return None


async def _refuse(scope: _Message, send: _Send, error: TenureError) -> None:
    if isinstance(error, _Ended):
        status, body = 409, b"The session has ended, so its changes are lost.\n"
    else:
        status, body = 503, b"The session store is unavailable. Try again later.\n"
        log(logging.WARNING, "a request is refused, because its session is unavailable: %s", error)
    kind = "http.response" if scope["type"] == "http" else "websocket.http.response"
    if scope["type"] == "websocket" and kind not in (scope.get("extensions") or {}):
        return await send({"type": "websocket.close", "code": 1013})
    headers = [(b"content-type", b"text/plain; charset=utf-8"), (b"content-length", b"%d" % len(body))]
    await send({"type": f"{kind}.start", "status": status, "headers": headers})
    await send({"type": f"{kind}.body", "body": body})
