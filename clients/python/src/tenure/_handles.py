"""Base classes of the public clients, sessions, locks, caches and watches. They have the methods that never wait,
which are the same for threads and for asyncio.
"""

import contextlib
import functools
import math
import os
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any, NamedTuple, Protocol

from . import _arguments as arguments
from . import _callbacks as callbacks
from . import _nesting as nesting
from . import _redirect as redirect
from ._arguments import Text
from ._blocks import Block, Blocks
from ._caches.fill import Filler
from ._caches.mirror import Mirror
from ._call_sites import CallSite
from ._core import Core, Cores
from ._interrupts import Statement
from ._leases.hold import Hold, State
from ._leases.lease import Lease
from ._leases.spec import LeaseSpec
from ._locks.acquisition import Entry
from ._locks.queue import Request
from ._locks.runs import Runs
from ._net import endpoint
from ._net.tls import Tls
from ._runtime.clock import now
from ._runtime.log import LOGGER
from ._runtime.runner import Runner, Undo, Work, within
from .errors import Cause, Closed, InvalidArgument, LeaseLost, Loss, Unavailable


class Source[T](Protocol):
    """A watch of keys or of leases. Its reader takes each item itself, so a cancelled wait cannot lose or reorder one."""

    unread: deque[T]

    async def fill(self) -> None:
        """Waits until there is an unread item."""

    def stop(self) -> None: ...


class IteratorBase[T]:
    def __init__(self, runner: Runner, watch: Source[T], *, runs: Runs | None = None) -> None:
        """With `runs`, closing the client first ends the iterations of the functions that it waits for."""
        self._runner = runner
        self._runs = runs
        self._watch = watch
        self._is_closed = False

    def _take(self) -> T | None:
        self._runner.check()
        if self._is_closed:
            raise Closed("the watch is closed")
        try:
            return self._watch.unread.popleft()
        except IndexError:
            return None

    def _stop(self) -> None:
        self._is_closed = True
        self._runner.post(self._watch.stop)


def _reading_environment[**P](init: Callable[P, None]) -> Callable[P, None]:
    """Tells endpoints that were left out from the same ones that were passed."""

    @functools.wraps(init)
    def wrapper(*positional: P.args, **named: P.kwargs) -> None:
        if len(positional) == 1:
            named.setdefault("endpoints", None)
        init(*positional, **named)

    return wrapper


class ClientBase:
    @_reading_environment
    def __init__(
        self,
        endpoints: str | Sequence[str] | None = "127.0.0.1:2379",
        *,
        tls: Tls | None = None,
        user: str | None = None,
        password: str | None = None,
        timeout: float = 5,
        close_timeout: float = 10,
        release_on_exit: bool = False,
    ) -> None:
        """Starts its thread and connects with the first call.

        Without `endpoints`, or with None, the variable TENURE_ENDPOINTS applies if it is set, with the TLS files in
        TENURE_CACERT, TENURE_CERT and TENURE_CERT_KEY. These files do not apply if you pass `tls`, or if an endpoint
        starts with `http://` or `unix:`. `timeout` is how many seconds a call tries to reach the cluster.
        `close_timeout` is how long `close` waits for work that holds a lock.

        `release_on_exit` declares that the work under this client's locks and leaderships ends with the process, or is
        fenced. If the process exits or is killed, the agent on its machine ends their sessions at once, so others need not
        wait for the TTL. Do not use it if work can outlive the process, such as a child process, or a write that a
        database may still commit.
        """
        if not isinstance(release_on_exit, bool):
            raise InvalidArgument(f"release_on_exit must be True or False, not {release_on_exit!r}")
        login = (user, password) if isinstance(user, str) and isinstance(password, str) else None
        if login is None and (user, password) != (None, None):
            raise InvalidArgument("pass both `user` and `password` as strings, or neither")
        login = login and (arguments.text("user", login[0]), arguments.text("password", login[1]))
        arguments.milliseconds("timeout", timeout, 0.001)
        close_timeout = arguments.seconds("close_timeout", close_timeout)
        self._cores = Cores(endpoint.parse(endpoints, tls), login, timeout, close_timeout, release_on_exit)
        if endpoints is None or redirect.is_in_environment(self._cores):
            redirect.add(self._cores)

    @property
    def _core(self) -> Core:
        return self._cores.local()

    @property
    def _runner(self) -> Runner:
        return self._core.runner

    def _current_lock(self) -> Any:
        if runs := self._core.runs.current():
            return runs[-1].lock
        raise RuntimeError(
            "only a function that holds a lock from `locked` or `lead` of this client has a current lock"
        )


