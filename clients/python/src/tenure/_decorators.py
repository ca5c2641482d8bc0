"""The wrappers that `locked` puts around functions, coroutines and generators, for both clients."""

import contextlib
import functools
import inspect
import sys
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Generator,
    Iterator,
)
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any, Protocol, overload

from . import _arguments as arguments
from . import _deferred as deferred
from ._abandoned import Pauses
from ._arguments import Text
from ._handles import LockBase
from .errors import InvalidArgument, LockLost

type _Function = Callable[..., Any]
type _Name = Text | Callable[..., Text]
# These take the lock with a name. The second returns an `aio.Opening`.
type _Take = Callable[[Text], AbstractContextManager[LockBase, None]]
type _TakeAsync = Callable[[Text], Any]


class AsyncDecorator(Protocol):
    @overload
    def __call__[**P, T](self, function: Callable[P, Awaitable[T]], /) -> Callable[P, Coroutine[Any, Any, T]]: ...
    @overload
    def __call__[**P, G: AsyncIterable[Any] | AbstractAsyncContextManager[Any]](
        self, function: Callable[P, G], /
    ) -> Callable[P, G]: ...


def for_threads(name: _Name, take: _Take, function: _Function) -> _Function:
    if isinstance(function, staticmethod | classmethod):
        return _rewrap(function, for_threads(name, take, function.__func__))
    arguments.function(function)
    if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
        raise InvalidArgument(f"{function!r} must not be async. Async functions need tenure.aio.Client.")

    if _is_made_by(contextlib.contextmanager, function):
        return functools.wraps(function)(_context_manager(name, take, function))
    if inspect.isgeneratorfunction(function):
        return functools.wraps(function)(_generator(name, take, function))
    return functools.wraps(function)(_plain(name, take, function))


def for_asyncio(name: _Name, take: _TakeAsync, function: _Function) -> _Function:
    async def enter(*positional: Any, **named: Any) -> AsyncIterator[Any]:
        async with function(*positional, **named) as value:
            yield value

    if isinstance(function, staticmethod | classmethod):
        return _rewrap(function, for_asyncio(name, take, function.__func__))
    # Another decorator can hide the kind of the function.
    for layer in _layers(function):
        if _is_made_by(contextlib.asynccontextmanager, layer):
            return functools.wraps(function)(contextlib.asynccontextmanager(_async_generator(name, take, enter)))
        if inspect.isasyncgenfunction(layer):
            return functools.wraps(function)(_async_generator(name, take, function))
        if inspect.iscoroutinefunction(layer):
            return functools.wraps(function)(_coroutine(name, take, function))
    raise InvalidArgument(f"{function!r} must be an async function. Others need tenure.Client.")


def _rewrap(method: Any, wrapper: _Function) -> _Function:
    """A plain function in place of a static or class method would get the instance as its first argument."""
    rewrapped: _Function = type(method)(wrapper)
    return rewrapped


def _plain(name: _Name, take: _Take, function: _Function) -> _Function:
    """It cannot cover async results. The next call would block the event loop that the holder needs."""
    # Another decorator can hide that the whole body runs later.
    body = inspect.unwrap(function)
    wraps_generator, wraps_async_generator = inspect.isgeneratorfunction(body), inspect.isasyncgenfunction(body)

    def call(*positional: Any, **named: Any) -> Any:
        chosen = _choose(name, positional, named)
        with take(chosen) as lock, lock._running():
            result = function(*positional, **named)
            if inspect.isgenerator(result):
                return _keep_lock(chosen, take, result)
            if deferred.is_unentered(result) or (wraps_generator and isinstance(result, AbstractContextManager)):
                return contextlib.contextmanager(_keep_lock)(chosen, take, _enter(lambda: result))
            if wraps_async_generator and isinstance(result, AbstractAsyncContextManager):
                raise deferred.refusal(function, result)
            deferred.refuse(function, result)
            return result

    return call


def _keep_lock(name: Text, take: _Take, inner: Generator[Any, Any, Any]) -> Generator[Any, Any, Any]:
    """Re-enters the caller's lock at once, and holds it until the generator ends, is closed or is dropped."""
    covered: Generator[Any, Any, Any] = _generator(name, take, lambda: inner, pauses_first=True)()
    next(covered)
    return covered


