"""The faults under which all recipes and applications must keep working."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack

from balancers import relay
from interceptor import Interceptor
from ports import free_port
from processes import Processes
from proxy import Proxy
from recipes import eventually
from servers import Servers

# A fault is a generator. It first yields a function that returns the endpoints for one more client. Then it yields when
# the failure has begun. The rest runs after the recipes. `cleanup` ends the failure.
type Fault = Iterator[Callable[[], Sequence[str]] | None]


def none(servers: Servers, cleanup: ExitStack) -> Fault:
    yield lambda: servers.addresses
    yield None


def failed_member(servers: Servers, cleanup: ExitStack, role: str, how: str) -> Fault:
    victim = servers.pick(role)
    # Clients start with their first endpoint.
    yield lambda: [member.address for member in (victim, *servers.others(victim))]
    cleanup.enter_context(servers.hung_disk(victim) if how == "disk" else servers.failure(how, victim))
    yield None


def hung_disk_among_slow_ones(servers: Servers, cleanup: ExitStack) -> Fault:
    """No lease may be lost. Calls start after the election, which can take longer than their timeout on such disks."""
    leader = servers.pick("leader")
    yield lambda: [member.address for member in (leader, *servers.others(leader))]
    for follower in servers.others(leader):
        cleanup.enter_context(servers.slow_disk(follower, 600))
    servers.put("slow", "disks")
    cleanup.enter_context(servers.hung_disk(leader))
    servers.outlast(10_000)
    yield None


def silent_member_behind(
    servers: Servers,
    cleanup: ExitStack,
    balancers: Sequence[Callable[[Processes, Sequence[str]], str]],
    is_noticed: bool = False,
) -> Fault:
    """All open streams go silent. So does every third new call, unless the balancers notice the failure."""
    victim = servers.pick("follower")
    to_victim = Proxy([victim.address])
    cleanup.callback(to_victim.close)
    # Nothing listens on these yet, which leads all streams to the victim.
    to_others = {free_port(): member.address for member in servers.others(victim)}
    targets = [*to_victim.addresses, *(f"127.0.0.1:{port}" for port in to_others)]
    # Each client has its own balancers, so that other clients do not decide which of its calls are lost.
    yield lambda: [start(servers.processes, targets) for start in balancers]
    for port, address in to_others.items():
        relay(servers.processes, port, address)
    if is_noticed:
        to_victim.refuse()
    cleanup.enter_context(servers.failure("hangs", victim))
    yield None


def firewall(servers: Servers, cleanup: ExitStack, resets: bool) -> Fault:
    """It forgets all connections. Calls start when these have been idle for more than 5 s."""
    proxy = Proxy(servers.addresses)
    cleanup.callback(proxy.close)
    yield lambda: proxy.addresses
    proxy.forget(resets)
    servers.outlast(6000)
    yield None


def spoiled_writes(servers: Servers, cleanup: ExitStack, is_late: bool, is_silent: bool) -> Fault:
    """The first attempt of each write gets no response. It arrives in the end, and must change nothing then."""
    interceptor = Interceptor(servers.pick("follower").address, is_late, is_silent)
    cleanup.callback(interceptor.close)
    yield lambda: [interceptor.address]
    interceptor.is_active = True
    yield None
    interceptor.is_active = False
    assert interceptor.spoiled
    before = servers.contents()
    interceptor.deliver()
    # A late claim exists until its client deletes it.
    eventually(lambda: before.items() ^ servers.contents().items(), set())
