"""A gRPC proxy that spoils the first attempt of each write. It can also delay the events of watches."""

import asyncio
import threading
from collections.abc import Coroutine
from contextlib import suppress
from functools import cache, partial
from typing import Any

import grpc

from ports import free_address

WRITES = {"Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke", "Grant", "GrantHolderOnly", "Revoke"}
# All other methods are forwarded as streams, which takes longer.
READS = {"Range", "Status", "List"}

type Metadata = tuple[tuple[str, str | bytes], ...]


class Interceptor:
    """Forwards calls to one member.

    While `is_active`, the first attempt of a write loses its response, or is kept back if `is_late`.
    Its client gets UNAVAILABLE, or nothing if `is_silent`.
    While `delays_watches`, watches get no responses.
    """

    def __init__(self, target: str, is_late: bool = False, is_silent: bool = False) -> None:
        self.address = free_address()
        self.is_active = False
        self.delays_watches = False
        self.spoiled: dict[object, tuple[str, bytes, Metadata]] = {}
        self._is_late, self._is_silent = is_late, is_silent
        _run(self._start(target))

    def deliver(self) -> None:
        """Sends the spoiled attempts, newest first. Otherwise, a late removal would hide a late creation."""
        for attempt in reversed(list(self.spoiled.values())):
            _run(self._send(*attempt))

    def close(self) -> None:
        _run(self._server.stop(None))
        _run(self._channel.close())

    def service(self, details: Any) -> Any:
        """gRPC calls this to find the handler of a method."""
        return grpc.stream_stream_rpc_method_handler(partial(self._forward, details.method))

    async def _start(self, target: str) -> None:
        self._channel = grpc.aio.insecure_channel(target)
        self._server = grpc.aio.server(handlers=[self], options=[("grpc.http2.max_ping_strikes", 0)])
        self._server.add_insecure_port(self.address)
        await self._server.start()

    async def _forward(self, method: str, requests: Any, context: Any) -> None:
        metadata = tuple(context.invocation_metadata())
        name = method.rpartition("/")[2]
        if name in WRITES | READS:
            message = await anext(requests)
            if self.is_active and name in WRITES:
                await self._spoil_if_new(method, message, metadata, context)
            call = self._channel.unary_stream(method)(message, metadata=metadata)
        else:
            call = self._channel.stream_stream(method)(requests, metadata=metadata)
        context.add_done_callback(lambda _: call.cancel())
        with suppress(grpc.RpcError):
            if headers := await call.initial_metadata():
                await context.send_initial_metadata(tuple(headers))
            async for response in call:
                while self.delays_watches and name == "Watch":
                    await asyncio.sleep(0.05)
                await context.write(response)
        context.set_trailing_metadata(tuple(await call.trailing_metadata()))
        context.set_code(await call.code())
        context.set_details(await call.details())

    async def _spoil_if_new(self, method: str, message: bytes, metadata: Metadata, context: Any) -> None:
        identity = (method, message, dict(metadata).get("tenure-write-id"))
        if identity in self.spoiled:
            return
        self.spoiled[identity] = (method, message, metadata)
        if not self._is_late:
            await self._send(method, message, metadata)
        if self._is_silent:
            # gRPC cancels this when the client gives up.
            await asyncio.Future()
        await context.abort(grpc.StatusCode.UNAVAILABLE, "the proxy lost its connection to the member")

    async def _send(self, method: str, message: bytes, metadata: Metadata) -> None:
        with suppress(grpc.RpcError):
            await self._channel.unary_unary(method)(message, metadata=metadata)


def _run(coroutine: Coroutine[None, None, None]) -> None:
    asyncio.run_coroutine_threadsafe(coroutine, _loop()).result()


@cache
def _loop() -> asyncio.AbstractEventLoop:
    """With a thread for each call, the proxy cannot keep up on a busy machine."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop
