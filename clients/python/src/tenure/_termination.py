"""Lets a plain SIGTERM stop a leader loop in order. By default, the signal would end the process at once, and the next
leader would wait for the TTL.
"""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator


@contextlib.contextmanager
def closing_first(close: Callable[[], None]) -> Iterator[None]:
    """SIGTERM calls `close` in another thread, and then ends the process as usual. A second one does not wait.

    It has no effect if the program handles the signal itself. Only the main thread can set a handler.
    """
    is_main = threading.current_thread() is threading.main_thread()
    if not is_main or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        yield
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
        yield
        return
    try:
        yield
    finally:
        if signal.getsignal(signal.SIGTERM) is handle:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        for thread in closing:
            thread.join()