def _context_manager(name: _Name, take: _Take, function: _Function) -> _Function:
    return contextlib.contextmanager(_generator(name, take, functools.partial(_enter, function)))


def _enter(function: _Function, /, *positional: Any, **named: Any) -> Generator[Any]:
    with function(*positional, **named) as value:
        yield value


def _coroutine(name: _Name, take: _TakeAsync, function: _Function) -> _Function:
    async def call(*positional: Any, **named: Any) -> Any:
        async with take(_choose(name, positional, named)) as lock:
            with lock._running():
                result = await function(*positional, **named)
                deferred.refuse(function, result)
                return result

    return call


def _generator(name: _Name, take: _Take, function: _Function, *, pauses_first: bool = False) -> _Function:
    """With `pauses_first`, an extra first step only takes the lock."""

    def call(*positional: Any, **named: Any) -> Generator[Any, Any, Any]:
        with take(_choose(name, positional, named)) as lock:
            inner = function(*positional, **named)
            step: _Function = (lambda _: None) if pauses_first else inner.send
            value, pause = None, Pauses(lock._runner, lock._entry)
            try:
                while True:
                    lock._entry.check_protects()
                    try:
                        with lock._running():
                            item = step(value)
                    except StopIteration as end:
                        return end.value
                    try:
                        with pause:
                            step, value = inner.send, (yield item)
                    except GeneratorExit:
                        raise
                    except BaseException as error:
                        # A cancellation or a request to exit must not become `LockLost`.
                        if lock.loss and not isinstance(error, Exception):
                            raise
                        step, value = inner.throw, error
            except LockLost as loss:
                # Unlike `close`, this runs a rollback in `except Exception`.
                with lock._running(), contextlib.suppress(StopIteration):
                    inner.throw(loss)
                raise
            finally:
                with lock._running():
                    inner.close()

    return call


def _async_generator(name: _Name, take: _TakeAsync, function: _Function) -> _Function:
    async def call(*positional: Any, **named: Any) -> AsyncGenerator[Any, Any]:
        lock = await take(_choose(name, positional, named))
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_exit(lock)
            # The steps have blocks of their own. This one shows the consumer that the lock is held between them.
            lock._note_block()
            inner = function(*positional, **named)
            step, value, pause = functools.partial(_first_step, inner), None, Pauses(lock._runner, lock._entry)
            try:
                while True:
                    lock.check()
                    try:
                        # A loss cancels the task in this block. Between the steps, that task runs the consumer's code.
                        async with lock.reenter():
                            with lock._running():
                                item = await step(value)
                    except StopAsyncIteration:
                        return
                    try:
                        with pause:
                            step, value = inner.asend, (yield item)
                    except GeneratorExit:
                        raise
                    except BaseException as error:
                        # A cancellation or a request to exit must not become `LockLost`.
                        if lock.loss and not isinstance(error, Exception):
                            raise
                        step, value = inner.athrow, error
            except LockLost as loss:
                with lock._running(), contextlib.suppress(StopAsyncIteration):
                    await inner.athrow(loss)
                raise
            finally:
                with lock._running():
                    # After `aclose`, a garbage collection in another thread would close it again, during its cleanup.
                    with contextlib.suppress(GeneratorExit, StopAsyncIteration):
                        await inner.athrow(GeneratorExit())
                    await inner.aclose()

    return call


def _first_step(inner: AsyncGenerator[Any, Any], value: object) -> Awaitable[Any]:
    """Hides the generator from the event loop. At its end, the loop would close it at the same time as its wrapper does."""
    hooks = sys.get_asyncgen_hooks()
    try:
        sys.set_asyncgen_hooks(None, lambda _: None)
        return inner.asend(value)
    finally:
        sys.set_asyncgen_hooks(*hooks)


def _choose(name: _Name, positional: tuple[Any, ...], named: dict[str, Any]) -> Text:
    return name(*positional, **named) if callable(name) else name


def _layers(function: _Function | None) -> Iterator[_Function]:
    while function is not None:
        yield function
        function = getattr(function, "__wrapped__", None)


def _is_made_by(decorator: _Function, function: _Function) -> bool:
    """All wrappers from one decorator share their code."""
    return getattr(function, "__code__", None) is decorator(function).__code__
