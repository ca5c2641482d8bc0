"""The parts of the public objects that never wait. They are the same for threads and for asyncio."""

import math
from collections.abc import Sequence

from . import _arguments as arguments
from ._blocks import Blocks
from ._cache import Mirror
from ._clock import now
from ._core import Core, Entry
from ._hold import GUARD, Hold, State
from ._member import Tls
from ._renewer import Lease
from ._runner import Work, within
from .errors import Cause, LeaseLost, Loss


class ClientBase:
    def __init__(
        self,
        endpoints: str | Sequence[str] = "127.0.0.1:2379",
        *,
        tls: Tls | None = None,
        user: str | None = None,
        password: str | None = None,
        timeout: float = 5,
    ) -> None:
        """Connects with the first call. `timeout` is how many seconds a call tries to reach the cluster."""
        self._core = Core(endpoints, tls, user, password, timeout)
        self._runner = self._core.runner


class Held:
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
        # None once the last `with` block has ended.
        self._block_count: int | None = 0

    @property
    def _hold(self) -> Hold:
        return self._own

    @property
    def _lease(self) -> Lease:
        return self._own

    def _start_block(self) -> None:
        with GUARD:
            self.check()
            if self._block_count is None:
                raise LeaseLost(f"the lease {self.id:016x}", Loss(Cause.RELEASED))
            self._block_count += 1

    def _end_block(self) -> bool:
        """Returns whether it was the last one."""
        with GUARD:
            self._block_count = (self._block_count or 1) - 1 or None
            return self._block_count is None

    @property
    def id(self) -> int:
        """The ID of the lease."""
        return self._lease.id

    @property
    def token(self) -> int | None:
        """The fencing token, if the lease was granted on a resource."""
        return self._lease.token

    def check(self) -> None:
        """Raises `LeaseLost` if the session is lost."""
        if self._runner.is_forked:
            self._runner.check()
        if loss := self.loss:
            raise LeaseLost(f"the lease {self.id:016x}", loss)

    def __repr__(self) -> str:
        return f"<Session {self.id:016x}, {self.state.value}>"


class LockBase(Held):
    def __init__(self, core: Core, entry: Entry) -> None:
        super().__init__(core)
        self._blocks = Blocks(core, entry)

    @property
    def _entry(self) -> Entry:
        return self._blocks.entry

    @property
    def _hold(self) -> Hold:
        return self._entry

    @property
    def _lease(self) -> Lease:
        return self._entry.claim.lease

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


class CacheBase:
    def __init__(self, core: Core, mirror: Mirror) -> None:
        self._runner = core.runner
        self._mirror = mirror

    @property
    def age(self) -> float:
        """The cache has all changes that were acknowledged more than this many seconds ago."""
        return math.inf if self._runner.is_forked else now() - self._mirror.confirmed_at

    @property
    def revision(self) -> int:
        """The revision that the cache has reached."""
        return self._mirror.revision
