"""Lists the instances of services, and keeps such a list up to date."""

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Self

from .. import _arguments as arguments
from .. import _kv as kv
from .._core import Core
from .._leases.table import LeaseInfo, LeaseState, LeaseWatch
from .._net.cluster import TXN
from .._runtime.clock import now
from .._runtime.runner import first
from .._watch import Watch
from .._wire import etcd
from .._wire import leases as wire
from . import instances, recovery
from .following import Feed
from .instances import INSTANCES, MAINTENANCE, Instance, State

type _Name = tuple[str, str]

# How much later than a read the watch of leases or the timeline may report a change.
_LEASE_LAG_MAX = 0.5


class Listing(Feed[list[Instance]]):
    """A change costs the loop the same however long the list is. Readers build the list, once for each version."""

    def __init__(self, core: Core, service: str | None) -> None:
        super().__init__(core, f"the list of {service or 'all services'}")
        rest = f"{service}/" if service else ""
        self._prefix, self._maintenance_prefix = INSTANCES + rest, MAINTENANCE + rest
        # What the keys say, with their leases.
        self._stored: dict[_Name, tuple[Instance, int]] = {}
        self._names_by_lease: dict[int, set[_Name]] = {}
        self._maintenance: dict[_Name, str] = {}
        self._late: set[int] = set()
        self._instances: dict[_Name, Instance] = {}
        self._sorted: tuple[int, list[Instance]] = (-1, [])
        self._recovery = recovery.Recovery()
        self._recovery_timer: asyncio.TimerHandle | None = None

    def latest(self) -> list[Instance]:
        version, listed = self._sorted
        if version != self.version:
            version, copy = self.version, self._instances.copy()
            listed = [copy[name] for name in sorted(copy)]
            self._sorted = version, listed
        return list(listed)

    def inherit(self, parent: Self) -> None:
        super().inherit(parent)
        self._instances = parent._instances.copy()

    async def load(self) -> etcd.ResponseHeader:
        # The leases come first, because a late lease that ended in between would look healthy.
        sent_at, late = now(), await self._read_late()
        reads = kv.txn([], [kv.Get(prefix, prefix=True) for prefix in (self._prefix, self._maintenance_prefix)])
        response = await self.core.cluster.load(TXN, reads, etcd.TxnResponse)
        stored, maintenance = kv.result(response, response.header.revision).reads
        self._late = late
        self._stored, self._names_by_lease, self._maintenance = {}, {}, {}
        for note, keys in (self._note_instance, stored), (self._note_maintenance, maintenance):
            for key in keys:
                if name := instances.name_of(key.key):
                    note(name, key)
        self._look_for_outage()
        old = self._instances
        self._instances = {name: one for name in self._stored.keys() | old.keys() if (one := self._shown(name))}
        self._publish(is_new=not self.version or old != self._instances, confirmed_at=sent_at)
        return response.header

    async def _read_late(self) -> set[int]:
        leases = await self.core.list_leases(wire.ListRequest(key_prefix=self._prefix.encode(), state=wire.LATE))
        return {lease.id for lease in leases if lease.state == wire.LATE}

    async def _is_rest_current(self) -> bool:
        """A lease becomes late without a new revision, and the watch of leases does not show how far it has got."""
        before = set(self._late)
        late = await self._read_late()
        if differing := (late ^ before) & (late ^ self._late):
            await asyncio.sleep(_LEASE_LAG_MAX)
        return differing.isdisjoint(late ^ self._late)

    async def _follow(self) -> None:
        leases = await LeaseWatch(self.core.watches.supervisor, None, self._prefix, may_move=True).open()
        try:
            header = await self.load()
            key_ranges = [
                arguments.key_range(prefix, prefix=True) for prefix in (self._prefix, self._maintenance_prefix)
            ]
            with self._watching(key_ranges, header.revision) as watches:
                await first(
                    self._follow_keys(watches[0], self._note_instance),
                    self._follow_keys(watches[1], self._note_maintenance),
                    self._follow_leases(leases),
                    self._keep_confirmed(self._prefix.encode(), header, watches),
                )
        finally:
            leases.stop()

    async def _follow_keys(self, watch: Watch, note: Callable[[_Name, kv.KeyValue | None], None]) -> None:
        while (events := await watch.advance_or_end()) is not None:
            named = [(name, event) for event in events if (name := instances.name_of(event.kv.key))]
            for name, event in named:
                note(name, None if event.deleted else event.kv)
            self._update(name for name, _ in named)

    async def _follow_leases(self, watch: LeaseWatch) -> None:
        while True:
            await watch.fill()
            if (changes := watch.unread.popleft()).has_gap:
                return
            self._note_leases(changes.leases)

    def _note_instance(self, name: _Name, key: kv.KeyValue | None) -> None:
        _, old_lease = self._stored.pop(name, (None, None))
        if old_lease is not None:
            self._names_by_lease[old_lease].discard(name)
        if key:
            self._stored[name] = instances.decode(*name, key.value)[0], key.lease
            self._names_by_lease.setdefault(key.lease, set()).add(name)
        if old_lease is not None and not self._names_by_lease[old_lease]:
            del self._names_by_lease[old_lease]
            self._late.discard(old_lease)

    def _note_maintenance(self, name: _Name, key: kv.KeyValue | None) -> None:
        if key:
            self._maintenance[name] = key.value.decode(errors="replace")
        else:
            self._maintenance.pop(name, None)

    def _note_leases(self, leases: Iterable[LeaseInfo]) -> None:
        names: list[_Name] = []
        for lease in leases:
            has_ended = lease.state in (LeaseState.EXPIRED, LeaseState.REVOKED)
            if lease.state is LeaseState.LATE:
                self._late.add(lease.id)
            # After its end, its instances must not look healthy until the deletion of their keys arrives.
            elif not (has_ended and lease.id in self._names_by_lease):
                self._late.discard(lease.id)
            names += self._names_by_lease.get(lease.id, ())
        self._update(names)

    def _update(self, names: Iterable[_Name]) -> None:
        self._look_for_outage()
        is_new = False
        for name in names:
            if (instance := self._shown(name)) is None:
                is_new |= self._instances.pop(name, None) is not None
            elif instance != self._instances.get(name):
                self._instances[name], is_new = instance, True
        # The end of a recovery can fall into another outage, so `problem` stays as it is.
        if is_new:
            self.version += 1
            self._wake()

    def _confirm(self, sent_at: float) -> None:
        self._look_for_outage()
        super()._confirm(sent_at - _LEASE_LAG_MAX)

    def _look_for_outage(self) -> None:
        # The copy that a forked child inherits can be old without an outage.
        if self.is_ready:
            self._recovery.look_for_outage(now() - self.confirmed_at, now())

    def _shown(self, name: _Name) -> Instance | None:
        """What the list must have for this name. A kept instance stays as it was."""
        old = self._instances.get(name)
        new = self._combine(name) if name in self._stored else None
        is_lost = (
            old is not None
            and old.state is State.HEALTHY
            and name not in self._maintenance
            and (new is None or (new.state is State.LATE and self._stored[name][0].state is State.HEALTHY))
        )
        if not self._recovery.keeps(name, now(), is_lost=is_lost):
            return new
        if self._recovery_timer is None:
            self._recovery_timer = asyncio.get_running_loop().call_later(recovery.CHECK_EVERY, self._check_kept)
        return old

    def _check_kept(self) -> None:
        self._recovery_timer = None
        if not self.is_closed:
            self._update(list(self._recovery.kept_since))

    def _combine(self, name: _Name) -> Instance:
        (instance, lease), reason = self._stored[name], self._maintenance.get(name)
        state = State.LATE if lease in self._late else instance.state if reason is None else State.MAINTENANCE
        return replace(instance, state=state, maintenance=reason)
