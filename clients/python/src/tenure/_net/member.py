"""One member: the login, calls and streams."""

import asyncio
from collections.abc import Callable
from typing import Generic, TypeVar

from google.protobuf.message import DecodeError, Message

from .. import errors
from .._runtime.runner import Runner, Shared, fulfil
from .._wire import etcd
from .endpoint import Endpoint
from .http2 import Call, Code, Connection, Headers, Status
from .link import Link
from .reasons import AuthNotEnabled, NotSent, StaleLogin, of_status

M = TypeVar("M", bound=Message)

_GARBLED = Status(Code.INTERNAL, "the answer is not a valid message")


class Member:
    def __init__(self, runner: Runner, endpoint: Endpoint, login: tuple[str, str] | None, timeout: float) -> None:
        self.runner = runner
        self.endpoint = endpoint.text
        # Renewals have a connection of their own, so that they never wait behind other bytes.
        self.calls, self.renewals = Link(runner, endpoint), Link(runner, endpoint)
        self._login = login
        self._timeout = timeout
        self._metadata: Headers | None = None if login else ()
        self._logging_in = Shared(runner, self._log_in)

    async def prepare(self, link: Link) -> tuple[Connection, Headers]:
        """Logs in and connects, if necessary."""
        metadata = await self._logging_in.result() if self._metadata is None else self._metadata
        return await link.connection(), metadata

    async def _log_in(self) -> Headers:
        user, password = self._login or ("", "")
        request = etcd.AuthenticateRequest(name=user, password=password)
        try:
            route = await self.calls.connection(), ()
            answer = await self._send(route, "/etcdserverpb.Auth/Authenticate", request, etcd.AuthenticateResponse)
            self._metadata = ((b"token", answer.token.encode()),)
        except errors.Unavailable as error:
            raise NotSent(str(error)) from None
        except AuthNotEnabled:
            self._metadata = ()
        return self._metadata

    async def call(self, method: str, request: Message, kind: type[M], *, once: bool = False) -> M:
        """With `once`, the caller cannot repeat the request."""
        try:
            return await self._send(await self.prepare(self.calls), method, request, kind, once=once)
        except StaleLogin:
            return await self._send(await self.prepare(self.calls), method, request, kind, once=once)

    async def _send(
        self, route: tuple[Connection, Headers], method: str, request: Message, kind: type[M], *, once: bool = False
    ) -> M:
        """A cancellation does not reset the call. Servers disconnect clients that reset many."""
        (connection, metadata), loop = route, self.runner.loop
        done: asyncio.Future[bytes | errors.TenureError] = loop.create_future()
        answers: list[bytes] = []

        def receive(answer: bytes | Status) -> None:
            if isinstance(answer, bytes):
                answers.append(answer)
                return
            timer.cancel()
            fulfil(done, answers[0] if answers and not answer.code else self.error(answer, self.calls, metadata))

        call = Call(connection, receive, once=once)
        timer = loop.call_later(self._timeout, call.end, Status(Code.DEADLINE_EXCEEDED, "no answer"))
        timeout = b"%dm" % min(self._timeout * 1000, 99_999_999)
        connection.start(call, method, (*metadata, (b"grpc-timeout", timeout)))
        call.send(request.SerializeToString(), last=True)
        if not isinstance(result := await done, bytes):
            raise result
        try:
            return kind.FromString(result)
        except DecodeError:
            raise self.error(_GARBLED, self.calls, metadata) from None

    def error(self, status: Status, link: Link, metadata: Headers) -> errors.TenureError:
        """Also makes later calls log in or connect again, if that may help."""
        error = of_status(self.endpoint, status, has_login=self._login is not None)
        if isinstance(error, StaleLogin):
            if self._metadata is metadata:
                self._metadata = None
        elif status.code in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED) and not status.is_unsent:
            link.replace()
        return error


class Stream(Generic[M]):
    """A stream in both directions. `receive` gets each response, and at last an error.

    Each request has a renewal or a watch that waits for its answer, which limits the requests that are not yet sent.
    """

    def __init__(
        self,
        member: Member,
        link: Link,
        route: tuple[Connection, Headers],
        method: str,
        kind: type[M],
        receive: Callable[[M | errors.TenureError], None],
    ) -> None:
        self.is_open = True
        self.member = member
        self.connection, self._metadata = route
        self._link, self._kind, self._receive = link, kind, receive
        self._call = Call(self.connection, self._take, once=False)
        self.connection.start(self._call, method, (*self._metadata, (b"hasleader", b"true")))

    def send(self, request: Message, *, last: bool = False) -> None:
        self._call.send(request.SerializeToString(), last=last)

    def error(self, status: Status) -> errors.TenureError:
        return self.member.error(status, self._link, self._metadata)

    def close(self, error: errors.TenureError | None = None) -> None:
        if self.is_open:
            self.is_open = False
            self._call.end(Status(Code.CANCELLED, ""))
            self._receive(error or errors.Unavailable(f"{self.member.endpoint}: the stream was closed"))

    def _take(self, answer: bytes | Status) -> None:
        if not self.is_open:
            return
        if isinstance(answer, Status):
            self.close(self.error(answer))
            return
        try:
            response = self._kind.FromString(answer)
        except DecodeError:
            self.close(self.error(_GARBLED))
        else:
            self._receive(response)
