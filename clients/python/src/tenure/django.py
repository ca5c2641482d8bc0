"""A session backend for Django. In the settings:

    SESSION_ENGINE = "tenure.django"
    TENURE_SESSION_NAMESPACE = "shop"  # the name of the application. Its tokens are worthless in other namespaces.
    TENURE_CLIENT = "shop.cluster.client"  # a client or its dotted path. The default uses TENURE_ENDPOINTS.
    TENURE_SESSION_LIFETIME = 12 * 3600  # ends sessions even if they are in use. A login restarts it. The default is None.

As with Django's own backends, a session expires `SESSION_COOKIE_AGE` after it was last saved. Concurrent requests keep
each other's changes. If both change the same entry, the last change wins. During an outage, the session raises
`Unavailable`, and the visitor keeps the cookie. As with the cache backend, a save fails if the session has expired
since it was read.
"""

import functools
import json
from collections.abc import Callable
from typing import Any

from django.conf import settings
from django.contrib.sessions.backends.base import CreateError, SessionBase, UpdateError
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from . import Client
from ._handles import ClientBase
from ._recipes import documents
from ._recipes import web_format as web
from ._recipes.web_changes import update
from ._recipes.web_format import Content, Stored
from ._recipes.web_store import Store, Stores, lifetime_ms
from ._runtime.runner import Work
from .errors import InvalidArgument
from .web_sessions import WebSessions

__all__ = ["SessionStore", "web_sessions"]

# The entries in which Django keeps the primary key of the user, and the argument of `set_expiry`.
_USER = "_auth_user_id"
_EXPIRY = "_session_expiry"
_NAMESPACE = "TENURE_SESSION_NAMESPACE"


def web_sessions() -> WebSessions:
    """The sessions of this project. `web_sessions().end_all(str(user.pk))` signs a user out everywhere."""
    client = getattr(settings, "TENURE_CLIENT", None)
    client = import_string(client) if isinstance(client, str) else client
    if not isinstance(client, ClientBase | None):
        raise ImproperlyConfigured(f"TENURE_CLIENT must be a tenure.Client or its path, not {type(client).__name__}")
    return _web_sessions(client, _namespace())


def _namespace() -> str:
    if (namespace := getattr(settings, _NAMESPACE, None)) is None:
        raise ImproperlyConfigured(f"set {_NAMESPACE} to the name of this application, so that its logins are its own")
    try:
        return web.Keys(namespace).namespace
    except InvalidArgument as error:
        raise ImproperlyConfigured(f"{_NAMESPACE}: {error}") from None


# Django imports the backend when it starts, so mistakes appear before the first request.
if settings.configured:
    _namespace()


@functools.lru_cache(maxsize=8)
def _web_sessions(client: ClientBase | None, namespace: str) -> WebSessions:
    return WebSessions(client or Client(), namespace=namespace)


def _stores() -> Stores:
    return web_sessions()._stores


