"""The connection to one member: TLS, the login, calls and streams.

It uses grpcio's API for threads. All event loops that use `grpc.aio` share one poller, and disturb each other.
"""

import asyncio
import os
import queue
import re
import threading
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Generic, TypeVar

import grpc
from google.protobuf.message import Message

from . import errors
from ._reasons import AuthNotEnabled, NotSent, StaleLogin, of_status
from ._runner import Runner, ignore
from ._wire import etcd

M = TypeVar("M", bound=Message)
File = str | os.PathLike[str]
Metadata = tuple[tuple[str, str], ...]

_OPTIONS = [
    ("grpc.max_receive_message_length", -1),
    ("grpc.use_local_subchannel_pool", 1),
    # gRPC's default pauses between connection attempts are longer than most TTLs.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
]


@dataclass(frozen=True)
class Tls:
    """PEM files: the CAs that sign the certificates of members, and the client's own certificate and key."""

    ca: File | None = None
    cert: File | None = None
    key: File | None = None

    def _credentials(self) -> grpc.ChannelCredentials:
        if (self.cert is None) != (self.key is None):
            raise errors.InvalidArgument("pass both `cert` and `key` to Tls, or neither")
        return grpc.ssl_channel_credentials(_pem(self.ca), _pem(self.key), _pem(self.cert))


def _pem(file: File | None) -> bytes | None:
    if file is None:
        return None
    try:
        content = Path(file).read_bytes()
    except OSError as error:
        raise errors.InvalidArgument(f"cannot read a file for TLS: {error}") from None
    if b"-----BEGIN " not in content:
        raise errors.InvalidArgument(f"{file} is not a PEM file")
    return content


def connect(endpoint: str, tls: Tls | None) -> grpc.Channel:
    parts = re.fullmatch(r"(?:(https?)://)?((?:[\w.-]+|\[[\w:.%]+\]):(\d{1,5}))/?|(unix:.+)", endpoint)
    if not parts or int(parts[3] or 0) > 65535:
        raise errors.InvalidArgument(f"the endpoint {endpoint!r} must be HOST:PORT, https://HOST:PORT or unix:PATH")
    if tls and parts[1] == "http":
        raise errors.InvalidArgument(f"{endpoint} does not use TLS. Write https://, or leave out `tls`.")
    target = parts[4] or f"dns:///{parts[2]}"
    if tls or parts[1] == "https":
        return grpc.secure_channel(target, (tls or Tls())._credentials(), _OPTIONS)
    return grpc.insecure_channel(target, _OPTIONS)


def _serialize(message: Message) -> bytes:
    return message.SerializeToString()


class Member:
    def __init__(
        self, runner: Runner, endpoint: str, channel: grpc.Channel, login: tuple[str, str] | None, timeout: float
    ) -> None:
        self.runner = runner
        self.endpoint = endpoint
        self.channel = channel
        self._login = login
        self._timeout = timeout
        self._token: asyncio.Task[Metadata] | None = None

    async def metadata(self) -> Metadata:
        """Logs in if necessary. Concurrent calls share one login."""
        if self._login is None:
            return ()
        if self._token is None:
            self._token = self.runner.spawn(self._log_in(*self._login))
            self._token.add_done_callback(ignore)
        token = self._token
        await asyncio.wait([token])
        if token.exception() and self._token is token:
            self._token = None
        return token.result()

    async def _log_in(self, user: str, password: str) -> Metadata:
        request = etcd.AuthenticateRequest(name=user, password=password)
        try:
            answer = await self._send("/etcdserverpb.Auth/Authenticate", request, etcd.AuthenticateResponse, ())
        except errors.Unavailable as error:
            raise NotSent(str(error)) from None
        except AuthNotEnabled:
            return ()
        return (("token", answer.token),)

    async def call(self, method: str, request: Message, kind: type[M]) -> M:
        try:
            return await self._send(method, request, kind, await self.metadata())
        except StaleLogin:
            return await self._send(method, request, kind, await self.metadata())

    async def _send(self, method: str, request: Message, kind: type[M], metadata: Metadata) -> M:
        done = asyncio.Event()
        stub = self.channel.unary_unary(method, _serialize, kind.FromString)
        call = stub.future(request, timeout=self._timeout, metadata=metadata)
        call.add_done_callback(lambda _: self.runner.post(done.set))
        try:
            await done.wait()
        finally:
            call.cancel()
        if call.code() != grpc.StatusCode.OK:
            raise self.error(call.code(), call.details() or "")
        return call.result()

    def error(self, code: grpc.StatusCode, message: str) -> errors.TenureError:
        error = of_status(self.endpoint, code, message, has_login=self._login is not None)
        if isinstance(error, StaleLogin) and self._token and self._token.done():
            self._token = None
        return error


class Stream(Generic[M]):
    """A stream in both directions. `receive` is called in the loop with each response, and at last with an error."""

    def __init__(
        self,
        member: Member,
        method: str,
        kind: type[M],
        metadata: Metadata,
        receive: Callable[[M | errors.TenureError], None],
    ) -> None:
        self.is_open = True
        self._member = member
        self._receive = receive
        # Each request has a renewal or a watch that waits for its answer, which limits this queue.
        self._requests: queue.SimpleQueue[Message | None] = queue.SimpleQueue()
        stub = member.channel.stream_stream(method, _serialize, kind.FromString)
        self._call: Any = stub(iter(self._requests.get, None), metadata=(*metadata, ("hasleader", "true")))
        threading.Thread(target=self._read, name="tenure-stream", daemon=True).start()

    def send(self, request: Message) -> None:
        self._requests.put(request)

    def close(self, error: errors.TenureError | None = None) -> None:
        if self.is_open:
            self.is_open = False
            self._call.cancel()
            self._requests.put(None)
            self._receive(error or errors.Unavailable(f"{self._member.endpoint}: the stream was closed"))

    def _read(self) -> None:
        post = self._member.runner.post
        try:
            for response in self._call:
                post(self._deliver, response)
            post(self.close)
        except grpc.RpcError:
            post(self._fail, self._call.code(), self._call.details() or "")
        except ValueError:  # The channel is closed.
            post(self.close)
        finally:
            self._requests.put(None)

    def _deliver(self, response: M) -> None:
        if self.is_open:
            self._receive(response)

    def _fail(self, code: grpc.StatusCode, message: str) -> None:
        self.close(self._member.error(code, message))
