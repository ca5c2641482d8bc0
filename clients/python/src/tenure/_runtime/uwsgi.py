"""Makes uWSGI fork safely while the client's thread runs. `Runner` calls this before it starts that thread.

By default, uWSGI forks without holding the GIL. If another thread holds it then, the new worker waits for it forever.
uWSGI has an option that prevents this, but crashes if that option is on while it mounts an application. So this module
uses uWSGI's API for plugins to turn the option on after the applications are loaded.
"""

import logging
import os
import sys
import threading
from typing import Any

from ..errors import InvalidArgument
from . import host
from .log import log

_FORK_HOOKS = "py-call-uwsgi-fork-hooks"
# With these options, uWSGI needs the GIL at points where `_FORK_HOOKS` has released it.
_INCOMPATIBLE = {"mule", "mules", "daemonize2", "lazy", "lazy-apps"}
_CAN_HANG = "new uWSGI processes can hang, because the client is used before they are forked. Pass --lazy-apps."
_OFF = (b"0", b"false", b"no", b"off")


def protect_workers() -> None:
    """Does nothing outside of uWSGI. Raises if it runs no threads, or if a forked process could still hang."""
    uwsgi: Any = sys.modules.get("uwsgi")
    if hasattr(uwsgi, "opt") and not uwsgi.has_threads:
        raise InvalidArgument("uWSGI runs no threads between requests, so leases would expire. Pass --enable-threads.")
    if not hasattr(uwsgi, "opt") or hasattr(uwsgi, "_tenure") or not _will_fork(uwsgi):
        return
    lent: list[object] = []
    options = {name for name, value in uwsgi.opt.items() if _is_on(value)}
    if _FORK_HOOKS in uwsgi.opt:
        is_protected = _FORK_HOOKS in options
    elif threading.current_thread() is not threading.main_thread():
        # uWSGI may have finished loading.
        is_protected = False
    else:
        is_protected = _INCOMPATIBLE.isdisjoint(options) and "spooler" not in options and _enable_after_loading(lent)
    # The option covers only workers.
    if not is_protected or "spooler" in options:
        raise InvalidArgument(_CAN_HANG)
    # A program can import this module twice, so its state is in uWSGI's module.
    uwsgi._tenure = lent


def _will_fork(uwsgi: Any) -> bool:
    if master := uwsgi.masterpid():
        return bool(master == os.getpid())
    return bool(uwsgi.worker_id() == 0 and uwsgi.numproc > 1)


def _is_on(value: object) -> bool:
    """A repeated option is a list, and its last value counts."""
    last = value[-1] if isinstance(value, list) else value
    return not (isinstance(last, bytes) and last.lower() in _OFF)


def _enable_after_loading(lent: list[object]) -> bool:
    """Returns whether this build of uWSGI supports it. `lent` keeps the objects alive that uWSGI points to."""
    try:
        import ctypes  # Python can be built without it.
    except ImportError:
        return False
    # As the module `pyuwsgi`, uWSGI is a library, whose symbols are not global.
    process, python = ctypes.PyDLL(getattr(sys.modules.get("pyuwsgi"), "__file__", None)), ctypes.PyDLL(None)
    needed = ("uwsgi_manage_opt", "uwsgi_register_hook", "uwsgi_python_pre_uwsgi_fork", "gil_real_release")
    if not all(hasattr(process, name) for name in needed):
        return False
    python.PyInterpreterState_Head.restype = python.PyInterpreterState_Main.restype = ctypes.c_void_p

    def has_one_interpreter() -> bool:
        """Python's fork hooks would delete all others. The newest one is the head of the list."""
        return bool(python.PyInterpreterState_Head() == python.PyInterpreterState_Main())

    def lend(text: str) -> object:
        lent.append(ctypes.create_string_buffer(text.encode()))
        return lent[-1]

    def enable(_argument: bytes) -> int:
        # After gevent's patches, the hooks would keep the processes of `multiprocessing` from exiting.
        if has_one_interpreter() and not host.active_gevent():
            process.uwsgi_manage_opt(lend(_FORK_HOOKS), None)
            # With the option, uWSGI expects that it has released the GIL after loading.
            process.uwsgi_manage_opt(lend("call-post-app"), lend("gil_real_release"))
            return 0
        log(logging.ERROR, _CAN_HANG)
        # uWSGI exits then.
        return -1

    if not has_one_interpreter():
        return False
    hook = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_char_p)(enable)
    lent.append(hook)
    process.uwsgi_register_hook(lend("tenure"), hook)
    process.uwsgi_manage_opt(lend("hook-post-app"), lend(f"tenure:{_FORK_HOOKS}"))
    return True
