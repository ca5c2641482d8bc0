"""Recognizes calls for a lock from code that already holds it. Such a call would otherwise wait for itself. Instead,
it upgrades the lock, re-enters it, or fails.

The thread alone does not identify the holder, because a pool can use it for other work while a generator is suspended
in a block. So the frame of the `with` statement must also be on the caller's stack.
"""

import contextlib
import math
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar

from ._blocks import Block, stack
from ._core import Core
from ._leases.lease import Lease
from ._locks.acquisition import Entry
from ._locks.queue import Request
from ._runtime.owner import Owner
from ._runtime.runner import Work
from .errors import LockTimeout, Unavailable

# The `with` statements that have started in this context, each with the ID of its client's core.
_BLOCKS: ContextVar[tuple[tuple[int, weakref.ref[Block]], ...]] = ContextVar("tenure.blocks", default=())


def note_block(core: Core, block: Block) -> None:
    _BLOCKS.set(tuple((core_id, weakref.ref(one)) for core_id, one in (*_held(), (id(core), block))))


def to_reenter(core: Core, request: Request) -> Entry | None:
    """An entry of the caller that excludes at least those whom the request would exclude."""
    caller = Owner.current()
    # A generator can continue in another thread than its block has started in.
    of_runs = (run.entry for run in core.runs.current() if run.owner.includes(caller))
    of_blocks = (block.entry for block in _blocks(core, request) if _encloses_caller(block))
    for entry in *of_runs, *of_blocks:
        held = entry.request
        if held.name == request.name and (held.is_exclusive or held.value == request.value):
            return entry
    return None


def recognize(
    core: Core, request: Request, take: Callable[[Request], Work[Entry]], session: Lease | None = None
) -> Callable[[], Work[Entry]]:
    """Returns how to get the lock: with `take`, or by an upgrade. A try-lock is no upgrade, and neither is a call on
    another session. Raises if the request would wait for the caller forever.
    """
    blocks = list(_blocks(core, request))
    entries = {
        block.entry
        for block in blocks
        if not block.entry.request.is_exclusive
        and session in (None, block.entry.acquisition.session)
        and _encloses_caller(block)
    }
    if entries and request.is_exclusive and request.timeout:
        of_runs = {run.entry for run in core.runs.current()}
        holders = entries | {other for entry in entries for other in entry.acquisition.entries & of_runs}
        # A later block of the same object may be in another thread.
        return lambda: core.locks.upgrade(holders, request, lambda left: take(request.repeated(left)))
    own = {block.entry for block in blocks if request.timeout == math.inf and _outlasts_call(block)}
    if any(request.is_exclusive or entry.request.value != request.value for entry in own):
        raise _self_wait(request)
    if own and request.permits:
        return lambda: _take_permit(core, request, take, len({entry.claim for entry in own}))
    return lambda: take(request)


async def _take_permit(core: Core, request: Request, take: Callable[[Request], Work[Entry]], held_count: int) -> Entry:
    """The number in the request can be from before a resize. In an outage, it is unknown, and the call waits."""
    with contextlib.suppress(Unavailable):
        if held_count >= (await core.locks.permits.stored(request) if request.stores_permits else request.permits):
            raise _self_wait(request)
    return await take(request)


def _self_wait(request: Request) -> LockTimeout:
    return LockTimeout(
        f"{request.title} is held by the caller or by a generator that it reads, so this call would wait forever. "
        "Use `reenter` of the held lock, or finish the generator first."
    )


def _outlasts_call(block: Block) -> bool:
    return not block.entry.claim.loss() and (_encloses_caller(block) or _is_read_by_caller(block))


def _blocks(core: Core, request: Request) -> Iterator[Block]:
    for core_id, block in _held():
        if core_id == id(core) and block.entry.request.name == request.name:
            yield block


def _held() -> Iterator[tuple[int, Block]]:
    for core_id, reference in _BLOCKS.get():
        if (block := reference()) and not block.entry.is_released:
            yield core_id, block


def _encloses_caller(block: Block) -> bool:
    return block.start.owner.includes(Owner.current()) and block.start.caller in stack()


def _is_read_by_caller(block: Block) -> bool:
    """Whether code that has started the block's generator has moved on to this call. A pool's loop does not move on:
    it calls all work from one instruction. A dropped generator is about to release its lock.
    """
    if not all(reference() for reference in block.start.async_generators):
        return False
    readers = block.start.readers
    has_moved_on = any(readers.get(frame, at) != at for frame, at in stack().items())
    return has_moved_on and block.start.owner.includes(Owner.current())
