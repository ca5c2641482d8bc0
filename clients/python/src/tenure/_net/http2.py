"""gRPC calls on one HTTP/2 connection. `h2` keeps the state of the protocol, and asyncio moves the bytes.

This replaces grpcio, whose own threads and locks do not survive a fork and do not yield to gevent.
"""

import asyncio
import contextlib
import enum
import os
import re
import socket
import sys
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import cast
from urllib.parse import unquote

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes

from .._runtime.clock import now

type Headers = Sequence[tuple[bytes, bytes]]

# Names this program in `tenure top` and in the logs of servers.
_PROGRAM = os.path.basename(next(iter(getattr(sys, "argv", ())), "").removesuffix("/__main__.py"))
_USER_AGENT = f"tenure-python ({re.sub('[^ -~]', '_', _PROGRAM)[:48]})".encode()
_CAPABILITIES = b"tenure-capabilities", b"refused-renewals,lock-wait"

# Enough for 40 MB/s at a round trip of 100 ms.
WINDOW = 4 << 20
# h2 looks at all streams for each new one. More calls use a second connection.
CALLS_MAX = 256
_FRAME_HEADER, _FRAME_MAX, _GOAWAY = 9, 1 << 14, 7
_MESSAGE_HEADER = 5
# On a slow link, a request has one second for this many bytes.
_BYTES_PER_SECOND_MIN = 64 << 10
# A response that has begun has this time for each further frame.
_FRAME_GAP_MAX = 2.0


class Code(enum.IntEnum):
    """The status codes of gRPC that this library tells apart."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    PERMISSION_DENIED = 7
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    UNAUTHENTICATED = 16


_CODE_OF_HTTP = {b"401": Code.UNAUTHENTICATED, b"403": Code.PERMISSION_DENIED, b"404": Code.UNIMPLEMENTED}


@dataclass(frozen=True)
class Status:
    """The end of a call."""

    code: int
    message: str
    is_unsent: bool = False
    reason: bytes = b""
    """The trailer `tenure-reason`, which names the cause of Tenure's own errors."""


class _Protocol(H2Connection):
    # The default keeps several megabytes.
    MAX_CLOSED_STREAMS = 4096


class Call:
    """`receive` gets each message, and at last the status."""

    def __init__(self, connection: Connection, receive: Callable[[bytes | Status], None], *, once: bool) -> None:
        self.connection = connection
        self.receive = receive
        # The caller cannot repeat it, so it waits for its answer even on a connection that seems dead.
        self.once = once
        self.id = 0
        self.incoming, self.outgoing = bytearray(), bytearray()
        self.has_last = False
        self.headers: Headers = ()
        # When the last bytes of a message have arrived.
        self.heard_at = 0.0
        self._sent_by = 0.0

    @property
    def is_open(self) -> bool:
        return self.id in self.connection.calls

    @property
    def is_transferring(self) -> bool:
        """Whether a large message may still be on its way, in either direction."""
        return now() < (self.heard_at + _FRAME_GAP_MAX if self.incoming else self._sent_by)

    def send(self, message: bytes, *, last: bool = False) -> None:
        self.outgoing += b"\0" + len(message).to_bytes(4) + message
        self.has_last = last
        # The messages of streams get no extra time, because a renewal must not wait.
        if last:
            self._sent_by = now() + len(message) / _BYTES_PER_SECOND_MIN
        self.connection.push(self)

    def end(self, status: Status) -> None:
        self.connection.end(self, status)


