"""Passes many small actions from one event loop to another, for the slots of `pools.work`.

Each wake-up of a loop is a system call that gives the GIL away. Thousands in a row would delay the renewals.
"""

import asyncio
import contextlib

from .host import Action


class Mailbox:
    """Wakes the receiver once for each turn of the sender's loop. The actions run in order."""

    def __init__(self, receiver: asyncio.AbstractEventLoop) -> None:
        self._receiver = receiver
        self._actions: list[Action] = []

    def post(self, action: Action) -> None:
        if not self._actions:
            asyncio.get_running_loop().call_soon(self._send)
        self._actions.append(action)

    def _send(self) -> None:
        actions, self._actions = self._actions, []
        with contextlib.suppress(RuntimeError):  # The receiver has ended.
            self._receiver.call_soon_threadsafe(_run, actions)


def _run(actions: list[Action]) -> None:
    for action in actions:
        action()