class LockOptions(NamedTuple):
    """The arguments of `Client.lock` and `Client.locked`."""

    ttl: float
    holder: str | None
    timeout: float | None
    shared: bool
    permits: int | None
    ephemeral: bool

    def take(self, core: Core, name: Text) -> Work[Entry]:
        return core.runs.hold(self._prepare(core, self._request(name)))

    def start_run(self, core: Core, name: Text) -> Work[Entry]:
        request = self._request(name)
        if outer := nesting.to_reenter(core, request):
            return core.runs.start(outer.reenter)
        return core.runs.start(self._prepare(core, request))

    def _request(self, name: Text) -> Request:
        return Request.of(name, self.timeout, shared=self.shared, permits=self.permits, ephemeral=self.ephemeral)

    def _prepare(self, core: Core, request: Request) -> Callable[[], Work[Entry]]:
        new_spec = core.grant_spec_factory(LeaseSpec(self.ttl, self.holder))
        return nesting.recognize(core, request, functools.partial(core.locks.take_alone, new_spec))


class Held:
    _launcher: Callable[[], callbacks.Launch]

    def __init__(self, core: Core) -> None:
        self._core = core
        self._runner = core.runner

    @property
    def _hold(self) -> Hold:
        raise NotImplementedError

    @property
    def _lease(self) -> Lease:
        raise NotImplementedError

    @property
    def state(self) -> State:
        """Compares the deadline with the clock. It is at risk if a third of the TTL or less is left."""
        return self._hold.state()

    @property
    def remaining(self) -> float:
        """The seconds until the deadline, or 0 after a loss."""
        return self._hold.remaining()

    @property
    def loss(self) -> Loss | None:
        """Why it is lost, as far as the client knows without asking. `explain` asks the cluster."""
        return self._hold.loss()

    def on_at_risk(self, callback: Callable[[], object]) -> None:
        """Calls a function each time that it gets at risk. It runs as for `on_lost`."""
        self._report(callbacks.report_risks, callback)

    def on_lost(self, callback: Callable[[Loss], object]) -> None:
        """Calls a function once when it is lost, or at once if it already is. Giving it up is no loss.

        The function gets a thread or a greenlet of its own. With `aio.Client`, it gets a task, and may be async.
        """
        self._report(callbacks.report_loss, callback)

    def _report(self, report: Callable[..., Work[None]], callback: Callable[..., object]) -> None:
        self._check_callback(callback)
        launch = functools.partial(self._runner.loop.insist, type(self)._launcher())
        callback = self._core.runs.as_part(self._hold, callback)
        self._runner.detach(lambda hold: report(hold, callback, launch), self._hold)

    def _check_callback(self, callback: object) -> None:
        arguments.function(callback)
        self._runner.check()

    def _wait(self, until_lost: bool, timeout: float | None) -> Work[bool]:
        return _wait(self._hold, until_lost, timeout)


async def _wait(hold: Hold, until_lost: bool, timeout: float | None) -> bool:
    try:
        async with within(arguments.timeout(timeout)):
            waiting: Work[object] = hold.lost() if until_lost else hold.at_risk()
            await waiting
    except TimeoutError:
        return False
    return True


class SessionBase(Held):
    def __init__(self, core: Core, lease: Lease) -> None:
        super().__init__(core)
        self._own = lease
        self._blocks: list[Statement] = []
        self._has_ended_blocks = False

    @property
    def _hold(self) -> Hold:
        return self._own

    @property
    def _lease(self) -> Lease:
        return self._own

    def _acquire(self, request: Request) -> Work[Entry]:
        take = functools.partial(self._core.locks.take, self._own)
        return self._core.runs.hold(nesting.recognize(self._core, request, take, self._own))

    def _closer(self, reason: str, *, blocks_thread: bool) -> Undo[Lease]:
        """If no member answers, the revoke goes on in the background."""
        close = self._core.closer([self._own], reason, blocks_thread=blocks_thread)

        async def close_one(lease: Lease) -> None:
            if not lease.is_detached:
                with contextlib.suppress(Unavailable):
                    await close([lease])

        return close_one

    def _check_can_start_block(self) -> None:
        self.check()
        if self._has_ended_blocks:
            raise LeaseLost(self._own.name, Loss(Cause.RELEASED))

    def _end_block(self, statement: Statement | None) -> bool:
        """Returns whether it was the last one. Without a statement, it ends a block that has none."""
        statement = statement or next((block for block in self._blocks.copy() if not block.exit()), None)
        if statement in self._blocks:
            self._blocks.remove(statement)
        self._has_ended_blocks |= not self._blocks
        return not self._blocks

    @property
    def id(self) -> int:
        """The ID of the lease."""
        return self._lease.id

    @property
    def ttl(self) -> float | None:
        """The current TTL in seconds. None for a child that has none."""
        return self._lease.granted_ttl or None

    @property
    def secret(self) -> str | None:
        """What other clients need to renew a holder-only lease. All such leases of a client have the same secret."""
        return self._lease.params.secret or None

    @property
    def token(self) -> int | None:
        """The fencing token, if the lease was granted on a resource."""
        return self._lease.token

    def check(self) -> None:
        """Raises `LeaseLost` if the session is lost."""
        if self._runner.is_forked:
            self._runner.check()
        self._lease.check()

    def __repr__(self) -> str:
        return f"<Session {self.id:016x}, {self.state.value}>"


