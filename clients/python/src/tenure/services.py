"""Registers services, and lists or follows their instances. `tenure service` and the agent show the same list.

With a `tenure.aio.Client`, await `instances` and `follow`, and the methods that wait.

    web = tenure.services.register(client, "web", "10.0.0.7", 8080, report_within=30)
    web.report(Level.PASSING, "warm")

    orders = tenure.services.follow(client, "orders")
    endpoints = [instance.endpoint for instance in orders.healthy()]
"""

import socket
from collections.abc import Mapping, Sequence
from typing import Self, TypedDict, Unpack, overload

from . import _arguments as arguments
from . import aio
from ._leases.spec import LeaseSpec
from ._recipes import instances as _instances
from ._recipes.following import AsyncFollowing, Following, open_feed
from ._recipes.instances import Instance, State
from ._recipes.listing import Listing
from ._recipes.names import check_client, check_name
from ._recipes.registrar import Level, Registrar, Status
from ._runtime.runner import Work
from ._threads import Client
from .errors import Closed, InvalidArgument, TenureError

__all__ = [
    "AsyncFollower",
    "AsyncRegistration",
    "Follower",
    "Instance",
    "Level",
    "Registration",
    "State",
    "Status",
    "follow",
    "instances",
    "register",
]


class _Registration:
    def __init__(self, registrar: Registrar) -> None:
        self._registrar = registrar
        self._runner = registrar.core.runner

    @property
    def id(self) -> str:
        """The ID of the instance."""
        return self._registrar.instance.id

    @property
    def status(self) -> Status:
        """Whether the instance is listed. This says nothing about its health."""
        return self._registrar.status

    @property
    def error(self) -> TenureError | None:
        """Why the last attempt to register has failed, while the status is `REGISTERING`."""
        return self._registrar.error

    def report(self, level: Level = Level.PASSING, output: str = "") -> None:
        """Reports the health, without waiting. Lists show the output of the report that last changed the level."""
        if not isinstance(level, Level) or not isinstance(output, str):
            raise InvalidArgument("a report has a level like `Level.CRITICAL`, and a str as its output")
        self._runner.check()
        self._runner.post(self._registrar.report, level, _instances.cut(output.strip()))

    def set_stopping(self, is_stopping: bool = True) -> None:
        """Makes the instance critical while the service finishes its requests. Reports have no effect meanwhile."""
        self._runner.check()
        self._runner.post(self._registrar.set_stopping, bool(is_stopping))

    def _stop(self) -> bool:
        """Takes effect even if the caller is then interrupted. Returns whether the caller can wait for the result."""
        self._runner.post(self._registrar.stop)
        return self._runner.is_usable and not self._runner.is_inside

    def __repr__(self) -> str:
        return f"<Registration {self._registrar.instance.service}/{self.id}, {self.status.value}>"


