"""Tells the agent on this machine about leases that it may end as soon as this process has exited. The agent is then
their *witness*. See "Witnesses" in clients/spec/README.md.
"""

import asyncio
import contextlib
import functools
import hashlib
import logging
import os
import secrets
import socket
import struct
import sys
from dataclasses import dataclass, field
from pathlib import Path

from .._runtime.log import log
from .._wire import leases as wire
from .hold import Hold

# Each takes a file descriptor, of which a process often has only 1,024.
CONNECTIONS_MAX = 256
# The agent may start later than this process, or restart.
RECONNECT_PAUSE = 2.0


@dataclass(frozen=True)
class WitnessRequest:
    # If it is set, this HOST:PORT must refuse connections too.
    address: str
    # The request is sent only once the lease queues for a lock. Until then, it is a plain lease.
    waits_for_lock: bool
    token: str = field(default_factory=lambda: secrets.token_hex(16), repr=False)

    @classmethod
    def add_to(cls, new: wire.NewLease, address: str, waits_for_lock: bool) -> WitnessRequest | None:
        """Gives a new lease the hash of a token, unless there can be no witness."""
        if not _sockets():
            return None
        request = cls(address, waits_for_lock)
        new.release_hash = hashlib.sha256(request.token.encode()).digest()
        return request


class Witness:
    """Has one connection for each lease of a client. A forked child has its own, because it has its own leases."""

    def __init__(self) -> None:
        self._count = 0

    def tell(self, lease_id: int, hold: Hold, request: WitnessRequest) -> None:
        """The request is cancelled when the client stops holding the lease."""
        if hold.loss():
            return
        if self._count >= CONNECTIONS_MAX:
            warn_of_ttl(f"the agent watches {CONNECTIONS_MAX} leases of this client already")
            return
        connection = _Connection(f"{lease_id:016x} {request.token} {request.address}\n".encode())
        self._count += 1
        listening = contextlib.ExitStack()

        def cancel() -> None:
            listening.close()
            connection.cancel()
            self._count -= 1

        listening.enter_context(hold.listening(cancel))


class _Connection:
    """Carries one line, and at most one more byte that cancels the request. So a cancellation always fits into the
    socket's buffer, even if the agent hangs.
    """

    def __init__(self, line: bytes) -> None:
        self._line = line
        self._socket: socket.socket | None = None
        self._check()

    def _check(self) -> None:
        if self._socket and _is_closed(self._socket):
            self._socket.close()
            self._socket = None
        for path in _sockets():
            self._socket = self._socket or _send(path, self._line)
        self._timer = asyncio.get_running_loop().call_later(RECONNECT_PAUSE, self._check)

    def cancel(self) -> None:
        self._timer.cancel()
        if self._socket:
            # This fails only if the agent has closed the connection, and has forgotten the lease.
            with self._socket, contextlib.suppress(OSError):
                self._socket.send(b"\n", socket.MSG_NOSIGNAL)


def _sockets() -> list[Path]:
    chosen = os.environ.get("TENURE_AGENT_SOCKET")
    if sys.platform != "linux" or chosen == "off":
        return []
    directories = filter(None, [os.environ.get("XDG_RUNTIME_DIR"), "/run"])
    return [Path(chosen)] if chosen else [Path(one, "tenure-agent/witness.sock") for one in directories]


def _send(path: Path, line: bytes) -> socket.socket | None:
    with contextlib.suppress(OSError), contextlib.ExitStack() as closing:
        connection = closing.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
        connection.connect(os.fspath(path))
        _, user, _ = struct.unpack("iII", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
        # A false agent could end the lease at any time.
        if user not in (0, os.geteuid()) and any(one.stat().st_mode & 0o002 for one in path.absolute().parents):
            warn_of_ttl(f"{path} belongs to another user, and all users can write to a directory above it")
            return None
        connection.sendall(line, socket.MSG_NOSIGNAL)
        closing.pop_all()
        return connection
    return None


def _is_closed(connection: socket.socket) -> bool:
    """The agent sends nothing."""
    try:
        connection.recv(1)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    return True


def warn_of_ttl(why: str) -> None:
    """It is silent on a machine without an agent."""
    if any(map(os.path.exists, _sockets())):
        _warn_once(why)


@functools.cache
def _warn_once(why: str) -> None:
    log(logging.WARNING, "leases outlast a crash by their TTL, because %s", why)