class LockBase(Held):
    def __init__(self, core: Core, entry: Entry) -> None:
        super().__init__(core)
        self._blocks = Blocks(core, entry)
        self._first_entry = entry

    def _running(self) -> AbstractContextManager[None]:
        """Surrounds the function for which `lead` or `locked` has taken this lock."""
        return self._core.runs.inside(self._first_entry, self)

    def _note_block(self) -> None:
        """Lets nested calls recognize a lock that the caller holds without `with`."""
        # The note lasts only as long as the block.
        self._noted_block = Block(self._first_entry, CallSite.current())
        nesting.note_block(self._core, self._noted_block)

    @property
    def _entry(self) -> Entry:
        return self._blocks.entry

    @property
    def _hold(self) -> Hold:
        return self._entry

    @property
    def _lease(self) -> Lease:
        return self._entry.acquisition.session

    @property
    def token(self) -> int:
        """The fencing token. It is higher than that of every earlier holder."""
        return self._entry.claim.token

    @property
    def key(self) -> bytes:
        """The key of the claim."""
        return self._entry.claim.key

    def check(self) -> None:
        """Raises `LockLost` if the lock is lost."""
        if self._runner.is_forked:
            self._runner.check()
        self._entry.check()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.key!r}, token {self.token}, {self.state.value}>"


def leads_again(core: Core, leadership: LockBase | None, error: Closed | LeaseLost) -> bool:
    """Whether a leader loop goes on after an error. Raises it if it comes from another session or client."""
    if core.runner.failure:
        core.runner.check()
    if core.runs.is_closing or not core.runner.is_usable:
        return False
    if isinstance(error, Closed) or (leadership and leadership.loss == Loss(Cause.RELEASED)):
        raise error
    LOGGER.warning("%s. Campaigning again.", error)
    return True


class Copy(NamedTuple):
    """The part of a cache that belongs to one process."""

    runner: Runner
    mirror: Mirror
    filler: Filler


class CacheBase:
    def __init__(self, core: Core, mirror: Mirror) -> None:
        self._copies = {os.getpid(): Copy(core.runner, mirror, Filler(core.leases, mirror))}
        self._cores = core.family
        self._options = mirror.prefix, mirror.max_age, mirror.is_strict
        self._is_closed = False

    @property
    def _copy(self) -> Copy:
        """In a forked process, it is empty until the first read."""
        if copy := self._copies.get(os.getpid()):
            return copy
        if self._is_closed:
            raise Closed("the cache is closed")
        core = self._cores.local()
        mirror = core.mirror(*self._options)
        return self._copies.setdefault(os.getpid(), Copy(core.runner, mirror, Filler(core.leases, mirror)))

    @property
    def _mirror(self) -> Mirror:
        return self._copy.mirror

    def _stop_reads(self) -> Copy | None:
        """Returns the copy to close, if there is one."""
        copy, was_closed, self._is_closed = self._copies.get(os.getpid()), self._is_closed, True
        if copy:
            copy.mirror.is_closed = True
        return copy if copy and copy.runner.is_usable and not was_closed else None

    def __del__(self) -> None:
        if copy := getattr(self, "_copies", {}).get(os.getpid()):
            copy.runner.post(copy.mirror.stop)

    @property
    def age(self) -> float:
        """The cache has all changes that were acknowledged more than this many seconds ago."""
        copy = self._copies.get(os.getpid())
        return now() - copy.mirror.confirmed_at if copy else math.inf

    @property
    def revision(self) -> int:
        """The revision that the cache has reached."""
        copy = self._copies.get(os.getpid())
        return copy.mirror.revision if copy else 0
