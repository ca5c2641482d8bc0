"""Web sessions: what a website knows about a visitor between requests.

The browser has a secret token, and the cluster stores only its hash. `tenure session`, the agent and the other
libraries use the same sessions. For frameworks, see `tenure.django` and `tenure.asgi`.

    sessions = WebSessions(client, namespace="shop")
    token, session = sessions.create("alice", lifetime=12 * 3600)

    if session := sessions.get(token):  # with each request
        sessions.touch(session)
        sessions.merge(session, {"theme": "dark"})
"""

import contextlib
from collections.abc import Callable, Coroutine, Iterator
from contextvars import ContextVar
from typing import Any

from ._handles import ClientBase
from ._recipes import web_format as web
from ._recipes.web_changes import Change, update
from ._recipes.web_format import Content, DamagedSession, Stored, WebSession
from ._recipes.web_store import Store, Stores, lifetime_ms
from ._runtime.runner import Work
from .errors import InvalidArgument

__all__ = ["AsyncWebSessions", "Content", "DamagedSession", "WebSession", "WebSessions"]

# The change whose function is running.
_CHANGE: ContextVar[Change | None] = ContextVar("tenure.change", default=None)


class WebSessions:
    """The web sessions of a cluster. Each read asks the cluster, so it never returns a session that has ended.

    Use one object for the whole program, because it collects the touches. Times are in seconds.

    Give each application its own `namespace`. Tokens and sessions of other namespaces count as ended.
    """

    def __init__(self, client: ClientBase, *, namespace: str) -> None:
        self._stores = Stores(client, namespace)

    def create(
        self,
        user: str = "",
        data: dict[str, Any] | None = None,
        *,
        idle: float = web.IDLE,
        lifetime: float | None = None,
    ) -> tuple[str, WebSession]:
        """Returns the token and the session. It ends after `idle` without a touch, and always after `lifetime`."""
        return self._stores.block(_create(user, data, idle, lifetime))

    def get(self, token: str) -> WebSession | None:
        """None if the session has ended, or if the text is not a token. This does not restart the idle timeout."""
        stored = self._stores.block(lambda store: store.read(web.id_of(token)))
        return stored.session if stored else None

    def touch(self, session: WebSession) -> None:
        """Restarts the idle timeout. Touches are collected for a tenth of it, unless less than a fifth may be left."""
        self._stores.block(_touch(session))

    def change(self, session: WebSession, change: Callable[[Content], object]) -> WebSession | None:
        """Calls a function that changes the current content, and stores the result. Returns None if the session has ended.

        The changes of one client wait for each other. If another write comes between, the function is called again.
        """
        with _changing(self._stores.current(), session) as queued:
            while stored := queued.runner.block(queued.read()):
                if changed := queued.runner.block(_write(queued, stored, change)):
                    return changed
        return None

    def merge(self, session: WebSession, patch: dict[str, Any]) -> WebSession | None:
        """Changes the data with a JSON merge patch: None removes an entry, dicts are merged, and the rest is replaced."""
        return self._stores.block(_merge(session, patch))

    def rotate(self, session: WebSession) -> tuple[str, WebSession] | None:
        """Gives the session a new token. Do this when a user signs in, so that a planted token is useless."""
        return self._stores.block(_rotate(session))

    def end(self, session: WebSession) -> bool:
        """Returns whether the session still existed. Either way, no strict cache has it afterwards."""
        return self._stores.block(lambda store: store.end(_id(store, session)))

    def of_user(self, user: str) -> list[WebSession]:
        """The sessions of a user, sorted by ID."""
        return self._stores.block(lambda store: store.of_user(user))

    def end_all(self, user: str) -> int:
        """Ends the sessions that a user has now, and returns their number."""
        return self._stores.block(lambda store: store.end_all(user))


