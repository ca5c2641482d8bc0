"""The one implementation behind the clients for threads and for asyncio. Its coroutines run in the client's loop."""

import asyncio
import atexit
import contextlib
import functools
import logging
import os
import socket
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from . import _arguments as arguments
from . import _kv as kv
from ._arguments import Text
from ._caches.mirror import Mirror
from ._caches.strict import StrictLease
from ._leases.grants import GrantSpec, Leases
from ._leases.lease import Lease
from ._leases.renewer import BATCH_MAX
from ._leases.spec import TTL_MIN, HasLease, LeaseSpec, adaptation, new_lease
from ._leases.table import list_all
from ._locks import acquisition
from ._locks.acquisition import Locks
from ._locks.runs import Runs
from ._net.cluster import TXN, Cluster
from ._net.endpoint import Endpoint
from ._net.member import Member
from ._net.renewal_stream import RenewalStreams
from ._net.supervisor import Supervisor
from ._runtime.log import log
from ._runtime.runner import Runner, Work, closed
from ._watch import Watches
from ._wire import etcd
from ._wire import leases as wire
from .errors import Cause, Closed, InvalidArgument, Loss, PermissionDenied, Refused, TenureError, Unavailable


class Cores:
    """The cores of one client. Each process starts its own with its first call."""

    def __init__(
        self,
        endpoints: Sequence[Endpoint],
        login: tuple[str, str] | None,
        timeout: float,
        close_timeout: float,
        release_on_exit: bool,
    ) -> None:
        self.endpoints, self.login, self.timeout = endpoints, login, timeout
        self.close_timeout, self.release_on_exit = close_timeout, release_on_exit
        # A forked process keeps those of its ancestors, because their finalizers would use shared sockets.
        self._by_pid: dict[int, Core] = {}
        self._is_closed = False
        atexit.register(self.close)

    def local(self) -> Core:
        if core := self._by_pid.get(os.getpid()):
            return core
        if self._is_closed:
            raise closed()
        new = Core(self)
        # Another thread or a signal handler may have been faster.
        if (core := self._by_pid.setdefault(os.getpid(), new)) is not new or self._is_closed:
            new.close()
        return core

    def move_to(self, address: str) -> None:
        """Uses only this server from now on, without TLS."""
        self.endpoints = [Endpoint(address, "", None)]
        if core := self._by_pid.get(os.getpid()):
            with contextlib.suppress(Closed):
                core.runner.block(core.cluster.move_to(self.endpoints[0]))

    async def close_async(self) -> None:
        if core := self._by_pid.get(os.getpid()):
            core.runs.note_close(blocks_thread=False)
        await asyncio.to_thread(self.close)

    def close(self) -> None:
        self._is_closed = True
        if core := self._by_pid.get(os.getpid()):
            core.close()
        # A finalizer in the client's thread cannot wait for the end.
        if not core or core.runner.has_ended:
            atexit.unregister(self.close)