class Connection(asyncio.Protocol):
    def __init__(self, authority: str, *, is_secure: bool) -> None:
        self._loop = asyncio.get_running_loop()
        # Done when the server has spoken HTTP/2, or with the reason why it has not.
        self.greeting: asyncio.Future[str | None] = self._loop.create_future()
        self.heard_at = now()
        # When the last acknowledged settings were sent. All earlier bytes have passed the link, in both directions.
        self.echoed_at = 0.0
        # A connection starts with two frames of settings. It gets more only while it has calls that are overdue.
        self._settings_sent_at = deque([0.0, 0.0])
        self.calls: dict[int, Call] = {}
        self.is_draining = self.is_closed = False
        self._headers = (
            (b":method", b"POST"),
            (b":scheme", b"https" if is_secure else b"http"),
            (b":authority", authority.encode()),
        )
        self._h2 = _Protocol(
            H2Configuration(
                validate_outbound_headers=False, normalize_outbound_headers=False, normalize_inbound_headers=False
            )
        )
        self._transport: asyncio.Transport | None = None
        self._incoming = bytearray()
        self._senders: dict[int, Call] = {}
        self._is_flush_due = False

    @property
    def has_room(self) -> bool:
        limit = min(CALLS_MAX, self._h2.remote_settings.max_concurrent_streams)
        return not self.is_draining and len(self.calls) < limit

    @property
    def is_receiving(self) -> bool:
        """Whether a large response is arriving."""
        return any(call.incoming and call.is_transferring for call in self.calls.values())

    def start(self, call: Call, method: str, metadata: Headers) -> None:
        if not self.has_room:
            self._loop.call_soon(call.receive, Status(Code.UNAVAILABLE, "the connection is closed or full", True))
            return
        call.id = self._h2.get_next_available_stream_id()
        self.calls[call.id] = call
        grpc = (b"content-type", b"application/grpc"), (b"te", b"trailers"), (b"user-agent", _USER_AGENT)
        self._h2.send_headers(call.id, (*self._headers, (b":path", method.encode()), *grpc, _CAPABILITIES, *metadata))
        self._flush_soon()
        if call.id >= self._h2.HIGHEST_ALLOWED_STREAM_ID:
            self.drain()

    def push(self, call: Call) -> None:
        if call.id in self.calls:
            self._senders[call.id] = call
            self._flush_soon()

    def end(self, call: Call, status: Status) -> None:
        if self.calls.pop(call.id, None):
            self._senders.pop(call.id, None)
            stream = self._h2.streams.get(call.id)
            if stream and not stream.closed and not self.is_closed:
                self._h2.reset_stream(call.id, ErrorCodes.CANCEL)
                self._flush_soon()
            call.receive(status)
            if self.is_draining:
                self.drain()

    def probe(self) -> None:
        """Asks for a sign of life. Empty settings must be acknowledged. etcd would disconnect after a few pings."""
        if not self.is_closed:
            self._h2.update_settings({})
            self._settings_sent_at.append(now())
            self._flush_soon()

    def drain(self) -> None:
        """Takes no new calls, and closes after the last one."""
        self.is_draining = True
        if not self.calls:
            self.close("the connection was replaced")

    def close(self, why: str) -> None:
        if self.is_closed:
            return
        self.is_draining = self.is_closed = True
        if self._transport:
            # A forked process may have a copy of the socket, and would keep it open.
            with contextlib.suppress(OSError, AttributeError):
                self._transport.get_extra_info("socket").shutdown(socket.SHUT_RDWR)
            self._transport.abort()
        if not self.greeting.done():
            self.greeting.set_result(why)
        for call in list(self.calls.values()):
            call.end(Status(Code.UNAVAILABLE, why))

    def _flush_soon(self) -> None:
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._is_flush_due = False
        if self.is_closed or not self._transport:
            return
        for call in list(self._senders.values()):
            while size := min(len(call.outgoing), _FRAME_MAX, max(0, self._h2.local_flow_control_window(call.id))):
                self._h2.send_data(call.id, bytes(call.outgoing[:size]), call.has_last and size == len(call.outgoing))
                del call.outgoing[:size]
            if not call.outgoing:
                del self._senders[call.id]
        if data := self._h2.data_to_send():
            self._transport.write(data)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._h2.initiate_connection()
        self._h2.update_settings({SettingCodes.ENABLE_PUSH: 0, SettingCodes.INITIAL_WINDOW_SIZE: WINDOW})
        self._h2.increment_flow_control_window(WINDOW)
        self._flush()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.close(f"the connection was lost: {exc}" if exc else "the server closed the connection")

    def data_received(self, data: bytes) -> None:
        self.heard_at = now()
        self._incoming += data
        try:
            while not self.is_closed and (frame := self._next_frame()):
                # After a GOAWAY, h2 would refuse the answers that a server still sends while it shuts down.
                if frame[3] == _GOAWAY:
                    self._go_away(int.from_bytes(frame[_FRAME_HEADER : _FRAME_HEADER + 4]))
                else:
                    for event in self._h2.receive_data(frame):
                        self._handle(event)
        except ProtocolError as error:
            self.close(f"the server does not speak gRPC on this port, or needs TLS: {error}")
        self._flush_soon()

    def _next_frame(self) -> bytes:
        size = int.from_bytes(self._incoming[:3])
        if size > _FRAME_MAX:
            raise ProtocolError(f"it sent {bytes(self._incoming[:20])!r}")
        if len(self._incoming) < _FRAME_HEADER + size:
            return b""
        frame = bytes(self._incoming[: _FRAME_HEADER + size])
        del self._incoming[: len(frame)]
        return frame

    def _go_away(self, last_id: int) -> None:
        self.drain()
        for call in list(self.calls.values()):
            if call.id > last_id:
                call.end(Status(Code.UNAVAILABLE, "the server is closing the connection", is_unsent=True))

    def _handle(self, event: events.Event) -> None:
        call = self.calls.get(getattr(event, "stream_id", 0))
        if isinstance(event, events.RemoteSettingsChanged) and not self.greeting.done():
            self.greeting.set_result(None)
        elif isinstance(event, events.SettingsAcknowledged) and self._settings_sent_at:
            self.echoed_at = self._settings_sent_at.popleft()
        elif isinstance(event, events.DataReceived):
            self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            if call:
                self._deliver(call, event.data)
        elif call and (status := _status(event)):
            call.end(status)
        elif call and isinstance(event, events.ResponseReceived):
            call.headers = event.headers

    def _deliver(self, call: Call, data: bytes) -> None:
        buffer, call.heard_at = call.incoming, self.heard_at
        buffer += data
        while call.id in self.calls and len(buffer) >= (end := _MESSAGE_HEADER + int.from_bytes(buffer[1:5])):
            message = bytes(buffer[_MESSAGE_HEADER:end])
            del buffer[:end]
            call.receive(message)


def _status(event: events.Event) -> Status | None:
    """How the event ends its call, if it does."""
    if isinstance(event, events.ResponseReceived | events.TrailersReceived):
        headers = dict(event.headers)
        if (code := headers.get(b"grpc-status", b"")).isdigit():
            message = unquote(headers.get(b"grpc-message", b""))
            return Status(int(code), message, reason=headers.get(b"tenure-reason", b""))
        if (http := headers.get(b":status", b"200")) != b"200":
            return Status(_CODE_OF_HTTP.get(http, Code.UNAVAILABLE), f"HTTP status {http.decode(errors='replace')}")
        if isinstance(event, events.ResponseReceived) and b"grpc" not in headers.get(b"content-type", b""):
            return Status(Code.UNKNOWN, "the server does not speak gRPC on this port")
    elif isinstance(event, events.StreamReset):
        is_unsent = event.error_code == ErrorCodes.REFUSED_STREAM
        return Status(Code.UNAVAILABLE, f"the server reset the call with code {event.error_code}", is_unsent)
    elif isinstance(event, events.StreamEnded):
        return Status(Code.INTERNAL, "the call ended without a status")
    return None
