"""Writes with an ID, which the cluster applies at most once. See "Retries" in clients/spec/README.md."""

import asyncio
import contextlib
import math
import secrets
from collections.abc import Iterator

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from .._runtime.clock import now
from ..errors import InvalidArgument, LoginFailed, OutcomeUnknown, Refused
from .hedge import PAUSE
from .member import Member
from .reasons import NotSent, StaleWriteId

# For how long a count of receipts is good for new IDs.
COUNT_AGE_MAX = 1.0
# For how long the client remembers whether an endpoint supports IDs.
SUPPORT_AGE_MAX = 10.0
# For how long a refusal waits for the other attempts. In a slow cluster, they are about to be refused too.
SETTLING_MAX = 1.0


class Withdrawn(Exception):
    """No attempt with this ID was applied, or ever will be. The write can start again."""


async def ask_count(member: Member) -> int | None:
    """None if the endpoint does not support IDs."""
    try:
        await member.call("/etcdserverpb.Maintenance/Status", Empty(), Empty, receipts=[(b"tenure-receipts", b"true")])
    except LoginFailed:
        raise
    except Refused, InvalidArgument:
        member.receipt_count, member.counted_at = None, now()
    return member.receipt_count


def knows_count(member: Member) -> bool:
    return now() < member.counted_at + (SUPPORT_AGE_MAX if member.receipt_count is None else COUNT_AGE_MAX)


def unknown(error: Exception) -> OutcomeUnknown:
    return OutcomeUnknown(f"the write may or may not be applied ({error}). Read the keys before you repeat it.")


class Write[M: Message]:
    """A request and its attempts."""

    def __init__(self, method: str, request: Message, kind: type[M]) -> None:
        self.sent_count = 0
        # A member that hangs may apply these at any time.
        self.unanswered_count = 0
        self._method, self._request, self._kind = method, request, kind
        self._id = b""
        self._open_count = 0
        # When the first attempt was sent that may have been applied.
        self._first_sent_at = math.inf
        self._is_applied = False

    def check(self) -> None:
        """Runs just before each attempt is sent, and can prevent it with an error."""

    def identify(self, count: int) -> None:
        self._id = f"{count}-{secrets.token_hex(16)}".encode()

    async def send(self, member: Member) -> tuple[float, M]:
        """One attempt without an ID. Returns when it was sent, and the response."""
        await member.prepare(member.calls)
        with self._attempt():
            return now(), await member.call(self._method, self._request, self._kind)

    async def send_with_id(self, member: Member) -> tuple[float, M]:
        """All attempts get the same response, so it returns the time of the first one."""
        if now() > member.counted_at + SUPPORT_AGE_MAX:
            await ask_count(member)
        await member.prepare(member.calls)
        if member.receipt_count is None or not self._id:
            self._withdraw_if_unsent()
            raise NotSent(f"{member.endpoint} does not support write IDs")
        if not self.may_be_applied:
            self._first_sent_at = now()
        metadata = [(b"tenure-write-id", self._id)]
        try:
            with self._attempt():
                return self._first_sent_at, await member.call(
                    self._method, self._request, self._kind, receipts=metadata
                )
        except StaleWriteId:
            member.counted_at = -math.inf
            await self._settle()
            self._withdraw_if_unsent()
            raise
        except Refused, InvalidArgument:
            await self._settle()
            raise

    async def _settle(self) -> None:
        end = now() + SETTLING_MAX
        while self._open_count and now() < end:
            await asyncio.sleep(PAUSE)

    @property
    def may_be_applied(self) -> bool:
        return self._is_applied or self.unanswered_count > 0

    def _withdraw_if_unsent(self) -> None:
        if not self.may_be_applied:
            self._id = b""
            raise Withdrawn

    @contextlib.contextmanager
    def _attempt(self) -> Iterator[None]:
        self.check()
        self.sent_count += 1
        self.unanswered_count += 1
        self._open_count += 1
        try:
            yield
        except NotSent, Refused, InvalidArgument:
            self.unanswered_count -= 1
            raise
        finally:
            self._open_count -= 1
        self.unanswered_count -= 1
        self._is_applied = True
