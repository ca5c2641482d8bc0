"""Keeps an instance registered. Each round reads its key, and repairs it if it is still as it was read.

If several processes register the same ID, a healthy one is listed before a failing one, and otherwise the newer one.
"""

import asyncio
import contextlib
import enum
import logging
from dataclasses import replace

from .. import _arguments as arguments
from .. import _kv as kv
from .._core import Core
from .._leases.lease import Lease
from .._leases.spec import LeaseSpec
from .._runtime.log import log
from .._runtime.runner import Work, first, ignore, within
from .._wire import leases as wire
from ..errors import Closed, Refused, TenureError, Unavailable
from . import instances
from .following import CHECK_PAUSE
from .instances import INSTANCES, Instance, State

# The reasons for a revoke that the owner of the lease acts on.
_DEREGISTERED = "deregistered"
_REPLACED = "replaced by a new registration"
# The pause before a retry starts with this, and doubles up to `CHECK_PAUSE`.
_PAUSE_MIN = 0.1
_WARNING = "[warning]"


class Status(enum.Enum):
    """How far a registration has got."""

    # It is not in the list yet, or no longer, and tries again.
    REGISTERING = "registering"
    REGISTERED = "registered"
    # Another process is listed with the same ID. This one returns if the other one fails or ends.
    REPLACED = "replaced"
    # It was closed, or an operator ran `tenure service deregister`. This is final.
    DEREGISTERED = "deregistered"


class Level(enum.Enum):
    """The result of a check. With a warning, the instance is healthy, and only the agent's weights in DNS differ."""

    PASSING = "passing"
    WARNING = "warning"
    CRITICAL = "critical"


class _Role(enum.Enum):
    # It has not been listed yet, so it is newer than the process that is.
    NEWCOMER = enum.auto()
    OWNER = enum.auto()
    # A newer process has been listed.
    STAND_IN = enum.auto()


