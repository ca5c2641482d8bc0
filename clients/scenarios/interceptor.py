"""A gRPC proxy that spoils the first attempt of each write. It does not decode messages."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

import grpc

from ports import free_address

WRITES = {"Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke", "Grant", "GrantHolderOnly", "Revoke"}

Metadata = tuple[tuple[str, str | bytes], ...]


class Interceptor:
    """Forwards calls to one member.

    While `is_active`, the first attempt of a write loses its response, or is kept back if `is_late`.
    Its client gets UNAVAILABLE, or nothing if `is_silent`.
    """

    def __init__(self, target: str, is_late: bool, is_silent: bool) -> None:
        self.address = free_address()
        self.is_active = False
        self.spoiled: dict[object, tuple[str, bytes, Metadata]] = {}
        self._is_late, self._is_silent = is_late, is_silent
        self._channel = grpc.insecure_channel(target)
        # Each open stream takes a thread.
        self._server = grpc.server(ThreadPoolExecutor(1000), [self], options=[("grpc.http2.max_ping_strikes", 0)])
        self._server.add_insecure_port(self.address)
        self._server.start()

    def deliver(self) -> None:
        """Sends the spoiled attempts, newest first. Otherwise, a late removal would hide a late creation."""
        for attempt in reversed(list(self.spoiled.values())):
            self._send(*attempt)

    def close(self) -> None:
        self._server.stop(None).wait()
        self._channel.close()

    def service(self, details: Any) -> Any:
        """gRPC calls this to find the handler of a method."""
        return grpc.stream_stream_rpc_method_handler(partial(self._forward, details.method))

    def _forward(self, method: str, requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
        metadata = tuple(context.invocation_metadata())
        if self.is_active and method.rpartition("/")[2] in WRITES:
            message = next(requests)
            requests, attempt = iter([message]), (method, message, metadata)
            identity = (method, message, dict(metadata).get("tenure-write-id"))
            if self.spoiled.setdefault(identity, attempt) is attempt:
                if not self._is_late:
                    self._send(*attempt)
                self._fail(context)

        call = self._channel.stream_stream(method)(_until_cancelled(requests), metadata=metadata)
        if not context.add_callback(call.cancel):
            call.cancel()
        with suppress(grpc.RpcError):
            if headers := call.initial_metadata():
                context.send_initial_metadata(headers)
            yield from call
        context.set_trailing_metadata(call.trailing_metadata())
        context.set_code(call.code())
        context.set_details(call.details())

    def _send(self, method: str, message: bytes, metadata: Metadata) -> None:
        with suppress(grpc.RpcError):
            self._channel.unary_unary(method)(message, metadata=metadata)

    def _fail(self, context: Any) -> None:
        ended = threading.Event()
        if self._is_silent and context.add_callback(ended.set):
            ended.wait()
        context.abort(grpc.StatusCode.UNAVAILABLE, "the proxy lost its connection to the member")


def _until_cancelled(requests: Iterator[bytes]) -> Iterator[bytes]:
    with suppress(grpc.RpcError):
        yield from requests