class AsyncWebSessions:
    """`WebSessions` for asyncio, with the same methods."""

    def __init__(self, client: ClientBase, *, namespace: str) -> None:
        self._stores = Stores(client, namespace)

    async def create(
        self,
        user: str = "",
        data: dict[str, Any] | None = None,
        *,
        idle: float = web.IDLE,
        lifetime: float | None = None,
    ) -> tuple[str, WebSession]:
        """Returns the token and the session."""
        return await self._stores.wait(_create(user, data, idle, lifetime))

    async def get(self, token: str) -> WebSession | None:
        """None if the session has ended, or if the text is not a token."""
        stored = await self._stores.wait(lambda store: store.read(web.id_of(token)))
        return stored.session if stored else None

    async def touch(self, session: WebSession) -> None:
        """Restarts the idle timeout."""
        await self._stores.wait(_touch(session))

    async def change(self, session: WebSession, change: Callable[[Content], object]) -> WebSession | None:
        """Calls a plain function that changes the current content, and stores the result."""
        with _changing(self._stores.current(), session) as queued:
            while stored := await queued.runner.wait(queued.read()):
                if changed := await queued.runner.wait(_write(queued, stored, change)):
                    return changed
        return None

    async def merge(self, session: WebSession, patch: dict[str, Any]) -> WebSession | None:
        """Changes the data with a JSON merge patch."""
        return await self._stores.wait(_merge(session, patch))

    async def rotate(self, session: WebSession) -> tuple[str, WebSession] | None:
        """Gives the session a new token."""
        return await self._stores.wait(_rotate(session))

    async def end(self, session: WebSession) -> bool:
        """Returns whether the session still existed."""
        return await self._stores.wait(lambda store: store.end(_id(store, session)))

    async def of_user(self, user: str) -> list[WebSession]:
        """The sessions of a user, sorted by ID."""
        return await self._stores.wait(lambda store: store.of_user(user))

    async def end_all(self, user: str) -> int:
        """Ends the sessions that a user has now, and returns their number."""
        return await self._stores.wait(lambda store: store.end_all(user))


# These functions check and copy the arguments in the caller's thread, and return the work for the client's loop.


def _id(store: Store, session: WebSession) -> str | None:
    """None if the session belongs to another namespace."""
    if not isinstance(session, WebSession):
        raise InvalidArgument(f"pass a WebSession, not {type(session).__name__}. For a token, call `get` first.")
    return session.id if session.namespace == store.keys.namespace else None


def _create(
    user: str, data: dict[str, Any] | None, idle: float, lifetime: float | None
) -> Callable[[Store], Work[tuple[str, WebSession]]]:
    content, limit_ms = web.checked(Content(user, {} if data is None else data, idle)), lifetime_ms(lifetime)
    token = web.new_token()

    async def work(store: Store) -> tuple[str, WebSession]:
        return token, await store.create(token, content, limit_ms)

    return work


def _touch(session: WebSession) -> Callable[[Store], Work[None]]:
    async def work(store: Store) -> None:
        if _id(store, session):
            await store.touches.touch(session.lease, session.idle)

    return work


@contextlib.contextmanager
def _changing(store: Store, session: WebSession) -> Iterator[Change]:
    _leave_outer_change()
    change = Change(store, _id(store, session))
    try:
        yield change
    finally:
        change.runner.post(change.leave)


def _leave_outer_change() -> None:
    """A change from within the function of another one must not wait for it."""
    if outer := _CHANGE.get():
        outer.runner.post(outer.leave)


def _write(change: Change, stored: Stored, function: Callable[[Content], object]) -> Work[WebSession | None]:
    content, token = stored.content(), _CHANGE.set(change)
    try:
        result = function(content)
    finally:
        _CHANGE.reset(token)
    if isinstance(result, Coroutine):
        result.close()
        raise InvalidArgument("`change` must be a plain function, not an async one")
    return change.write(stored, web.checked(content))


def _merge(session: WebSession, patch: dict[str, Any]) -> Callable[[Store], Work[WebSession | None]]:
    _leave_outer_change()
    copy = web.checked(Content(data=patch)).data
    return lambda store: update(store, _id(store, session), lambda content: web.merge(content.data, copy))


def _rotate(session: WebSession) -> Callable[[Store], Work[tuple[str, WebSession] | None]]:
    _leave_outer_change()
    token = web.new_token()

    async def work(store: Store) -> tuple[str, WebSession] | None:
        rotated = await update(store, _id(store, session), lambda _: None, token)
        return (token, rotated) if rotated else None

    return work
