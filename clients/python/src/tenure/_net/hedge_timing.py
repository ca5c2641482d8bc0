"""Tells a slow request from a lost one, and says when to send copies of a lost one.

Behind a gRPC proxy, the calls of one connection reach different members. So a copy helps even on the same connection.
"""

from collections.abc import Iterator
from contextvars import ContextVar
from typing import NamedTuple

from .._runtime.clock import now
from .http2 import Call

# How long a request has for an answer before its endpoint gets a copy.
COPY_INTERVAL = 1.0


class Sent(NamedTuple):
    call: Call
    at: float

    @property
    def has_arrived(self) -> bool:
        """Otherwise, the connection is congested or dead, and a copy would only wait behind the request."""
        return self.call.connection.echoed_at >= self.at


# The requests that a hedged call has sent to one member. Each of its tasks sets this.
requests: ContextVar[list[Sent] | None] = ContextVar("requests", default=None)


def note_request(call: Call) -> None:
    if (sent := requests.get()) is not None:
        sent[:] = *(other for other in sent if other.call.is_open), Sent(call, now())


def rounds(interval: float) -> Iterator[tuple[float, int]]:
    """The pause before each round of copies, and their number. With round robin, a pair reaches two members."""
    yield interval, 1
    while True:
        yield interval, 2
        interval *= 1.5