class SessionStore(SessionBase):
    """The session of a request. Its key is the token, so the cluster stores only a hash of it."""

    def __init__(self, session_key: str | None = None) -> None:
        super().__init__(session_key)
        # The data as it was last read or saved. With None, a save replaces all data.
        self._read: dict[str, Any] | None = None
        # A user that another program has set, without Django's entry. It stays when the key is cycled.
        self._other_user = ""

    def load(self) -> dict[str, Any]:
        return self._loaded(_stores().block(_read(self.session_key)))

    async def aload(self) -> dict[str, Any]:
        return self._loaded(await _stores().wait(_read(self.session_key)))

    def exists(self, session_key: str | None) -> bool:
        return self._is_live(_stores().block(_read(session_key)))

    async def aexists(self, session_key: str | None) -> bool:
        return self._is_live(await _stores().wait(_read(session_key)))

    def create(self) -> None:
        self._saved(*_stores().block(self._creation(web.new_token())))
        self.modified = True

    async def acreate(self) -> None:
        self._saved(*await _stores().wait(self._creation(web.new_token())))
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        if not must_create:
            self.keys()  # Loads the data, which resets the key of a session that has ended.
        if self.session_key is None:
            return self.create()
        self._saved(*_stores().block(self._saving(self.session_key, must_create)))

    async def asave(self, must_create: bool = False) -> None:
        if not must_create:
            await self.akeys()
        if self.session_key is None:
            return await self.acreate()
        self._saved(*await _stores().wait(self._saving(self.session_key, must_create)))

    def delete(self, session_key: str | None = None) -> None:
        _stores().block(_end(session_key or self.session_key))

    async def adelete(self, session_key: str | None = None) -> None:
        await _stores().wait(_end(session_key or self.session_key))

    def clear(self) -> None:
        super().clear()
        self._read, self._other_user = None, ""

    @classmethod
    def clear_expired(cls) -> None:
        """Does nothing, because the cluster deletes expired sessions."""

    def _age(self, data: dict[str, Any]) -> int:
        return self.get_expiry_age(expiry=data.get(_EXPIRY))

    def _is_live(self, stored: Stored | None) -> bool:
        """A lease can outlast a date: it has a minimum TTL, and does not expire while the cluster is down."""
        return stored is not None and self._age(stored.session.data) >= 0

    def _loaded(self, stored: Stored | None) -> dict[str, Any]:
        if stored is None or not self._is_live(stored):
            self._session_key = None
            return {}
        self._read = stored.session.data
        self._other_user = "" if _USER in self._read else stored.session.user
        data: dict[str, Any] = self.serializer().loads(json.dumps(self._read).encode())
        return data

    def _saved(self, token: str, data: dict[str, Any]) -> None:
        self._session_key, self._read = token, data
        if _USER in data:
            self._other_user = ""

    def _content(self) -> Content:
        encoded = self.serializer().dumps(getattr(self, "_session_cache", {}))
        try:
            data = documents.decode_object(encoded)
        except ValueError as error:
            raise ImproperlyConfigured(f"SESSION_SERIALIZER must write a JSON object for Tenure: {error}") from None
        idle = min(max(self._age(data), web.SECONDS_MIN), web.SECONDS_MAX)
        return web.checked(Content(web.user_in(data, _USER) or self._other_user, data, idle))

    def _creation(self, token: str, *, checks_token: bool = False) -> _Saving:
        content, limit_ms = self._content(), lifetime_ms(getattr(settings, "TENURE_SESSION_LIFETIME", None))
        self._session_cache = getattr(self, "_session_cache", {})

        async def work(store: Store) -> tuple[str, dict[str, Any]]:
            if checks_token and (not (id := web.id_of(token)) or await store.read(id)):
                raise CreateError
            await store.create(token, content, limit_ms)
            return token, content.data

        return work

    def _saving(self, token: str, must_create: bool) -> _Saving:
        if must_create:
            return self._creation(token, checks_token=True)
        wanted, read, id = self._content(), self._read, web.id_of(token)

        def has_changed(entry: str) -> bool:
            return read is None or read.get(entry) != wanted.data.get(entry)

        def change(content: Content) -> None:
            web.apply_changes(content.data, dict(content.data) if read is None else read, wanted.data)
            # Other programs and concurrent requests also set the user and the idle timeout.
            if has_changed(_USER):
                content.user = wanted.user
            # Each save applies the current settings, and a date comes closer. Another program's login keeps its timeout.
            expiry = wanted.data.get(_EXPIRY)
            is_own = isinstance(expiry, str) or not content.user or _USER in content.data
            if has_changed(_EXPIRY) or (is_own and expiry == content.data.get(_EXPIRY)):
                content.idle = wanted.idle

        async def work(store: Store) -> tuple[str, dict[str, Any]]:
            # A session that has ended must not come back.
            if not id or not (session := await update(store, id, change)):
                raise UpdateError
            await store.touches.renew(session.lease, session.idle)
            return token, wanted.data

        return work


# Work that returns the token, and the data that it has saved.
type _Saving = Callable[[Store], Work[tuple[str, dict[str, Any]]]]


def _read(token: str | None) -> Callable[[Store], Work[Stored | None]]:
    return lambda store: store.read_intact(web.id_of(token or ""))


def _end(token: str | None) -> Callable[[Store], Work[bool]]:
    return lambda store: store.end(web.id_of(token or ""))
