"""Talks to a test application, as one browser. README.md has the protocol."""

import copy
import time
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection

from drivers import DEADLINE_SECONDS
from ports import free_port
from processes import Processes


class Application:
    def __init__(self, processes: Processes, name: str, command: Sequence[str], endpoints: Sequence[str]) -> None:
        self.name = name
        self.cookies: dict[str, str] = {}
        self.request_seconds: list[float] = []
        self._port = free_port()
        settings = {"PORT": str(self._port), "TENURE_ENDPOINTS": ",".join(endpoints)}
        self._process = processes.start(name, *command, env=settings)

    def __repr__(self) -> str:
        return self.name

    def wait_until_ready(self) -> None:
        self._process.wait_for(f"{self} to listen", lambda: self.request("GET /ready") is not None)

    def without_cookies(self) -> Application:
        """Another browser for the same process."""
        other = copy.copy(self)
        other.cookies = {}
        return other

    def request(self, line: str, status: int = 200) -> str:
        """Sends a request such as `GET /user` once, and returns the body of the response."""
        method, path = line.split()
        cookies = "; ".join(f"{name}={value}" for name, value in self.cookies.items() if value.strip('"'))
        started = time.monotonic()
        with closing(HTTPConnection("127.0.0.1", self._port, timeout=DEADLINE_SECONDS)) as connection:
            connection.request(method, path, headers={"Cookie": cookies} if cookies else {})
            response = connection.getresponse()
            body = response.read().decode().strip()
        seconds = time.monotonic() - started
        self.request_seconds.append(seconds)
        assert response.status == status, f"{self}: {line}: {response.status} after {seconds:.1f} s: {body[:500]}"
        for header in response.headers.get_all("Set-Cookie", []):
            name, _, value = header.partition(";")[0].partition("=")
            self.cookies[name] = value
        return body