class Registration(_Registration):
    """An instance that stays registered until this object or its client is closed.

    It belongs to the process that has registered it. In a forked child, `close` does nothing, and the other methods
    raise `Forked`.
    """

    def wait_registered(self, timeout: float | None = None) -> bool:
        """Waits until the instance is listed. Returns false after the timeout, or if it is deregistered."""
        try:
            return self._runner.block(self._registrar.wait_registered(timeout))
        except Closed:
            return False

    def close(self) -> None:
        """Removes the instance from the list. If no member answers, this goes on in the background."""
        if self._stop():
            self._runner.block(self._registrar.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncRegistration(_Registration):
    """`Registration` for asyncio."""

    async def wait_registered(self, timeout: float | None = None) -> bool:
        """Waits until the instance is listed. Returns false after the timeout, or if it is deregistered."""
        try:
            return await self._runner.wait(self._registrar.wait_registered(timeout))
        except Closed:
            return False

    async def close(self) -> None:
        """Removes the instance from the list. If no member answers, this goes on in the background."""
        if self._stop():
            await self._runner.wait(self._registrar.close())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Follower(Following[list[Instance]]):
    """Has the latest list of instances, sorted by service and ID. It keeps it while the cluster is unreachable.

    For up to 15 s after an outage, healthy instances that become late or disappear stay healthy, so that they can
    register again.
    """

    def healthy(self) -> list[Instance]:
        """The instances that can take requests."""
        return _healthy(self.latest())


class AsyncFollower(AsyncFollowing[list[Instance]]):
    """`Follower` for asyncio."""

    async def healthy(self) -> list[Instance]:
        """The instances that can take requests."""
        return _healthy(await self.latest())


def _healthy(listed: list[Instance]) -> list[Instance]:
    return [instance for instance in listed if instance.state is State.HEALTHY]


class _Options(TypedDict, total=False):
    id: str | None
    tags: Sequence[str]
    meta: Mapping[str, str] | None
    report_within: float | None
    ttl: float
    grace: float
    holder_only: bool
    reserved: bool


@overload
def register(
    client: Client, name: str, address: str, port: int | None = None, **_: Unpack[_Options]
) -> Registration: ...
@overload
def register(
    client: aio.Client, name: str, address: str, port: int | None = None, **_: Unpack[_Options]
) -> AsyncRegistration: ...
def register(
    client: Client | aio.Client,
    name: str,
    address: str,
    port: int | None = None,
    *,
    id: str | None = None,
    tags: Sequence[str] = (),
    meta: Mapping[str, str] | None = None,
    report_within: float | None = None,
    ttl: float = 10,
    grace: float = 30,
    holder_only: bool = False,
    reserved: bool = False,
) -> Registration | AsyncRegistration:
    """Registers an instance in the background, even if the cluster is unreachable now. It never waits.

    The instance comes back after the loss of its lease or its key. All times are in seconds.

    id: the default is HOST-PORT, so an instance that restarts takes the place of the earlier one.
    report_within: the instance is critical until its first report, and after this time without one. With None, it is
        healthy until it reports something else.
    ttl: how long after a crash the instance counts as healthy.
    grace: how long it is listed as late after that.
    holder_only: only this process can renew its lease.
    reserved: only this user and the role `root` can renew or revoke its lease.
    """
    if id is None:
        id = socket.gethostname() + ("" if port is None else f"-{port}")
    _check(name)
    check_name("the ID of an instance", id, _instances.NAME_BYTES_MAX)
    try:
        fields = {"address": address, "port": port, "tags": tags, "meta": {} if meta is None else meta}
        instance = _instances.from_fields(name, id, fields)
    except ValueError as error:
        raise InvalidArgument(str(error)) from None
    # Errors in the arguments must reach the caller, not the background task.
    _instances.encode(instance, is_stand_in=False)
    arguments.milliseconds("ttl", ttl, 0.1)
    arguments.milliseconds("grace", grace)
    if report_within is not None:
        arguments.milliseconds("report_within", report_within, 0.001)
    spec = LeaseSpec(ttl=ttl, grace=grace, holder_only=bool(holder_only), reserved=bool(reserved))
    core = check_client(client)._core
    core.runner.check()
    registrar = Registrar(core, instance, spec, report_within)
    core.runner.post(registrar.start)
    return AsyncRegistration(registrar) if isinstance(client, aio.Client) else Registration(registrar)


@overload
def instances(client: Client, name: str | None = None) -> list[Instance]: ...
@overload
def instances(client: aio.Client, name: str | None = None) -> Work[list[Instance]]: ...
def instances(client: Client | aio.Client, name: str | None = None) -> list[Instance] | Work[list[Instance]]:
    """The current instances of a service, or of all, sorted by service and ID."""
    core = check_client(client)._core
    listing = Listing(core, None if name is None else _check(name))

    async def work() -> list[Instance]:
        await listing.load()
        return listing.latest()

    return core.runner.wait(work()) if isinstance(client, aio.Client) else core.runner.block(work())


@overload
def follow(client: Client, name: str | None = None) -> Follower: ...
@overload
def follow(client: aio.Client, name: str | None = None) -> aio.Opening[AsyncFollower]: ...
def follow(client: Client | aio.Client, name: str | None = None) -> Follower | aio.Opening[AsyncFollower]:
    """Reads the list like `instances`, and keeps it up to date until the follower is closed or dropped."""
    service = None if name is None else _check(name)
    return open_feed(client, lambda core: Listing(core, service), Follower, AsyncFollower)


def _check(name: str) -> str:
    return check_name("the name of a service", name, _instances.NAME_BYTES_MAX)
