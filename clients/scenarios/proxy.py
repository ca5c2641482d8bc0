"""A TCP proxy that fails like a network or a load balancer."""

import socket
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress

from ports import free_port


class Proxy:
    """Has one address for each target."""

    def __init__(self, targets: Iterable[str]) -> None:
        self._is_open = threading.Event()
        self._is_open.set()
        self._is_down = False
        self._to_lose: bytes | None = None
        # The sockets whose data is forwarded.
        self._sockets: set[socket.socket] = set()
        self._targets = {free_port(): target for target in targets}
        self.addresses = [f"127.0.0.1:{port}" for port in self._targets]
        self._listen("127.0.0.1")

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

    def forget(self) -> None:
        """All connections stay open, but their data is dropped. New ones work."""
        self._sockets.clear()

    def lose(self, text: str) -> None:
        """The next message with this text is dropped, and its connection is closed."""
        self._to_lose = text.encode()

    def move(self, host: str) -> None:
        """Closes all connections, and listens on the same ports of another loopback address."""
        self.close()
        self._listen(host)

    def close(self) -> None:
        for listener in self._listeners:
            _shut_down(listener)
            listener.close()
        self.cut()

    def _listen(self, host: str) -> None:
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
                back = _spawn(self._copy, server, client)
                self._copy(client, server)
                back.join()
            self._sockets.difference_update((client, server))

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                if self._to_lose and self._to_lose in data:
                    self._to_lose = None
                    break
                self._is_open.wait()
                if source in self._sockets:
                    sink.sendall(data)
        self._is_open.wait()
        if source in self._sockets:
            _shut_down(sink)


def _shut_down(each: socket.socket) -> None:
    with suppress(OSError):
        each.shutdown(socket.SHUT_RDWR)


def _spawn(function: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
