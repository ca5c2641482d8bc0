"""An HTTP proxy between a program and its agent. Tests use it to find refused or repeated requests, which programs hide by retrying."""

import contextlib
import http.client
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ports import free_port
from registry import Agent


@dataclass(frozen=True)
class Exchange:
    method: str
    path: str
    query: str
    request: bytes
    status: int
    response: bytes
    # The number of exchanges that had finished when this request arrived.
    earlier_count: int = field(compare=False)


class Recorder(ThreadingHTTPServer):
    def __init__(self, agent: Agent) -> None:
        self.port = free_port()
        self.agent = agent
        self.exchanges: list[Exchange] = []
        super().__init__(("127.0.0.1", self.port), _Handler)

    def to(self, path: str) -> list[Exchange]:
        return [one for one in self.exchanges if one.path == path]

    def refused(self) -> list[Exchange]:
        """Status 404 is a normal answer for a key."""
        return [one for one in self.exchanges if one.status >= 400 and not (one.status == 404 and one.path.startswith("/v1/kv/"))]


@contextlib.contextmanager
def recording(agent: Agent) -> Iterator[Recorder]:
    """At the end, it prints the distinct exchanges, which pytest shows if the test failed."""
    with Recorder(agent) as recorder:
        threading.Thread(target=recorder.serve_forever, daemon=True).start()
        try:
            yield recorder
        finally:
            recorder.shutdown()
            for one in dict.fromkeys(recorder.exchanges.copy()):
                print(f"{one.method} {one.path}?{one.query} {one.request!r}: {one.status} {one.response[:200]!r}")


class _Handler(BaseHTTPRequestHandler):
    server: Recorder

    def forward(self) -> None:
        earlier_count = len(self.server.exchanges)
        request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        # Without this header, Consul's responses are readable.
        del self.headers["Accept-Encoding"]
        # Programs cancel their blocking queries, and tests kill agents.
        with contextlib.suppress(ConnectionError), contextlib.closing(http.client.HTTPConnection(self.server.agent.address)) as agent:
            agent.request(self.command, self.path, request or None, dict(self.headers))
            response = agent.getresponse()
            body = response.read()
            path, _, query = self.path.partition("?")
            self.server.exchanges.append(Exchange(self.command, path, query, request, response.status, body, earlier_count))
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = forward
