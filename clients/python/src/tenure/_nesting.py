"""Recognizes calls for a lock from code that already holds it. Such a call would otherwise wait for itself.

Inside the holder's `with` statement, the call can upgrade or re-enter the lock. Elsewhere it can only fail, because it
could run at the same time as other work under that lock.
"""

import contextlib
import math
import weakref
from collections.abc import Callable
from contextvars import ContextVar

from ._blocks import Block
from ._call_sites import CallSite, unless_stuck
from ._core import Core
from ._leases.lease import Lease
from ._locks.acquisition import Entry
from ._locks.queue import Request
from ._runtime.owner import Owner
from ._runtime.runner import Work
from .errors import Unavailable

type _References = tuple[weakref.ref[Block], ...]

# The blocks that have started in this context, by the ID of the client's core and the name of the lock.
_BLOCKS: ContextVar[dict[tuple[int, bytes], _References]] = ContextVar("tenure.blocks")


def note_block(core: Core, block: Block) -> None:
    blocks, name = _BLOCKS.get({}), block.entry.request.name
    # An exit stack can have thousands of blocks, so ended ones are removed only when the number has doubled.
    if len(blocks).bit_count() == 1:
        blocks = {key: references for key, references in blocks.items() if _held(references)}
    _BLOCKS.set(blocks | {(id(core), name): tuple(map(weakref.ref, [*_blocks(core, name), block]))})


def to_reenter(core: Core, request: Request) -> Entry | None:
    """An entry of the caller that excludes at least those whom the request would exclude."""
    caller = Owner.current()
    # A generator can continue in another thread than its block has started in.
    of_runs = (run.entry for run in core.runs.current() if run.owner.includes(caller))
    of_blocks = (block.entry for block in _blocks(core, request.name) if _encloses(block, CallSite.current()))
    for entry in *of_runs, *of_blocks:
        held = entry.request
        if held.name == request.name and (held.is_exclusive or held.value == request.value):
            return entry
    return None


def recognize(
    core: Core, request: Request, take: Callable[[Request], Work[Entry]], session: Lease | None = None
) -> Callable[[], Work[Entry]]:
    """Returns how to get the lock: with `take`, or by an upgrade. A try-lock is no upgrade, and neither is a call on
    another session.
    """
    if not (blocks := _blocks(core, request.name)):
        return lambda: take(request)
    call = CallSite.current()
    entries = {
        block.entry
        for block in blocks
        if not block.entry.request.is_exclusive
        and session in (None, block.entry.acquisition.session)
        and _encloses(block, call)
    }
    if entries and request.is_exclusive and request.timeout:
        of_runs = {run.entry for run in core.runs.current()}
        holders = entries | {other for entry in entries for other in entry.acquisition.entries & of_runs}
        # A later block of the same object may be in another thread.
        return lambda: core.locks.upgrade(holders, request, lambda left: take(request.repeated(left)))
    permit_count = 0

    async def is_stuck() -> bool:
        nonlocal permit_count
        held = (block for block in blocks if not block.entry.is_released and not block.entry.claim.loss())
        own = {block.entry for block in held if _encloses(block, call) or block.start.outlasts(call)}
        if any(request.is_exclusive or entry.request.value != request.value for entry in own):
            return True
        if own and request.permits and not permit_count:
            # The number in the request can be from before a resize. In an outage, it is unknown, and the call waits.
            with contextlib.suppress(Unavailable):
                permit_count = await core.locks.permits.stored(request) if request.stores_permits else request.permits
        return 0 < permit_count <= len({entry.claim for entry in own})

    async def take_unless_stuck() -> Entry:
        async with unless_stuck(request, is_stuck if request.timeout == math.inf else None):
            return await take(request)

    return take_unless_stuck


def _blocks(core: Core, name: bytes) -> list[Block]:
    return _held(_BLOCKS.get({}).get((id(core), name), ()))


def _held(references: _References) -> list[Block]:
    return [block for reference in references if (block := reference()) and not block.entry.is_released]


def _encloses(block: Block, call: CallSite) -> bool:
    return block.is_statement and block.start.encloses(call)
