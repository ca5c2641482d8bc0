"""Identifies the code that consumes a generator. The thread alone does not, because a pool also runs other work on it."""

import inspect
import opcode
import threading
from collections.abc import Callable, Iterator
from types import FrameType

from ._runtime.owner import Owner

# These make a step for their caller. In Python 3.11, comprehensions have frames.
_ADAPTERS = {"__enter__", "__next__", "enter_context", "<listcomp>", "<setcomp>", "<dictcomp>"}
# A worker calls one job after the other from the same frame, as `job(*arguments)`.
_DISPATCH = opcode.opmap["CALL_FUNCTION_EX"]


class _Mark:
    """Identifies a frame as its `f_trace`, and passes on a debugger's events.

    A pool's next job can get the same frame ID. With a reference to the frame, a dropped generator would keep its lock.
    """

    def __init__(self, trace: Callable[..., object] | None) -> None:
        self._trace = trace

    def __call__(self, *event: object) -> None:
        if self._trace and callable(following := self._trace(*event)):
            self._trace = following


class Consumer:
    """The running generator, the generators around it, and the function call that has resumed them."""

    def __init__(self) -> None:
        self.owner = Owner.current()
        self._marks: list[_Mark] = []
        for frame in _stack():
            if _is_generator(frame):
                self._mark(frame)
            elif self._marks and frame.f_code.co_name not in _ADAPTERS:
                if frame.f_code.co_code[frame.f_lasti] != _DISPATCH:
                    self._mark(frame)
                break

    def _mark(self, frame: FrameType) -> None:
        if not isinstance(frame.f_trace, _Mark):
            frame.f_trace = _Mark(frame.f_trace)
        self._marks.append(frame.f_trace)

    def is_calling(self) -> bool:
        # The main thread belongs to no pool, so it stays the consumer after the function has returned.
        if self.owner.thread is threading.main_thread() and self.owner.includes(Owner.current()):
            return True
        return any(frame.f_trace in self._marks for frame in _stack())


def is_in_generator() -> bool:
    return any(map(_is_generator, _stack()))


def _is_generator(frame: FrameType) -> bool:
    return bool(frame.f_code.co_flags & inspect.CO_GENERATOR)


def _stack() -> Iterator[FrameType]:
    frame = inspect.currentframe()
    while frame and (frame := frame.f_back):
        yield frame
