"""Session middleware for ASGI applications on asyncio, such as those of Starlette and FastAPI.

Add it with `app.add_middleware(tenure.asgi.SessionMiddleware, client=client)`, and use `request.session` as a dict.
"""

import copy
import logging
import re
from collections.abc import Awaitable, Callable, MutableMapping
from dataclasses import dataclass
from typing import Any, Literal

from ._handles import ClientBase
from ._recipes import documents
from ._recipes import web_format as web
from ._recipes.web_format import Content, WebSession
from ._recipes.web_store import Store, Stores, lifetime_ms
from ._runtime.log import log
from .errors import Closed, InvalidArgument, OutcomeUnknown, StoreFull, TenureError, Unavailable

__all__ = ["Cookie", "Session", "SessionMiddleware"]

_Message = MutableMapping[str, Any]
_Receive = Callable[[], Awaitable[_Message]]
_Send = Callable[[_Message], Awaitable[None]]
_Application = Callable[[_Message, _Receive, _Send], Awaitable[None]]

_OUTAGES = (Unavailable, OutcomeUnknown, StoreFull, Closed)
# The messages that have the headers of a response.
_STARTS = ("http.response.start", "websocket.accept", "websocket.http.response.start")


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

    def _token(self, scope: _Message) -> str:
        """The first value that looks like a token. Other applications on the domain may use the same name."""
        headers = (value.decode("latin-1") for name, value in scope.get("headers", ()) if name.lower() == b"cookie")
        pairs = (pair.strip().partition("=") for header in headers for pair in header.split(";"))
        return next((value for name, _, value in pairs if name == self.name and web.id_of(value)), "")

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

    user_in: the entry that names the user, with a string or a number. If it changes, the session gets a new token.
    idle: a session ends after this many seconds without a request.
    lifetime: a session ends after this many seconds even if it is in use.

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
        user_in: str = "user",
        idle: float = web.IDLE,
        lifetime: float | None = None,
        cookie: Cookie | None = None,
    ) -> None:
        if not isinstance(user_in, str) or not isinstance(cookie, Cookie | None):
            raise InvalidArgument("user_in must be a str, and cookie like tenure.asgi.Cookie(name='session')")
        self._app = app
        self._stores = Stores(client)
        self._user_in = user_in
        self._idle = web.checked(Content(idle=idle)).idle
        self._lifetime_ms = lifetime_ms(lifetime)
        self._cookie = cookie or Cookie()

    async def __call__(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        if scope["type"] not in ("http", "websocket"):
            return await self._app(scope, receive, send)
        try:
            id = web.id_of(self._cookie._token(scope))
            old = await self._stores.wait(lambda store: _load(store, id)) if id else None
        except _OUTAGES as error:
            return await _refuse(scope, send, error)
        session = scope["session"] = Session(copy.deepcopy(old.data) if old else {})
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
                    message = {**message, "headers": [*message.get("headers", ()), *self._headers(old, token)]}
            if not is_refused:
                await send(message)

        await self._app(scope, receive, send_saved)

    def _headers(self, old: WebSession | None, token: str | None) -> list[tuple[bytes, bytes]]:
        # The old token is never sent again. It could overwrite the new one of a concurrent login.
        cookie = [] if token is None else [self._cookie._header(token), (b"cache-control", b"no-store")]
        return [(b"vary", b"Cookie"), *cookie] if old or cookie else []

    async def _save(self, old: WebSession | None, data: dict[str, Any], session: Session) -> str | None:
        """Returns the new token, an empty one after a logout, or None if the cookie stays as it is."""
        wanted = web.checked(Content(web.user_in(data, self._user_in), data, self._idle))
        if old is None or session._is_cleared:
            return await self._stores.wait(lambda store: self._replace(store, old, wanted)) if old or data else None
        token = web.new_token() if session._needs_token or wanted.user != web.user_in(old.data, self._user_in) else None
        if token is None and documents.is_same(old.data, wanted.data):
            return None

        def change(content: Content) -> None:
            user = web.user_in(content.data, self._user_in)
            web.apply_changes(content.data, old.data, wanted.data)
            # Other programs set the user without an entry.
            if user != (new_user := web.user_in(content.data, self._user_in)):
                content.user = new_user

        if not await self._stores.wait(lambda store: store.update(old.id, change, token)):
            raise _Ended
        return token

    async def _replace(self, store: Store, old: WebSession | None, wanted: Content) -> str:
        if old:
            await store.end(old.id)
        token = web.new_token() if wanted.data else ""
        if token:
            await store.create(token, wanted, self._lifetime_ms)
        return token


async def _load(store: Store, id: str | None) -> WebSession | None:
    if stored := await store.read_intact(id):
        await store.touches.touch(stored.session.lease, stored.session.idle)
    return stored.session if stored else None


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
