"""Connects through the HTTP proxy that environment variables name. The client tries a direct connection first,
because most such proxies are meant only for web traffic.
"""

import asyncio
import base64
import contextlib
import ipaddress
import os
import socket
from dataclasses import dataclass, field
from urllib.parse import unquote, urlsplit

_ANSWER_BYTES_MAX = 16384


@dataclass(frozen=True)
class Proxy:
    host: str
    port: int
    login_header: str = field(repr=False)

    @staticmethod
    def of(host: str) -> Proxy | None:
        """The variables are those of gRPC. Loopback never goes through a proxy."""
        url = _variable("grpc_proxy", "https_proxy", "http_proxy")
        exceptions = f"localhost,127.0.0.0/8,::1,{_variable('no_grpc_proxy', 'no_proxy')}".lower().split(",")
        if any(_covers(exception.strip(), host.lower()) for exception in exceptions):
            return None
        with contextlib.suppress(ValueError):
            if (parts := urlsplit(url)).scheme == "http" and parts.hostname:
                login = unquote(f"{parts.username}:{parts.password or ''}").encode()
                header = f"Proxy-Authorization: Basic {base64.b64encode(login).decode()}\r\n" if parts.username else ""
                return Proxy(parts.hostname, parts.port or 443, header)
        return None

    async def tunnel(self, stream: socket.socket, authority: str) -> None:
        loop, answer = asyncio.get_running_loop(), b""
        request = f"CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n{self.login_header}\r\n"
        await loop.sock_sendall(stream, request.encode())
        # The bytes after the answer are the server's.
        while not answer.endswith(b"\r\n\r\n"):
            if len(answer) > _ANSWER_BYTES_MAX or not (byte := await loop.sock_recv(stream, 1)):
                raise OSError(f"the proxy {self.host} gave no answer")
            answer += byte
        if not answer.partition(b" ")[2].startswith(b"2"):
            raise OSError(f"the proxy {self.host} answered {answer.splitlines()[0]!r}")


def _variable(*names: str) -> str:
    return next(filter(None, map(os.environ.get, names)), "")


def _covers(exception: str, host: str) -> bool:
    with contextlib.suppress(ValueError):
        return ipaddress.ip_address(host) in ipaddress.ip_network(exception, strict=False)
    return bool(exception) and host.endswith(exception.lstrip("*"))
