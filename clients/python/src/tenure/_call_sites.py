"""Records where the blocks of locks start, for `_blocks` and `_nesting`. This shows which block an `__exit__` ends, and
whether a lock call waits for a block that cannot end before the call does.

The thread alone does not identify a holder, because a pool can use it for other work while a generator is suspended in
a block. So the frames on the stack count too.
"""

import asyncio
import contextlib
import inspect
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from ._interrupts import PACKAGE, caller
from ._locks.queue import Request
from ._runtime.owner import Owner
from .errors import LockTimeout

# A holder can start to await a task after that task has started to wait for the lock.
RECHECK_INTERVAL = 1.0

_ENTERING = contextlib.ExitStack.enter_context.__code__, contextlib.AsyncExitStack.enter_async_context.__code__


@dataclass
class CallSite:
    """Where a block starts or ends. `__exit__` is not told its block, and a generator can end in any thread or task."""

    owner: Owner
    # These identify frames. References would keep their variables alive, so a dropped generator could keep its lock.
    caller: object
    generator: object = None
    # The stack, with the current instruction of each frame. It is None for the frames of this package and of contextlib.
    frames: dict[object, int | None] = field(default_factory=dict)
    # The async generators on the stack. The event loop closes a dropped one later, but its reference is dead at once.
    async_generators: list[weakref.ref[object]] = field(default_factory=list)
    # The exit stacks that are entering something, each with its callbacks. `pop_all` moves these to another stack.
    exit_stacks: list[tuple[weakref.ref[object], weakref.ref[object]]] = field(default_factory=list)

    @staticmethod
    def current() -> CallSite:
        frame = caller()
        site = CallSite(Owner.current(), frame and (id(frame), frame.f_code))
        while frame:
            code, module = frame.f_code, frame.f_globals.get("__name__", "")
            is_library = module == "contextlib" or module.startswith(PACKAGE)
            site.frames[id(frame), code] = None if is_library else frame.f_lasti
            if code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
                site.generator = site.generator or (id(frame), code)
                if inspect.isasyncgen(frame.f_generator):
                    site.async_generators.append(weakref.ref(frame.f_generator))
            elif is_library and code in _ENTERING:
                stack = frame.f_locals["self"]
                site.exit_stacks.append((weakref.ref(stack), weakref.ref(stack._exit_callbacks)))
            frame = frame.f_back
        return site

    def encloses(self, call: CallSite) -> bool:
        """Whether the call is inside the `with` statement that has started here."""
        return self.owner.includes(call.owner) and self.caller in call.frames

    def outlasts(self, call: CallSite) -> bool:
        """Whether the block that has started here ends only after the call, because its owner makes or awaits the call."""
        is_dropped = not all(generator() for generator in self.async_generators)
        is_handed_over = any(getattr(stack(), "_exit_callbacks", False) is not own() for stack, own in self.exit_stacks)
        if is_dropped or is_handed_over:
            return False
        if not self.owner.includes(call.owner):
            return self.owner.awaits(call.owner)
        if call.owner.thread is threading.main_thread() and not call.owner.task:
            return True
        # Any other thread or task can belong to a pool. A pool's loop calls all work from one instruction.
        has_moved_on = any(self.frames.get(frame, at) != at for frame, at in call.frames.items())
        return has_moved_on or any(own() is other() for own, _ in self.exit_stacks for other, _ in call.exit_stacks)

    def find_start(self, starts: Sequence[CallSite]) -> int:
        """The index of the block that ends here. `starts` has the oldest block first."""

        def rank(at: int) -> tuple[int, ...]:
            start = starts[at]
            return (
                # A `with` statement starts and ends in one frame.
                start.caller == self.caller,
                # An exit stack or another wrapper does not, but it stays in its generator, thread or task.
                start.generator is not None and start.generator == self.generator,
                start.owner == self.owner,
                # Otherwise, the block was handed over. Later owners must keep their lock.
                start.owner == starts[0].owner,
                at,
            )

        return max(range(len(starts)), key=rank)


@contextlib.asynccontextmanager
async def unless_stuck(request: Request, is_stuck: Callable[[], Awaitable[bool]] | None) -> AsyncIterator[None]:
    """Surrounds a wait in the client's loop. Ends it with `LockTimeout` as soon as it waits for its own caller."""
    if not is_stuck:
        yield
        return

    async def watch() -> None:
        await asyncio.sleep(RECHECK_INTERVAL)
        while not await is_stuck():
            await asyncio.sleep(RECHECK_INTERVAL)
        scope.reschedule(0)

    if not await is_stuck():
        scope, watcher = asyncio.timeout(None), asyncio.create_task(watch())
        try:
            async with scope:
                yield
            return
        except TimeoutError:
            if not scope.expired():
                raise
        finally:
            watcher.cancel()
    raise LockTimeout(
        f"{request.title} is held by the caller, by a generator that it reads, or by a task that awaits it, so this call "
        "would wait forever. Release the lock first, or use its `reenter`. If other code releases it, pass a `timeout`."
    )
