"""Ends `with` blocks whose own code an exception from a signal handler has cut short.

Python runs such a handler at the start of any function, also of `__enter__` and `__exit__`. No `try` can cover that.
But a `with` statement keeps its `__exit__` exactly as long as it runs, and that can be observed.
"""

import contextvars
import functools
import inspect
import opcode
import weakref
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

PACKAGE = __name__.rpartition(".")[0] + "."
# The instructions with which a `with` statement goes on after its expression.
_WITH = bytes([opcode.opmap["COPY"], opcode.opmap["LOAD_SPECIAL"]])


class Guard:
    """Calls a function when an object is dropped, unless it is dismissed before."""

    # The class is generic only for type checkers.
    _finalizer: "weakref.finalize[..., Any] | None" = None  # noqa: UP037

    def arm(self, target: object, action: Callable[[], object]) -> None:
        self._finalizer = weakref.finalize(target, action)
        self._finalizer.atexit = False

    def dismiss(self) -> None:
        if self._finalizer:
            self._finalizer.detach()


class Statement(Guard):
    """One run of a `with` statement. A direct call of `__enter__` gets a stand-in that never calls anything."""

    def __init__(self, handle: object = None) -> None:
        self.handle_id = id(handle)
        self.exit: Callable[[], object] = lambda: None

    @staticmethod
    def entering(handle: object) -> Statement:
        """The statement that is calling `__enter__`."""
        statement = _LATEST.get(None)
        _LATEST.set(None)
        return statement if statement and statement.handle_id == id(handle) and statement.exit() else Statement()

    def at_end(self, action: Callable[[], object]) -> None:
        def end() -> None:
            # The garbage collector calls this before it closes a generator, whose `finally` still needs the lock.
            if self.exit() is None:
                action()
            else:
                self.at_end(action)

        if (bound := self.exit()) is not None:
            self.arm(bound, end)


_LATEST: contextvars.ContextVar[Statement | None] = contextvars.ContextVar("tenure.statement")


class Exit:
    """Wraps `__exit__`, so that each statement gets an object of its own. The method also gets the `statement`."""

    def __init__(self, method: Callable[..., None]) -> None:
        self._method = method

    def __get__(self, handle: object, _: object = None) -> Callable[..., None]:
        if handle is None:
            return self._method
        statement = Statement(handle)
        bound = functools.partial(self._method, handle, statement=statement)
        statement.exit = weakref.ref(bound)
        _LATEST.set(statement)
        return bound


def _callers() -> Iterator[FrameType]:
    """The frames of this package, and then the innermost one of the program. The wrappers of `locked` count as such."""
    frame = inspect.currentframe()
    while frame and (frame := frame.f_back):
        yield frame
        module = frame.f_globals.get("__name__", "")
        if not module.startswith(PACKAGE) or module == PACKAGE + "_decorators":
            return


def caller() -> FrameType | None:
    return [None, *_callers()][-1]


def is_for_with() -> bool:
    """Whether the result of this call goes straight to a `with` statement, so that the program cannot keep it."""
    return any(map(_continues_with, list(_callers())))


def is_statement() -> bool:
    """Whether a `with` statement has called this `__enter__` or `__aenter__`, and not an exit stack or a wrapper."""
    if not (frame := caller()):
        return False
    code, at = frame.f_code.co_code, frame.f_lasti
    if code[at] != opcode.opmap["SEND"]:
        return code[at - 2] == opcode.opmap["LOAD_SPECIAL"]
    # The argument 1 marks the `await` of an `async with`.
    return code[2 * code[:at:2].rfind(opcode.opmap["GET_AWAITABLE"]) + 1] == 1


def _continues_with(frame: FrameType) -> bool:
    # Zeros are room for caches.
    return frame.f_code.co_code[frame.f_lasti + 2 : frame.f_lasti + 32 : 2].lstrip(b"\0").startswith(_WITH)
