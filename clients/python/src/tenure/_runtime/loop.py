"""An event loop that does not depend on what programs patch or share: event loop policies, clocks, and epoll."""

import asyncio
import selectors
import sys
from collections.abc import Callable

from . import host
from .clock import now

# The timeouts of the system stand still while the machine is suspended. So the loop looks at the clock this often.
CHECK_INTERVAL = 1.0
_LAUNCH_PAUSE = 0.1

# A forked process would share an epoll instance with its parent.
if sys.platform == "win32":
    _Base = selectors.SelectSelector
else:
    _Base = selectors.PollSelector


class _Selector(_Base):
    if sys.platform != "win32":
        _selector_cls = staticmethod(host.original("select", "poll"))

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        return super().select(timeout and min(timeout, CHECK_INTERVAL))


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        super().__init__(_Selector())
        self.set_debug(False)
        self.launch = host.launcher()

    def time(self) -> float:
        """freezegun stops the usual clock."""
        return now()

    def insist(self, launch: Callable[[host.Action], object], action: host.Action) -> None:
        """Launches an action, and tries again while the process cannot start another thread."""
        try:
            launch(action)
        except RuntimeError:
            self.call_later(_LAUNCH_PAUSE, self.insist, launch, action)
