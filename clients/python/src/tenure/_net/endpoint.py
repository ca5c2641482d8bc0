"""The address of a member, and how to connect to it. Each connection resolves the name again."""

import asyncio
import contextlib
import os
import re
import socket
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from .._runtime import host
from .._runtime.runner import Work, in_thread
from ..errors import InvalidArgument
from .http2 import Connection
from .proxy import Proxy
from .tls import Credentials, Tls

VARIABLE = "TENURE_ENDPOINTS"
TLS_VARIABLES = "TENURE_CACERT", "TENURE_CERT", "TENURE_CERT_KEY"
DEFAULT = "127.0.0.1:2379"
# How long one address has before the next is tried too.
HEDGE_DELAY = 0.25
# How long a name server has before the addresses of its last answer are used.
LOOKUP_TIMEOUT = 0.5

# Family, protocol and address.
type _Address = tuple[int, int, Any]


def parse(endpoints: str | Sequence[str] | None, tls: Tls | None) -> list[Endpoint]:
    if not isinstance(tls, Tls | None):
        raise InvalidArgument("tls must be like tenure.Tls(ca='ca.pem')")
    origin = ""
    if endpoints is None:
        endpoints, origin = os.environ.get(VARIABLE, "").strip(", ") or DEFAULT, f" in {VARIABLE}"
        tls = tls or _tls_of_environment()
    if isinstance(endpoints, str):
        endpoints = [endpoint.strip() for endpoint in endpoints.split(",")]
    if not isinstance(endpoints, Sequence) or not endpoints or not all(isinstance(e, str) for e in endpoints):
        raise InvalidArgument("endpoints must be a string like 'db-1:2379,db-2:2379', or a list of such addresses")
    is_secure = tls or any(endpoint.startswith("https:") for endpoint in endpoints)
    credentials = Credentials(tls or Tls()) if is_secure else None
    return [
        Endpoint(text, origin, credentials if tls or text.startswith("https:") else None)
        for text in dict.fromkeys(endpoints)
    ]


def _tls_of_environment() -> Tls | None:
    """As for the commands, these settings do not apply to endpoints with http:// or unix:."""
    files = [os.environ.get(name) or None for name in TLS_VARIABLES]
    is_plain = re.search(r"(^|,)\s*(http|unix):", os.environ.get(VARIABLE, ""))
    return Tls(*files) if any(files) and not is_plain else None


class Endpoint:
    def __init__(self, text: str, origin: str, credentials: Credentials | None) -> None:
        parts = re.fullmatch(r"(?:(https?)://)?(([\w.-]+|\[[\w:.%]+\]):(\d{1,5}))/?|unix:(?://)?(.+)", text)
        try:
            if not parts or int(parts[4] or 0) > 65535:
                raise ValueError
            self._host = (parts[3] or "localhost").strip("[]").encode("idna").decode()
        except ValueError:
            if "@" in text:
                raise InvalidArgument(
                    f"an endpoint{origin} has a user or a password. Set the login separately."
                ) from None
            raise InvalidArgument(
                f"the endpoint {text!r}{origin} must be HOST:PORT, https://HOST:PORT or unix:PATH"
            ) from None
        if credentials and parts[1] == "http":
            raise InvalidArgument(f"{text}{origin} does not use TLS. Write https://, or leave out `tls`.")
        self.text = text
        self._authority, self._port, self._path = parts[2] or "localhost", int(parts[4] or 0), parts[5]
        self._credentials = credentials
        self._proxy = Proxy.of(self._host)
        self._last_addresses: dict[str, list[_Address]] = {}

    async def connect(self) -> Connection:
        """Returns when the server has answered. Raises `OSError`."""
        if self._path:
            return await self._open((socket.AF_UNIX, 0, self._path), None)
        ways = [partial(self._connect_to, self._host, self._port, None)]
        if proxy := self._proxy:
            ways.append(partial(self._connect_to, proxy.host, proxy.port, proxy))
        return await fastest(ways, HEDGE_DELAY)

    async def _connect_to(self, name: str, port: int, proxy: Proxy | None) -> Connection:
        addresses = await self._resolve(name, port)
        return await fastest([partial(self._open, address, proxy) for address in addresses], HEDGE_DELAY)

    async def _resolve(self, name: str, port: int) -> list[_Address]:
        def look_up(flags: int = 0) -> list[_Address]:
            found = host.original("_socket", "getaddrinfo")(name.encode(), port, 0, socket.SOCK_STREAM, 0, flags)
            self._last_addresses[name] = [(family, protocol, address) for family, _, protocol, _, address in found]
            return self._last_addresses[name]

        with contextlib.suppress(OSError):
            return look_up(socket.AI_NUMERICHOST)
        try:
            async with asyncio.timeout(LOOKUP_TIMEOUT if name in self._last_addresses else None):
                return await in_thread(look_up)
        except OSError as error:
            is_outage = isinstance(error, TimeoutError) or error.errno == socket.EAI_AGAIN
            if is_outage and name in self._last_addresses:
                return self._last_addresses[name]
            raise OSError(f"cannot resolve {name}: {error}") from None

    async def _open(self, address: _Address, proxy: Proxy | None) -> Connection:
        loop = asyncio.get_running_loop()
        stream = host.original("socket", "socket")(address[0], socket.SOCK_STREAM, address[1])
        try:
            stream.setblocking(False)
            await loop.sock_connect(stream, address[2])
            if proxy:
                await proxy.tunnel(stream, self._authority)
            context = self._credentials.context() if self._credentials else None
        except BaseException:
            stream.close()
            raise
        connection = Connection(self._authority, is_secure=bool(context))
        try:
            name = self._host if context else None
            await loop.create_connection(lambda: connection, sock=stream, ssl=context, server_hostname=name)
            if failure := await connection.greeting:
                raise OSError(failure)
        except BaseException:
            connection.close("the connection was given up")
            raise
        return connection


async def fastest(
    ways: Sequence[Callable[[], Work[Connection]]], hedge_delay: float, *, stops_at_error: bool = False
) -> Connection:
    """Tries each way when the one before has failed or had its hedge delay. Raises the error of the earliest way."""
    tasks: list[asyncio.Task[Connection]] = []
    winner = None
    try:
        while True:
            if has_more := len(tasks) < len(ways):
                tasks.append(asyncio.create_task(ways[len(tasks)]()))
            running = [task for task in tasks if not task.done()]
            await asyncio.wait(running, timeout=hedge_delay if has_more else None, return_when=asyncio.FIRST_COMPLETED)
            done = [task for task in tasks if task.done()]
            if winner := next((task for task in done if not task.exception()), None):
                return winner.result()
            if len(done) == len(ways) or (done and stops_at_error):
                return done[0].result()
    finally:
        for task in tasks:
            if task is not winner:
                task.cancel()
                task.add_done_callback(_discard)


def _discard(task: asyncio.Task[Connection]) -> None:
    if not task.cancelled() and not task.exception():
        task.result().close("another connection was faster")
