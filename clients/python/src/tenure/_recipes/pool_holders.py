"""Keeps the holders of a pool's slots up to date, for `pools.follow`. See "Following the holders" in
clients/spec/formats.md.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Self

from .. import _arguments as arguments
from .._core import Core
from .._kv import KeyValue, key_value
from .._runtime.clock import now
from .._runtime.runner import first
from .._watch import Event, Watch
from .._wire import etcd
from .following import Feed

SLOTS_MAX = 65_536
# The only spelling of a slot or of the number of slots that the cluster accepts.
NUMBER = re.compile(rb"0|[1-9][0-9]{0,4}")


@dataclass(frozen=True)
class Holder:
    """The worker that holds a slot: the address that it has joined with, and its fencing token."""

    address: str
    token: int


type Holders = tuple[Holder | None, ...]


class HolderFeed(Feed[Holders]):
    """A change costs the loop the same however many slots there are. Readers build the tuple, once for each version."""

    def __init__(self, core: Core, pool: str) -> None:
        super().__init__(core, f"the list of holders of the pool {pool}")
        self.slot_count = 0
        self.holders: dict[int, Holder] = {}
        # It has the number of slots, and is the prefix of all claims.
        self._key = f"/pools/{pool}/slots".encode()
        self._queues: dict[int, dict[bytes, Holder]] = {}
        self._built: tuple[int, Holders] = (-1, ())

    def latest(self) -> Holders:
        version, holders = self._built
        if version != self.version:
            version = self.version
            holders = tuple(map(self.holders.copy().get, range(self.slot_count)))
            self._built = version, holders
        return holders

    def inherit(self, parent: Self) -> None:
        super().inherit(parent)
        self.slot_count, self.holders = parent.slot_count, parent.holders.copy()

    async def _follow(self) -> None:
        sent_at, key_range = now(), arguments.key_range(self._key, prefix=True)
        everything = etcd.RangeRequest(key=key_range[0], range_end=key_range[1])
        response = await self.core.cluster.load("/etcdserverpb.KV/Range", everything, etcd.RangeResponse)
        is_new = self._replace([key_value(kv) for kv in response.kvs])
        self._publish(is_new=is_new or not self.version, confirmed_at=sent_at)
        with self._watching([key_range], response.header.revision) as watches:
            await first(self._follow_keys(watches[0]), self._keep_confirmed(self._key, response.header, watches))

    def _replace(self, keys: list[KeyValue]) -> bool:
        """Returns whether readers see a change."""
        self._queues = {}
        slot_count = next((_slot_count(kv.value) for kv in keys if kv.key == self._key), 0)
        slots = self._note_claims(Event(kv, deleted=False) for kv in keys)
        return self._update(slot_count, slots | self.holders.keys())

    async def _follow_keys(self, watch: Watch) -> None:
        while (events := await watch.advance_or_end()) is not None:
            # A deleted key has no value, and so no slots.
            counts = [_slot_count(event.kv.value) for event in events if event.kv.key == self._key]
            if self._update(counts[-1] if counts else self.slot_count, self._note_claims(events)):
                self.version += 1
                self._wake()

    def _note_claims(self, events: Iterable[Event]) -> set[int]:
        """Returns the slots whose queues have changed."""
        slots = set()
        for event in events:
            number, is_in_queue, name = event.kv.key.removeprefix(self._key + b"/").partition(b"/")
            if is_in_queue and NUMBER.fullmatch(number):
                slots.add(slot := int(number))
                queue = self._queues.setdefault(slot, {})
                if event.deleted or not event.kv.lease:
                    queue.pop(name, None)
                else:
                    queue[name] = Holder(event.kv.value.decode(errors="replace"), event.kv.create_revision)
        return slots

    def _update(self, slot_count: int, slots: Iterable[int]) -> bool:
        is_new = slot_count != self.slot_count
        self.slot_count = slot_count
        for slot in slots:
            holder = min(self._queues.get(slot, {}).values(), key=lambda claim: claim.token, default=None)
            is_new |= holder != self.holders.get(slot)
            if holder:
                self.holders[slot] = holder
            else:
                self.holders.pop(slot, None)
        return is_new


def _slot_count(value: bytes) -> int:
    return int(value) if NUMBER.fullmatch(value) and int(value) <= SLOTS_MAX else 0
