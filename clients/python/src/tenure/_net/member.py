"""Sends calls and opens streams to one member of the cluster, and logs in there when necessary."""

import asyncio
import math
from collections.abc import Callable

from google.protobuf.message import DecodeError, Message

from .. import errors
from .._runtime.clock import now
from .._runtime.runner import Runner, Shared, fulfil
from .._wire import etcd
from . import hedge_timing
from .endpoint import Endpoint
from .http2 import Call, Code, Connection, Headers, Status
from .link import Link
from .reasons import AuthNotEnabled, LocksWait, NotSent, StaleLogin, of_status

# Silence after a large request may only mean a slow link. So a small one first tests a connection that was idle.
_LARGE_BYTES, _IDLE = 32 << 10, 1.0
_GARBLED = Status(Code.INTERNAL, "the answer is not a valid message")


class Member:
    def __init__(self, runner: Runner, endpoint: Endpoint, login: tuple[str, str] | None, timeout: float) -> None:
        self.runner = runner
        self.endpoint = endpoint.text
        # Renewals have a connection of their own, so that they never wait behind other bytes.
        self.calls, self.renewals = Link(runner, endpoint), Link(runner, endpoint)
        # The last count of receipts from this endpoint, and when it arrived. None if it does not support write IDs.
        self.receipt_count: int | None = None
        self.counted_at = -math.inf
        self._login = login
        self._timeout = timeout
        self._metadata: Headers | None = None if login else ()
        self._logging_in = Shared(runner, self._log_in)

    def move_to(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint.text
        self.counted_at = -math.inf
        self._metadata = None if self._login else ()
        self.calls.move_to(endpoint)
        self.renewals.move_to(endpoint)

    async def prepare(self, link: Link) -> tuple[Connection, Headers]:
        """Logs in and connects, if necessary."""
        metadata = await self._logging_in.result() if self._metadata is None else self._metadata
        return await link.connection(), metadata

    async def _log_in(self) -> Headers:
        try:
            answer = await self._authenticate()
            self._metadata = ((b"token", answer.token.encode()),)
        except errors.Unavailable as error:
            raise NotSent(str(error)) from None
        except AuthNotEnabled:
            self._metadata = ()
        return self._metadata

    async def _authenticate(self) -> etcd.AuthenticateResponse:
        """All calls wait for the same login, so it sends its own copies. The first attempt that ends decides."""
        hedge_timing.requests.set(None)
        user, password = self._login or ("", "")
        method, request = "/etcdserverpb.Auth/Authenticate", etcd.AuthenticateRequest(name=user, password=password)

        async def attempt() -> etcd.AuthenticateResponse:
            return await self._send((await self.calls.connection(), ()), method, request, etcd.AuthenticateResponse)

        await self.calls.connection()
        attempts, rounds = [self.runner.try_later(attempt())], hedge_timing.rounds(hedge_timing.COPY_INTERVAL)
        try:
            while True:
                pause, count = next(rounds)
                done, _ = await asyncio.wait(attempts, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
                if done:
                    return done.pop().result()
                attempts += (self.runner.try_later(attempt()) for _ in range(count))
        finally:
            for task in attempts:
                task.cancel()

    async def call[M: Message](
        self, method: str, request: Message, kind: type[M], *, once: bool = False, receipts: Headers = ()
    ) -> M:
        """With `once`, the caller cannot repeat the request. `receipts` is metadata to which servers reply with their count."""
        if not (once or receipts or self.calls.was_heard(now() - _IDLE)) and request.ByteSize() > _LARGE_BYTES:
            await self.read_local()
        try:
            return await self._send(await self.prepare(self.calls), method, request, kind, once=once, receipts=receipts)
        except StaleLogin:
            return await self._send(await self.prepare(self.calls), method, request, kind, once=once, receipts=receipts)

    async def read_local(self) -> None:
        """An empty transaction needs no permissions. A member answers it without its disk or a quorum."""
        await self.call("/etcdserverpb.KV/Txn", etcd.TxnRequest(), etcd.TxnResponse)

    async def _send[M: Message](
        self,
        route: tuple[Connection, Headers],
        method: str,
        request: Message,
        kind: type[M],
        *,
        once: bool = False,
        receipts: Headers = (),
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
        connection.start(call, method, (*metadata, *receipts, (b"grpc-timeout", timeout)))
        call.send(request.SerializeToString(), last=True)
        hedge_timing.note_request(call)
        if not isinstance(result := await done, bytes):
            raise result
        if receipts:
            count = dict(call.headers).get(b"tenure-receipt-count", b"")
            self.receipt_count, self.counted_at = int(count) if count.isdigit() else None, now()
        try:
            return kind.FromString(result)
        except DecodeError:
            raise self.error(_GARBLED, self.calls, metadata) from None

    def error(self, status: Status, link: Link, metadata: Headers) -> errors.TenureError:
        """Also makes later calls log in or connect again, if that may help."""
        error = of_status(self.endpoint, status, has_login=self._login is not None)
        if isinstance(error, LocksWait):
            return error
        if isinstance(error, StaleLogin):
            if self._metadata is metadata:
                self._metadata = None
        elif status.code in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED) and not status.is_unsent:
            link.replace()
        return error


class Stream[M: Message]:
    """A stream in both directions.

    Each request has a renewal or a watch that waits for its answer, which limits the requests that are not yet sent.
    """

    def __init__(
        self,
        member: Member,
        link: Link,
        route: tuple[Connection, Headers],
        method: str,
        kind: type[M],
        metadata: Headers = (),
    ) -> None:
        self.is_open = True
        self.member = member
        self.connection, self._metadata = route
        self._link, self._kind = link, kind
        # What arrives in the few turns of the loop before `listen`.
        self._early: list[M | errors.TenureError] = []
        self._has_early = asyncio.Event()
        self._receive: Callable[[M | errors.TenureError], None] = self._keep
        self.call = Call(self.connection, self._take, once=False)
        self.connection.start(self.call, method, (*self._metadata, *metadata, (b"hasleader", b"true")))

    def _keep(self, response: M | errors.TenureError) -> None:
        self._early.append(response)
        self._has_early.set()

    async def answered(self) -> None:
        """Waits for the first response, and leaves it for `listen`."""
        hedge_timing.note_request(self.call)
        await self._has_early.wait()
        if isinstance(self._early[0], errors.TenureError):
            raise self._early[0]

    def listen(self, receive: Callable[[M | errors.TenureError], None]) -> None:
        """`receive` gets each response, and at last an error."""
        self._receive = receive
        while self._early:
            receive(self._early.pop(0))

    def is_silent(self, expected_since: float, response_timeout: float) -> bool:
        """Whether a response is overdue, and is not waiting behind other bytes on a slow link. Call it regularly."""
        since = max(expected_since, self.call.heard_at)
        if self.connection.echoed_at < since + response_timeout / 2 <= now():
            self.connection.probe()
            return False
        return now() >= since + response_timeout

    def send(self, request: Message, *, last: bool = False) -> None:
        self.call.send(request.SerializeToString(), last=last)

    def error(self, status: Status) -> errors.TenureError:
        return self.member.error(status, self._link, self._metadata)

    def close(self, error: errors.TenureError | None = None) -> None:
        if self.is_open:
            self.is_open = False
            self.call.end(Status(Code.CANCELLED, ""))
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
