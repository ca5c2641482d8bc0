"""Threads and sockets of the operating system, also where gevent has replaced them with its own.

Renewals must go on while a greenlet computes. And Django refuses queries in a thread that runs an event loop.
"""

import _thread
import importlib
import sys
import threading
from collections.abc import Callable
from typing import Any

from ..errors import TenureError

type Action = Callable[[], object]


def original(module: str, name: str) -> Any:
    if monkey := sys.modules.get("gevent.monkey"):
        return monkey.get_original(module, name)
    return getattr(importlib.import_module(module), name)


thread_id: Callable[[], int] = original("_thread", "get_ident")
_allocate_lock: Callable[[], _thread.LockType] = original("_thread", "allocate_lock")
_start_new_thread: Callable[[Action, tuple[()]], int] = original("_thread", "start_new_thread")


def active_gevent() -> Any:
    """The module, if it has patched this process."""
    monkey = sys.modules.get("gevent.monkey")
    return sys.modules["gevent"] if monkey and monkey.is_anything_patched() else None


def check_supported() -> None:
    patcher = sys.modules.get("eventlet.patcher")
    if patcher and patcher.is_monkey_patched("socket"):
        raise TenureError("this library does not work under eventlet. Use threads, asyncio or gevent.")


def start_thread(action: Action, name: str | None = None) -> None:
    """Starts a daemon. Without a name, this takes no lock that an interrupted thread could hold."""
    if name and not active_gevent():
        threading.Thread(target=action, name=name, daemon=True).start()
    else:
        _start_new_thread(action, ())


def launcher() -> Callable[[Action], None]:
    """A function with which any thread starts code of the program: in a new thread, or in a greenlet of this one."""
    if gevent := active_gevent():
        loop = gevent.get_hub().loop
        return lambda action: loop.run_callback_threadsafe(gevent.spawn, action)
    return start_thread


def is_in_hub() -> bool:
    """A signal handler can run in gevent's hub, which must not switch to other greenlets."""
    gevent = active_gevent()
    return bool(gevent) and gevent.getcurrent() is gevent.get_hub()


def doorbell() -> tuple[Action, Action]:
    """Two functions. The first waits until any thread has called the second. Other greenlets run meanwhile."""
    gevent = active_gevent()
    if not gevent or is_in_hub():
        lock = _allocate_lock()
        lock.acquire()
        return lock.acquire, lock.release
    event, loop = importlib.import_module("gevent.event").Event(), gevent.get_hub().loop

    def wait() -> None:
        # Without a timer, the hub would conclude that nothing can wake this greenlet.
        while not event.wait(3600):
            pass

    return wait, lambda: loop.run_callback_threadsafe(event.set)
