"""Lets a plain SIGTERM stop a leader loop or a worker in order. By default, the signal would end the process at
once, and the next holder would wait for the TTL.
"""

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import AsyncIterator, Callable, Iterator


@contextlib.contextmanager
def closing_first(close: Callable[[], None]) -> Iterator[list[threading.Thread]]:
    """SIGTERM calls `close` in another thread, and then ends the process as usual. A second one does not wait.

    It has no effect if the program handles the signal itself. Only the main thread can set a handler.
    It yields a list that gets the other thread.
    """
    is_main = threading.current_thread() is threading.main_thread()
    if not is_main or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        yield []
        return
    pid, closing = os.getpid(), list[threading.Thread]()

    def close_and_exit() -> None:
        try:
            close()
        finally:
            os.kill(pid, signal.SIGTERM)

    def handle(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        # A forked child inherits the handler.
        if os.getpid() != pid:
            return signal.raise_signal(signal.SIGTERM)
        closing.append(threading.Thread(target=close_and_exit))
        closing[0].start()

    try:
        signal.signal(signal.SIGTERM, handle)
    except ValueError:  # This is not the main interpreter, or a greenlet only looks like the main thread.
        yield []
        return
    try:
        yield closing
    finally:
        if signal.getsignal(signal.SIGTERM) is handle:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        for thread in closing:
            thread.join()


@contextlib.asynccontextmanager
async def closing_first_async(close: Callable[[], None]) -> AsyncIterator[None]:
    """Keeps the event loop running while it waits for `close`, which may wait for other tasks of that loop."""
    with closing_first(close) as closing:
        try:
            yield
        finally:
            for thread in closing:
                await asyncio.to_thread(thread.join)
