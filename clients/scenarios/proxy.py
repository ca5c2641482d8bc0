"""A TCP proxy that fails like a network or a load balancer."""

import socket
import struct
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress

from ports import free_port


class Proxy:
    """Has one address for each target."""

    def __init__(self, targets: Iterable[str]) -> None:
        # If it is set, all connections share this rate.
        self.bytes_per_second: int | None = None
        # Each response takes at least this many seconds.
        self.response_delay = 0.0
        self.byte_count = 0
        self._link = threading.Lock()
        self._busy_until = 0.0
        self._resets = False
        self._is_open = threading.Event()
        self._is_open.set()
        self._is_down = False
        self._to_lose: bytes | None = None
        # The sockets whose data is forwarded.
        self._sockets: set[socket.socket] = set()
        self._targets = {free_port(): target for target in targets}
        self.addresses = [f"127.0.0.1:{port}" for port in self._targets]
        self.listen()

    @contextmanager
    def silent(self) -> Iterator[None]:
        """Connections stay open, and their data arrives afterwards."""
        self._is_open.clear()
        try:
            yield
        finally:
            self._is_open.set()

    @contextmanager
    def down(self) -> Iterator[None]:
        """All connections are closed, old and new."""
        self._is_down = True
        self.cut()
        try:
            yield
        finally:
            self._is_down = False

    def cut(self) -> None:
        """Closes all connections. New ones work."""
        for each in self._sockets.copy():
            _shut_down(each)

    def forget(self, resets: bool = False) -> None:
        """All connections stay open, but their data is dropped, or causes a reset. New ones work."""
        self._resets = resets
        self._sockets.clear()

    def lose(self, text: str) -> None:
        """The next message with this text is dropped, and its connection is closed."""
        self._to_lose = text.encode()

    def move(self, host: str) -> None:
        """Closes all connections, and listens on the same ports of another loopback address."""
        self.close()
        self.listen(host)

    def close(self) -> None:
        self.refuse()
        self.cut()

    def refuse(self) -> None:
        """New connections are refused until `listen`. Old ones work."""
        for listener in self._listeners:
            _shut_down(listener)
            listener.close()

    def listen(self, host: str = "127.0.0.1") -> None:
        self._listeners = {socket.create_server((host, port)): target for port, target in self._targets.items()}
        for listener, target in self._listeners.items():
            _spawn(self._accept, listener, target)

    def _accept(self, listener: socket.socket, target: str) -> None:
        with suppress(OSError):
            while True:
                _spawn(self._serve, listener.accept()[0], target)

    def _serve(self, client: socket.socket, target: str) -> None:
        host, port = target.split(":")
        with client, suppress(OSError), socket.create_connection((host, int(port))) as server:
            self._sockets.update((client, server))
            if not self._is_down:
                back = _spawn(self._copy, server, client, self.response_delay)
                self._copy(client, server)
                back.join()
            self._sockets.difference_update((client, server))

    def _copy(self, source: socket.socket, sink: socket.socket, delay: float = 0) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(4096 if self.bytes_per_second else 65536):
                if self._to_lose and self._to_lose in data:
                    self._to_lose = None
                    break
                if delay:
                    time.sleep(delay)
                self._is_open.wait()
                if source in self._sockets:
                    self._transmit(len(data))
                    sink.sendall(data)
                elif self._resets:
                    source.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    source.close()
        self._is_open.wait()
        if source in self._sockets:
            _shut_down(sink)

    def _transmit(self, byte_count: int) -> None:
        with self._link:
            self.byte_count += byte_count
            if not self.bytes_per_second:
                return
            now = time.monotonic()
            self._busy_until = arrival = max(self._busy_until, now) + byte_count / self.bytes_per_second
        time.sleep(arrival - now)


def _shut_down(each: socket.socket) -> None:
    with suppress(OSError):
        each.shutdown(socket.SHUT_RDWR)


def _spawn(function: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
