"""Waits for conditions. Tests never sleep for a fixed time."""

import subprocess
import time
from collections.abc import Callable

# Only a failing test waits this long, so it can be generous enough for a busy machine.
DEADLINE_SECONDS = 180


def wait_for[T](what: str, attempt: Callable[[], T | None]) -> T:
    """Repeats `attempt` until it returns a true value. A failed request or command counts as "not yet"."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    failure = None
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except (OSError, subprocess.CalledProcessError) as error:
            failure = error
        time.sleep(0.2)
    raise AssertionError(f"timed out waiting for {what}") from failure
