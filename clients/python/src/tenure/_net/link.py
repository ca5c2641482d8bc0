"""Keeps a connection to one endpoint that works. Behind a load balancer, each new one can reach another member."""

import asyncio
import logging

from .._runtime.clock import now
from .._runtime.log import log
from .._runtime.runner import Runner, Shared
from .endpoint import Endpoint, fastest
from .http2 import Code, Connection, Status
from .reasons import NotSent

# How long a connection has for a sign of life before a new one is tried.
PROBE_TIMEOUT = 0.25
# An attempt to connect can hang at an address that is out of date. So another starts after each interval.
DIAL_INTERVAL, DIAL_COUNT = 1.0, 10


class Link:
    def __init__(self, runner: Runner, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        # The newest is first.
        self._connections: list[Connection] = []
        self._dialled_at = 0.0
        self._dialling = Shared(runner, self._dial)
        self._examining = Shared(runner, self._examine)

    async def connection(self) -> Connection:
        """Raises `NotSent` if it cannot connect."""
        return self._usable() or await self._dialling.result()

    def was_heard(self, since: float) -> bool:
        connection = self._usable()
        return connection is not None and connection.heard_at > since

    def suspect(self) -> None:
        """An answer is overdue. Gives up connections that stay silent although a new one works."""
        if any(connection.calls for connection in self._connections):
            self._examining.start()

    def replace(self) -> None:
        """The member cannot serve calls. Later ones use a new connection."""
        if now() > self._dialled_at + PROBE_TIMEOUT:
            for connection in self._connections:
                connection.drain()

    def move_to(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self.close()

    def close(self) -> None:
        for connection in self._connections:
            connection.close("the client was closed")

    def _usable(self) -> Connection | None:
        return next((connection for connection in self._connections if connection.has_room), None)

    async def _dial(self) -> Connection:
        endpoint = self._endpoint

        async def attempt() -> Connection:
            async with asyncio.timeout(DIAL_INTERVAL * DIAL_COUNT):
                return await self._endpoint.connect()

        try:
            connection = await fastest([attempt] * DIAL_COUNT, DIAL_INTERVAL, stops_at_error=True)
        except OSError as error:
            raise NotSent(f"{self._endpoint.text}: cannot connect: {str(error) or 'no answer'}") from None
        if endpoint is not self._endpoint:
            connection.close("the endpoint was replaced")
        self._connections = [connection, *(other for other in self._connections if not other.is_closed)]
        self._dialled_at = now()
        return connection

    async def _examine(self) -> None:
        since, suspects = now(), [connection for connection in self._connections if not connection.is_closed]
        for connection in suspects:
            connection.probe()
        await asyncio.sleep(PROBE_TIMEOUT)
        if all(connection.heard_at > since for connection in suspects):
            return
        await self._dialling.result()
        for connection in suspects:
            if connection.heard_at <= since and not connection.is_closed:
                log(logging.INFO, "replacing a silent connection to %s", self._endpoint.text)
                for call in [call for call in connection.calls.values() if not call.once and not call.is_transferring]:
                    call.end(Status(Code.CANCELLED, "the connection went silent"))
            connection.drain()