class Registrar:
    """Only `status`, `error` and `instance` are for other threads."""

    def __init__(self, core: Core, instance: Instance, spec: LeaseSpec, report_within: float | None) -> None:
        self.core = core
        self.instance = instance
        self.status = Status.REGISTERING
        self.error: TenureError | None = None
        self._name = f"{instance.service}/{instance.id}"
        self._key = INSTANCES + self._name
        self._spec = replace(spec, holder=self._name)
        self._report_within = report_within
        # None until the first report.
        self._level = Level.PASSING if report_within is None else None
        self._output = ""
        self._is_stopping = False
        self._overdue: asyncio.TimerHandle | None = None
        self._role = _Role.NEWCOMER
        # It is also kept while the instance is not listed, because a deregistration arrives as its end.
        self._lease: Lease | None = None
        # In its grace period, this one keeps the key until another lease has it.
        self._lost_lease: Lease | None = None
        # The last lease that may have been attached to the key, and the revision of the last known write.
        self._attached = 0
        self._written = 0
        # The revision of the last read, and the watch that waits for a later change of the key.
        self._revision = 0
        self._watch: asyncio.Task[None] | None = None
        self._health_changed = asyncio.Event()
        self._status_changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._ending: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._await_report()
        self._task = self.core.runner.spawn(self._run())
        self._task.add_done_callback(lambda _: self._tell(Status.DEREGISTERED))

    def report(self, level: Level, output: str) -> None:
        if not self._is_stopping:
            self._await_report()
            self._judge(level, output)

    def set_stopping(self, is_stopping: bool) -> None:
        if is_stopping != self._is_stopping:
            self._is_stopping = is_stopping
            if self._report_within is not None:
                self._level, self._output = None, ""
            self._await_report()
            self._health_changed.set()

    def _await_report(self) -> None:
        if self._overdue:
            self._overdue.cancel()
        if self._report_within is not None and not self._is_stopping:
            output = f"no result within {self._report_within:g}s"
            self._overdue = asyncio.get_running_loop().call_later(
                self._report_within, self._judge, Level.CRITICAL, output
            )

    def _judge(self, level: Level, output: str) -> None:
        """Only a new level is stored, because each change is a write to the cluster."""
        if level is not self._level:
            self._level, self._output = level, output
            self._health_changed.set()

    def _wanted(self) -> Instance:
        level, output = (Level.CRITICAL, "stopping") if self._is_stopping else (self._level, self._output)
        if level is Level.WARNING:
            output = f"{_WARNING} {output}".strip()
        elif level is Level.PASSING and output.startswith(_WARNING):
            output = f" {output}"
        state = State.HEALTHY if level in (Level.PASSING, Level.WARNING) else State.CRITICAL
        return replace(self.instance, state=state, output=instances.cut(output))

    async def wait_registered(self, timeout: float | None) -> bool:
        with contextlib.suppress(TimeoutError):
            async with within(arguments.timeout(timeout)):
                while self.status not in (Status.REGISTERED, Status.DEREGISTERED):
                    await self._status_changed.wait()
        return self.status is Status.REGISTERED

    def stop(self) -> asyncio.Task[None]:
        if self._ending is None:
            self._tell(Status.DEREGISTERED)
            self._ending = self.core.runner.spawn(self._end())
            self._ending.add_done_callback(ignore)
        return self._ending

    async def close(self) -> None:
        await asyncio.shield(self.stop())

    async def _end(self) -> None:
        if self._task:
            self._task.cancel()
        if self._overdue:
            self._overdue.cancel()
        await asyncio.gather(
            *(self.core.end(lease, _DEREGISTERED) for lease in (self._lease, self._lost_lease) if lease)
        )

    def _tell(self, status: Status, error: TenureError | None = None) -> None:
        if self.status is Status.DEREGISTERED:
            return
        if error and not self.error:
            log(logging.WARNING, "the registration of %s has failed, and is retried: %s", self._name, error)
        elif status is not self.status:
            log(logging.INFO, "the instance %s is %s", self._name, status.value)
        self.status, self.error = status, error
        self._status_changed.set()
        self._status_changed = asyncio.Event()

    async def _run(self) -> None:
        pause = _PAUSE_MIN
        try:
            while self.status is not Status.DEREGISTERED and self.core.runner.is_usable:
                self._health_changed.clear()
                # A restore causes no event. So the watch replaces the rounds only after one that began while it worked.
                is_watched = self._is_watching() and self.core.cluster.has_heartbeats()
                watched_from = self._revision
                try:
                    is_settled = await self._round()
                except Closed:
                    return
                except TenureError as error:
                    is_settled = False
                    # During an outage, the instance may still be listed.
                    if not isinstance(error, Unavailable) or self.status is Status.REGISTERING or not self._has_lease():
                        self._tell(Status.REGISTERING, error)
                if not (is_settled and self._is_watching() and self._revision >= watched_from):
                    is_watched = False
                    self._replace_watch(is_needed=is_settled)
                await self._rest(CHECK_PAUSE if is_settled else pause, is_watched=is_watched)
                pause = _PAUSE_MIN if is_settled else min(2 * pause, CHECK_PAUSE)
        finally:
            self._replace_watch(is_needed=False)

    def _is_watching(self) -> bool:
        return self._watch is not None and not self._watch.done()

    def _replace_watch(self, *, is_needed: bool) -> None:
        if self._watch:
            self._watch.cancel()
        revision = max(self._revision, self._written)
        self._watch = asyncio.create_task(self._until_key_changes(revision)) if is_needed else None

    async def _until_key_changes(self, revision: int) -> None:
        """Also returns when the stream of the watch ends. The pauses slow down a fight with another writer."""
        try:
            await self.core.watches.changed([arguments.key_range(self._key, prefix=False)], revision)
        except TenureError:
            await asyncio.sleep(CHECK_PAUSE)
        await asyncio.sleep(_PAUSE_MIN)

    def _has_lease(self) -> bool:
        return self._lease is not None and self._lease.loss() is None

    async def _rest(self, seconds: float, *, is_watched: bool) -> None:
        async def until_due() -> None:
            await asyncio.sleep(seconds)
            while is_watched and self.core.cluster.has_heartbeats():
                await asyncio.sleep(seconds)

        changes: list[Work[object]] = [self._health_changed.wait(), until_due()]
        if self._lease and not self._lease.loss():
            changes.append(self._lease.lost())
        if self._watch:
            changes.append(asyncio.wait([self._watch]))
        await first(*changes)

    async def _round(self) -> bool:
        """Returns whether the instance is listed as it should be."""
        result = await self.core.txn(kv.txn([], [kv.Get(self._key)]))
        key = next(iter(result.reads[0]), kv.KeyValue(b"", b"", 0, 0, 0, 0))
        self._revision = result.revision
        has_lost_data = result.revision < self._written
        self._written = min(self._written, result.revision)
        reason = await self._end_of_lease(key)
        if reason == _DEREGISTERED and not has_lost_data:
            self._tell(Status.DEREGISTERED)
            return True
        if reason == _REPLACED:
            self._role = _Role.STAND_IN
        found, is_stand_in = instances.decode(self.instance.service, self.instance.id, key.value)
        reads_healthy = bool(key.mod_revision) and found.state is State.HEALTHY
        wanted = self._wanted()
        is_healthy = wanted.state is State.HEALTHY
        # No process stands behind a key without a lease. A key from before the last write has come back with a restore.
        has_rival = key.lease not in (0, self._attached) and key.mod_revision > self._written
        if has_rival:
            is_rival_healthy = reads_healthy and not await self._is_late(key.lease)
            if self._role is _Role.OWNER and not is_stand_in:
                self._role = _Role.STAND_IN
            displaces = self._role is not _Role.STAND_IN if is_healthy == is_rival_healthy else is_healthy
            if not displaces:
                await self._own_lease()
                self._tell(Status.REPLACED)
                return False
        try:
            return await self._write(key, wanted)
        except TenureError:
            if reads_healthy and not is_healthy and not has_rival:
                await self._withdraw(key)
            raise

    async def _end_of_lease(self, key: kv.KeyValue) -> str | None:
        """If the lease has ended, forgets it. Returns the reason of its revoke."""
        lease = self._lease
        if lease is None or (lease.id == key.lease and not lease.loss()):
            return None
        is_live = not lease.loss() and any(not row.hidden for row in await self._rows(lease.id))
        ended = await self.core.list_leases(wire.ListRequest(ids=[lease.id], ended=True))
        if is_live and not ended:
            return None
        # The end of the client revokes the lease too.
        self.core.runner.check()
        self._lease, self._lost_lease = None, lease
        self._tell(Status.REGISTERING, self.error)
        if not lease.loss():
            self.core.runner.detach(self.core.end, lease)
        return ended[-1].end.reason if ended else None

    async def _rows(self, lease: int) -> list[wire.Lease]:
        return await self.core.list_leases(wire.ListRequest(ids=[lease]))

    async def _is_late(self, lease: int) -> bool:
        return any(row.state == wire.LATE for row in await self._rows(lease))

    async def _own_lease(self) -> int:
        if self._lease is None:
            grant_spec = self.core.grant_spec(self._spec)
            # The workers of a server can outlive its process, so its port must be closed too.
            if self.instance.port is not None:
                grant_spec = grant_spec.witnessed(self.instance.endpoint)
            self._lease = await self.core.leases.hold(grant_spec)
        return self._lease.id

    async def _write(self, key: kv.KeyValue, wanted: Instance) -> bool:
        if key.lease and key.lease == self._attached:
            # The answer to the last write may have been lost.
            self._written = key.mod_revision
        value, lease = instances.encode(wanted, self._role is _Role.STAND_IN), await self._own_lease()
        if (key.lease, key.value) != (lease, value):
            self._attached = lease
            result = await self._swap(key, kv.Put(self._key, value, lease=lease))
            if not result.succeeded:
                return False
            self._written = result.revision
        if key.lease not in (0, lease) and wanted.state is State.HEALTHY and self._role is not _Role.STAND_IN:
            await self._replace(key.lease)
        if self._role is _Role.NEWCOMER:
            self._role = _Role.OWNER
        self._tell(Status.REGISTERED)
        return True

    async def _replace(self, earlier: int) -> None:
        """Ends the lease of an earlier registration, unless it has other keys. If this fails, the lease expires."""
        with contextlib.suppress(TenureError):
            if any(row.key_count == 0 for row in await self._rows(earlier)):
                await self.core.revoke_unheld([earlier], _REPLACED)

    async def _withdraw(self, key: kv.KeyValue) -> None:
        """Removes a key that wrongly reads healthy and cannot be overwritten. A full store still accepts deletions."""
        try:
            await self._swap(key, kv.Delete(self._key))
        except Refused:
            if self._lease:
                lease, self._lease = self._lease, None
                await self.core.end(lease, "the instance is not healthy")

    async def _swap(self, key: kv.KeyValue, change: kv.Operation) -> kv.TxnResult:
        return await self.core.txn(kv.txn([kv.Compare.mod_revision(self._key, "==", key.mod_revision)], [change]))