class Core:
    """The part of a client that belongs to one process."""

    def __init__(self, family: Cores) -> None:
        self.family = family
        self.runner = Runner(self._report_failure, lambda: self.cluster.close())
        members = [Member(self.runner, endpoint, family.login, family.timeout) for endpoint in family.endpoints]
        self.cluster = Cluster(self.runner, members, family.timeout)
        self.watches = Watches(Supervisor(self.cluster))
        self.leases = Leases(self.watches)
        self.locks = Locks(self.watches, self.leases)
        self.runs = Runs(self.leases)
        # How many batches of touches still have to renew the lease of each web session.
        self.pending_touches = Counter[int]()
        self.holder = f"{_program()[:30]}@{socket.gethostname()}"
        self._confirmations = RenewalStreams(self.cluster, "/tenure.v1.Caches/Confirm", wire.ConfirmResponse)

    def close(self) -> None:
        """Stops the runs, sends pending touches, revokes the sessions that no run needs, and ends the thread."""
        self.runs.note_close(blocks_thread=True)
        self.runner.stop(lambda: self.runs.stop(self.family.close_timeout), self._release_all)
        self.runs.log_abandoned()

    async def _release_all(self) -> None:
        touching = self.runner.spawn(self._send_touches(list(self.pending_touches)))
        await self.runs.abandon()
        await self.leases.close(acquisition.CLEANUP_TIMEOUT)
        await touching

    async def _send_touches(self, ids: list[int]) -> None:
        timeout = acquisition.CLEANUP_TIMEOUT
        try:
            async with asyncio.timeout(timeout):
                for at in range(0, len(ids), BATCH_MAX):
                    request = wire.KeepAliveRequest(ids=ids[at : at + BATCH_MAX])
                    await self.leases.renewer.streams.ask(request, 0, self.cluster.timeout, timeout)
        except (TenureError, TimeoutError) as error:
            log(logging.WARNING, "cannot send the last touches of web sessions: %r", error)

    def _report_failure(self, failure: str) -> None:
        renewer = self.leases.renewer
        renewer.lose(list(renewer.leases.values()), Loss(Cause.UNANSWERED, failure))

    async def txn(self, request: etcd.TxnRequest) -> kv.TxnResult:
        response = await self._send(request)
        return kv.result(response, response.header.revision)

    async def _send(self, request: etcd.TxnRequest) -> etcd.TxnResponse:
        if kv.only_reads(request):
            return await self.cluster.call(TXN, request, etcd.TxnResponse)
        return await self.cluster.write(request)

    async def txn_on(self, lease: Lease, request: etcd.TxnRequest) -> kv.TxnResult:
        """Runs a transaction only if the lease is active."""
        lease.check()
        guard, steps = kv.Compare.lease_active(lease.id)._wire, [etcd.RequestOp(request_txn=request)]
        response = await self._send(etcd.TxnRequest(compare=[guard], success=steps))
        if response.succeeded:
            return kv.result(response.responses[0].response_txn, response.header.revision)
        await self.leases.confirm(lease)
        lease.check()
        raise Refused(f"{lease.name} was not active, or the server is too old for transactions on a lease")

    async def put(self, key: Text, value: Text, lease: int, ttl: float | None) -> int:
        if ttl is None:
            return (await self.txn(kv.txn([], [kv.Put(key, value, lease=lease)]))).revision
        if lease:
            raise InvalidArgument("a key has either a lease or a ttl. Pass only one of both.")
        new = new_lease(LeaseSpec(ttl, keys={arguments.key(key): value}), self.holder)
        return (await self.leases.grant_unheld(new))[1]

    def grant_spec(self, spec: LeaseSpec) -> GrantSpec:
        new = new_lease(spec, self.holder)
        grant_spec = GrantSpec(new, None if spec.parent is None else self.lease_of(spec.parent), adaptation(spec))
        return grant_spec.witnessed(waits_for_lock=True) if self.family.release_on_exit else grant_spec

    def grant_spec_factory(self, spec: LeaseSpec) -> Callable[[], GrantSpec]:
        """For work that may need several leases, one after another. It checks the arguments at once."""
        self.grant_spec(spec)
        return functools.partial(self.grant_spec, spec)

    def lease_of(self, session: HasLease) -> Lease:
        runner = getattr(session, "_runner", None)
        if runner is self.runner and hasattr(session, "_lease"):
            self.locks.idle_sessions.forbid(session._lease)
            return session._lease
        if isinstance(runner, Runner) and runner.is_forked:
            runner.check()
        raise InvalidArgument(f"{session!r} must be a session of this client")

    def leases_of(self, sessions: Iterable[HasLease]) -> list[Lease]:
        return list(map(self.lease_of, arguments.several("sessions", sessions)))

    async def grant(self, specs: Iterable[LeaseSpec]) -> list[Lease | TenureError]:
        return await self.leases.grant(list(map(self.grant_spec, specs)))

    async def session(self, spec: LeaseSpec) -> Lease:
        return await self.leases.hold(self.grant_spec(spec))

    async def set_ttl(self, lease: Lease, ttl: float) -> None:
        ttl_ms = arguments.milliseconds("ttl", ttl, TTL_MIN)
        _check_has_ttl(lease)
        lease.check()
        await self.leases.renewer.renew_now(lease, ttl_ms)
        lease.check()

    async def detach(self, lease: Lease) -> int:
        _check_has_ttl(lease)
        lease.check()
        lease.is_detached = True
        self.leases.let_go(lease, "the lease was detached")
        return lease.id

    async def revoke(self, results: Sequence[Lease | TenureError]) -> None:
        await self.leases.revoke([lease for lease in results if isinstance(lease, Lease)], "")

    async def end(self, lease: Lease, reason: str = "") -> None:
        """Revokes a lease. If no member answers, that goes on in the background."""
        if not lease.is_detached:
            with contextlib.suppress(Unavailable):
                await self.leases.revoke([lease], reason)

    def closer(
        self, sessions: Sequence[Lease], reason: str, *, blocks_thread: bool
    ) -> Callable[[Sequence[Lease]], Work[None]]:
        """For the program's thread. The result revokes sessions once other threads and tasks have left their locks."""
        own = self.runs.of_caller(sessions, blocks_thread=blocks_thread)

        async def close(leases: Sequence[Lease]) -> None:
            await self.leases.revoke(await self.runs.drain(leases, own, self.family.close_timeout), reason)

        return close

    async def grant_unheld(self, new: wire.NewLease) -> int:
        """Grants a lease that this client neither renews nor revokes by itself."""
        return (await self.leases.grant_unheld(new))[0]

    async def renew_unheld(self, lease_id: int, ttl_ms: int = 0) -> bool:
        """Renews a lease once. Returns false if it has ended."""
        request = wire.KeepAliveRequest(ids=[lease_id], ttl_ms=ttl_ms)
        async with self.cluster.for_keys:
            timeout = self.cluster.timeout
            _, response = await self.leases.renewer.streams.ask(request, 0, timeout, timeout)
        if response.refused:
            raise PermissionDenied(f"the user may not renew the lease {lease_id:016x}")
        return all(lease.state != wire.STATE_UNSPECIFIED for lease in response.exceptions)

    async def revoke_unheld(self, ids: Sequence[int], reason: str = "") -> None:
        await self.leases.revoker.send(ids, reason, is_own=False)

    async def list_leases(self, request: wire.ListRequest) -> list[wire.Lease]:
        return await list_all(self.cluster, request)

    def mirror(self, prefix: Text, max_age: float, strict: bool) -> Mirror:
        if not strict:
            return Mirror(self.watches, prefix, max_age)
        if not (encoded := arguments.data("a prefix", prefix)):
            raise InvalidArgument("a strict cache needs a prefix that is not empty")

        def grant_spec() -> GrantSpec:
            return GrantSpec(wire.NewLease(holder=self.holder, holder_only=True, cache_prefix=encoded)).witnessed()

        return Mirror(self.watches, prefix, max_age, StrictLease(self.leases, self._confirmations, grant_spec))

    async def allow_caches(self, prefix: Text) -> None:
        request = wire.AllowRequest(prefix=arguments.data("a prefix", prefix))
        await self.cluster.call("/tenure.v1.Caches/Allow", request, wire.AllowResponse)


def _check_has_ttl(lease: Lease) -> None:
    if not lease.granted_ttl:
        raise InvalidArgument(f"{lease.name} has no ttl. It ends with its parent.")


def _program() -> str:
    """The name of the script, or of the package that `python -m` runs."""
    folder, name = os.path.split(next(iter(sys.argv), ""))
    name = os.path.basename(folder) if name == "__main__.py" else name
    return name.encode("ascii", "replace").decode() if name and not name.startswith("-") else "python"
