"""A TCP proxy that can go silent, like a network that drops all packets."""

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
        self._listeners = {socket.create_server(("127.0.0.1", free_port())): target for target in targets}
        self.addresses = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in self._listeners]
        for listener, target in self._listeners.items():
            _spawn(self._accept, listener, target)

    @contextmanager
    def silent(self) -> Iterator[None]:
        """Connections stay open, and their data arrives afterwards."""
        self._is_open.clear()
        try:
            yield
        finally:
            self._is_open.set()

    def close(self) -> None:
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, target: str) -> None:
        with suppress(OSError):
            while True:
                _spawn(self._serve, listener.accept()[0], target)

    def _serve(self, client: socket.socket, target: str) -> None:
        host, port = target.split(":")
        with client, suppress(OSError), socket.create_connection((host, int(port))) as server:
            back = _spawn(self._copy, server, client)
            self._copy(client, server)
            back.join()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                self._is_open.wait()
                sink.sendall(data)
        self._is_open.wait()
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def _spawn(function: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
