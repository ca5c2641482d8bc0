"""Queues the concurrent changes of one web session in a client, so that each costs one write.

The queue only saves requests. Each write still compares the revision, so a change may leave the queue at any time.
"""

import asyncio
import contextlib
import copy
import random
import weakref
from collections.abc import Callable, Iterator

from .._core import Core
from .._runtime.clock import now
from .._runtime.limiter import Limiter
from ..errors import OutcomeUnknown, Unavailable
from . import web_format as web
from .web_format import Content, Stored, WebSession
from .web_store import Store

# How long the others wait for a function of the program. It may itself be waiting for one of them.
FUNCTION_TIMEOUT = 1.0
# The limit of the random pause after a conflict doubles from the first to the second.
_BACKOFF_MIN, _BACKOFF_MAX = 0.01, 0.5


class _Queue:
    def __init__(self) -> None:
        self.mutex = Limiter(1)
        # The result of the last request, and when that was sent.
        self.latest: Stored | None = None
        self.sent_at = 0.0
        # The error of the last request, if it got no answer.
        self.outage = ""


_QUEUES: weakref.WeakValueDictionary[tuple[Core, str], _Queue] = weakref.WeakValueDictionary()


class Change:
    """Call `read` and `write` until the write succeeds, and then `leave`. They run in the client's loop."""

    def __init__(self, store: Store, id: str | None) -> None:
        self.runner = store.core.runner
        self._store = store
        self._id = id
        self._began = now()
        self._backoff = _BACKOFF_MIN
        self._queue = _Queue()
        self._is_first = False
        self._timer: asyncio.TimerHandle | None = None

    async def read(self) -> Stored | None:
        """Waits for the earlier changes. Returns None if the session has ended."""
        if self._id is None:
            return None
        queue = self._queue = _QUEUES.setdefault((self._store.core, self._store.keys.sessions + self._id), self._queue)
        if not self._is_first:
            await queue.mutex.__aenter__()
            self._is_first = True
        with self._step():
            # Otherwise, the timeouts of all waiting changes would add up.
            if queue.outage and now() - self._began > self._store.core.cluster.timeout / 2:
                raise Unavailable(queue.outage)
            # An older result could lack a write that the caller knows of.
            if queue.latest is None or queue.sent_at <= self._began:
                sent_at = now()
                self._note(await self._store.read(self._id), sent_at)
            return queue.latest

    async def write(self, stored: Stored, content: Content, new_id: str | None = None) -> WebSession | None:
        """Returns None if the session is not as it was read."""
        with self._step():
            sent_at = now()
            written = await self._store.write(stored, content, new_id)
            if written is not stored:
                self._note(None if new_id else written, sent_at)
            if written is None:
                await asyncio.sleep(random.SystemRandom().uniform(0, self._backoff))
                self._backoff = min(2 * self._backoff, _BACKOFF_MAX)
                return None
            self.leave()
            # The caller may modify its result.
            return copy.deepcopy(written.session)

    def leave(self) -> None:
        """Lets the next change start. It is safe to repeat."""
        if self._timer:
            self._timer.cancel()
        if self._is_first:
            self._is_first = False
            self._queue.mutex.leave()

    def _note(self, latest: Stored | None, sent_at: float) -> None:
        self._queue.latest = latest
        self._queue.sent_at = sent_at
        self._queue.outage = ""

    @contextlib.contextmanager
    def _step(self) -> Iterator[None]:
        if self._timer:
            self._timer.cancel()
        try:
            yield
        except (Unavailable, OutcomeUnknown) as error:
            self._queue.latest = None
            self._queue.outage = self._queue.outage or f"an earlier change of the session got no answer: {error}"
            raise
        finally:
            if self._is_first:
                self._timer = self.runner.loop.call_later(FUNCTION_TIMEOUT, self.leave)


async def update(
    store: Store, id: str | None, function: Callable[[Content], None], token: str | None = None
) -> WebSession | None:
    """Repeats a change until no other write comes between. The function runs in the loop, so it must be our own code.

    The session gets the token, if there is one. Returns None if the session has ended.
    """
    change = Change(store, id)
    try:
        while stored := await change.read():
            content = stored.content()
            function(content)
            if session := await change.write(stored, web.checked(content), web.id_of(token) if token else None):
                return session
        return None
    finally:
        change.leave()
