"""Records the calls of all clients, and fails single calls like a gRPC proxy: their connection keeps working."""

from dataclasses import dataclass, field

from tenure._net.http2 import Call, Code, Connection, Status

WRITE_ID = b"tenure-write-id"


@dataclass(eq=False)
class Tapped:
    call: Call
    method: str
    metadata: dict
    endpoint: str
    messages: list = field(default_factory=list)
    is_silent: bool = False

    def silence(self):
        """The server gets the requests, but the client no responses."""
        self.is_silent = True

    def lose_response(self):
        receive = self.call.receive
        self.call.receive = lambda got: isinstance(got, Status) and receive(Status(Code.UNAVAILABLE, "HTTP status 502"))

    def refuse(self, code, message):
        """The server gets no request."""
        self.call.send = lambda *_, **__: self.call.end(Status(code, message))


class Wiretap:
    def __init__(self, monkeypatch):
        # Gets each new call before it starts.
        self.on_call = lambda _: None
        self._calls = {}
        start, handle, send = Connection.start, Connection._handle, Call.send

        def tapped_start(connection, call, method, metadata):
            endpoint = dict(connection._headers)[b":authority"].decode()
            tapped = self._calls[call] = Tapped(call, method, dict(metadata), endpoint)
            self.on_call(tapped)
            start(connection, call, method, list(tapped.metadata.items()))

        def tapped_handle(connection, event):
            tapped = self._calls.get(connection.calls.get(getattr(event, "stream_id", 0)))
            if not (tapped and tapped.is_silent):
                handle(connection, event)

        def tapped_send(call, message, **options):
            if tapped := self._calls.get(call):
                tapped.messages.append(message)
            send(call, message, **options)

        monkeypatch.setattr(Connection, "start", tapped_start)
        monkeypatch.setattr(Connection, "_handle", tapped_handle)
        monkeypatch.setattr(Call, "send", tapped_send)

    def calls(self, method=""):
        return [tapped for tapped in self._calls.copy().values() if tapped.method.endswith(method)]

    def writes(self):
        return [tapped for tapped in self.calls() if WRITE_ID in tapped.metadata]

    def ping_count(self):
        return sum(b"ping" in message for tapped in self.calls("Watch/Watch") for message in tapped.messages)

    def silence(self, method):
        """Silences the calls that have started."""
        for tapped in self.calls(method):
            tapped.silence()

    def spoil(self, method, *faults):
        """Applies one fault to each of the next calls."""
        left = list(faults)
        self.on_call = lambda tapped: left and tapped.method.endswith(method) and left.pop(0)(tapped)
