"""The clock for deadlines. On Linux and macOS, it keeps running while the machine is suspended."""

import functools
import sys
import time

if sys.platform == "linux":
    # Builds of Python for old systems, such as those of conda, lack the constant.
    _BOOTTIME: int = getattr(time, "CLOCK_BOOTTIME", 7)

    def now() -> float:
        return time.clock_gettime(_BOOTTIME)

elif sys.platform == "darwin":

    def now() -> float:
        return time.clock_gettime(time.CLOCK_MONOTONIC)

else:
    # freezegun replaces the function in the attributes of all modules.
    now = functools.partial(time.monotonic)


def deadline(sent_at: float, remaining: float) -> float:
    """Until when a holder may trust an answer. The margin covers clocks that run at different rates."""
    return sent_at + 0.99 * remaining - 0.005


def server_delay(ttl: float) -> float:
    """How long a server may hold a renewal back, to write it together with others."""
    return min(ttl / 50, 0.2)
