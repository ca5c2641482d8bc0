"""Recognizes upgrades: calls for an exclusive lock from inside a `with` block that shares the same lock. Such a call
would otherwise wait for itself.

The thread alone does not identify the holder, because a pool can use it for other work while a generator is suspended
in a block. So the frame of the `with` statement must also be on the caller's stack.
"""

import dataclasses
import inspect
import weakref
from collections.abc import Iterator
from contextvars import ContextVar

from ._blocks import Block
from ._core import Core
from ._leases.lease import Lease
from ._locks.queue import Request
from ._runtime.owner import Owner

# The blocks with a shared lock or a permit that have started in this context, each with the ID of its client's core.
_BLOCKS: ContextVar[tuple[tuple[int, weakref.ref[Block]], ...]] = ContextVar("tenure.blocks", default=())


def note_block(core: Core, block: Block) -> None:
    if not block.entry.claim.request.is_exclusive:
        _BLOCKS.set(tuple((core_id, weakref.ref(one)) for core_id, one in (*_held(), (id(core), block))))


def recognize(core: Core, request: Request, session: Lease | None = None) -> Request:
    """Marks the request if it is an upgrade. A try-lock is none, and neither is a call on another session."""
    if not request.is_exclusive or not request.timeout:
        return request
    entries = {
        block.entry
        for core_id, block in _held()
        if core_id == id(core)
        and block.entry.claim.request.name == request.name
        and session in (None, block.entry.acquisition.session)
        and _encloses_caller(block)
    }
    if not entries:
        return request
    # A claim that was re-entered elsewhere has another holder.
    holders = entries | {run.entry for run in core.runs.current()}
    own = (entry.claim for entry in entries if entry.acquisition.entries <= holders)
    return dataclasses.replace(request, upgrades=frozenset((claim.key, claim.token) for claim in own))


def _held() -> Iterator[tuple[int, Block]]:
    for core_id, reference in _BLOCKS.get():
        if (block := reference()) and not block.entry.is_released:
            yield core_id, block


def _encloses_caller(block: Block) -> bool:
    frame = inspect.currentframe()
    while frame and (id(frame), frame.f_code) != block.start.caller:
        frame = frame.f_back
    return frame is not None and block.start.owner.includes(Owner.current())
