"""Recognizes deferred work for `locked` and `lead`: a function's result that runs code after the function has returned.

Only known types count. An iterator of another class may be a mere value, such as an open file.
"""

import asyncio
import concurrent.futures
import contextlib
import gc
import inspect
import itertools
from collections.abc import Coroutine

from .errors import InvalidArgument

# Iterators that call a function for each item.
_CALLING = map, filter, itertools.starmap, itertools.filterfalse, itertools.takewhile, itertools.dropwhile
# Iterators that pass on the items of others.
_FORWARDING = zip, enumerate, itertools.chain, itertools.islice, itertools.batched, itertools.zip_longest
# The responses that can stream, each with the attribute for its body. The names avoid an import of the frameworks.
_BODIES = {
    ("django.http.response", "StreamingHttpResponse"): "_iterator",
    ("starlette.responses", "StreamingResponse"): "body_iterator",
    ("werkzeug.wrappers.response", "Response"): "response",
}


def refuse(function: object, result: object) -> None:
    """Raises if the result is deferred work. Call it before the release, at which a task would get time to start."""
    if not _is_deferred(result):
        return
    if isinstance(result, Coroutine):
        # Otherwise, Python would warn that it was never awaited.
        result.close()
    elif isinstance(result, asyncio.Future | concurrent.futures.Future):
        result.cancel()
    raise refusal(function, result)


def refusal(function: object, result: object) -> InvalidArgument:
    return InvalidArgument(
        f"{function!r} has returned work that would run after its lock is released ({type(result).__name__}). "
        "Finish the work in the function, or put `locked` directly on the function that awaits or yields. "
        "Async functions need tenure.aio.Client."
    )


def _is_deferred(result: object) -> bool:
    if isinstance(result, asyncio.Future | concurrent.futures.Future):
        return not result.done()
    if isinstance(result, contextlib._AsyncGeneratorContextManager):
        return inspect.getasyncgenstate(result.gen) == inspect.AGEN_CREATED
    for kind in type(result).__mro__:
        if attribute := _BODIES.get((kind.__module__, kind.__name__)):
            return _is_lazy(getattr(result, attribute, None))
    return isinstance(result, Coroutine) or is_unentered(result) or _is_lazy(result)


def is_unentered(result: object) -> bool:
    """Whether it comes from a `@contextmanager` function whose body has not started."""
    if not isinstance(result, contextlib._GeneratorContextManager):
        return False
    return inspect.getgeneratorstate(result.gen) == inspect.GEN_CREATED


def _is_lazy(items: object) -> bool:
    if inspect.isasyncgen(items):
        # Starlette wraps each synchronous body in this generator, even a list or a file.
        is_wrapper = items.__qualname__ == "iterate_in_threadpool"
        return not is_wrapper or any(map(_is_lazy, inspect.getasyncgenlocals(items).values()))
    if type(items) in _FORWARDING:
        return any(map(_is_lazy, _sources(items)))
    return inspect.isgenerator(items) or isinstance(items, _CALLING)


def _sources(holder: object) -> list[object]:
    """What a built-in iterator refers to. Some keep their sources in a tuple, or in an iterator over one."""
    found = gc.get_referents(holder)
    for container in type(iter(())), tuple:
        found = [part for one in found for part in (gc.get_referents(one) if type(one) is container else [one])]
    return found
