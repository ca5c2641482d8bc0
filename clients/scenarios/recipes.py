"""What programs do with each recipe, and what they must see.

A recipe is a generator with three steps. It prepares while the cluster is healthy, acts as soon as the fault has begun,
and checks the results while the fault lasts.
"""

import json
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from applications import Application
from drivers import DEADLINE_SECONDS, Driver
from servers import Servers

type Steps = Iterator[None]

# The default of the libraries.
TTL_MS = 10_000
HOUR_MS = 3_600_000


@dataclass
class Pair:
    """Two clients in one language. The follower makes no calls during the fault, so its streams must notice it."""

    servers: Servers
    language: str
    writer: Driver
    follower: Driver
    handover_seconds: list[float] = field(default_factory=list)

    def key(self, name: str) -> str:
        return f"shop/{self.language}/{name}"

    def expect_handover(self, name: str, released: float) -> None:
        event = self.follower.expect("locked", name=name)
        assert "token" in event, f"{self.follower}: {event}"
        self.handover_seconds.append(event["received"] - released)


def eventually(read: Callable[[], object], expected: object) -> None:
    deadline = time.monotonic() + DEADLINE_SECONDS
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"still {found!r:.200} instead of {expected!r:.200}"
        time.sleep(0.2)


def waiter(pair: Pair) -> Steps:
    name = pair.key("awaited")
    lease = pair.servers.hold(name)
    pair.follower.call("enqueue", name=name)
    pair.servers.wait_for_length(name, 2)
    yield
    released = time.monotonic()
    pair.servers.revoke(lease)
    yield
    pair.expect_handover(name, released)


def broken_lock(pair: Pair) -> Steps:
    name = pair.key("broken")
    pair.follower.call("lock", name=name)
    [lease] = pair.servers.queue(name)
    yield
    pair.servers.delete(f"{name}/{lease:x}")
    yield
    pair.follower.expect("lock_lost", name=name)


def watch(pair: Pair) -> Steps:
    key = pair.key("watched/key")
    pair.follower.call("watch", prefix=pair.key("watched/"))
    pair.servers.put(key, "old")
    pair.follower.expect("change", value="old")
    yield
    pair.servers.put(key, "new")
    yield
    pair.follower.expect("change", value="new")
    # `Servers.put` can write more than once.
    eventually(lambda: len(pair.follower.events("change")) - pair.servers.get(key)[1], 0)


def configuration(pair: Pair) -> Steps:
    def read() -> object:
        reply = pair.follower.call("config", set=pair.language)
        return reply["items"], reply["current"]

    pair.servers.put(f"/config/{pair.language}", json.dumps({"color": "red"}))
    eventually(read, ({"color": "red"}, True))
    yield
    pair.servers.put(f"/config/{pair.language}", json.dumps({"color": "blue"}))
    yield
    eventually(read, ({"color": "blue"}, True))


def lock(pair: Pair, name: str = "lock", **kind: object) -> Steps:
    name = pair.key(name)
    pair.writer.call("lock", name=name, **kind)
    pair.follower.call("enqueue", name=name, **kind)
    pair.servers.wait_for_length(name, 2)
    yield
    released = time.monotonic()
    pair.writer.call("unlock", name=name)
    pair.writer.call("lock", name=f"{name}-next", **kind)
    yield
    pair.expect_handover(name, released)


def semaphore(pair: Pair) -> Steps:
    return lock(pair, "semaphore", permits=1)


def election(pair: Pair) -> Steps:
    name = pair.key("election")
    pair.writer.call("campaign", name=name, value="first")
    pair.follower.call("observe", name=name)
    pair.follower.expect("leader", value="first")
    yield
    pair.writer.call("resign", name=name)
    pair.writer.call("campaign", name=name, value="second")
    yield
    pair.follower.expect("leader", value="second")


def resource(pair: Pair) -> Steps:
    name = pair.key("resource")
    yield
    [lease] = pair.writer.call("grant", count=1, ttl_ms=HOUR_MS, resource=name)["ids"]
    assert pair.servers.queue(name) == [lease]
    pair.writer.call("revoke", id=lease)
    yield
    assert not pair.servers.queue(name)


def expiring_key(pair: Pair) -> Steps:
    key = pair.key("expiring")
    yield
    for value in ("first", "second"):
        pair.writer.call("set_expiring", key=key, value=value, ttl_ms=HOUR_MS)
    assert pair.writer.call("get", key=key)["value"] == "second"
    yield
    assert pair.servers.get(key) == ("second", 2)


def own_writes(pair: Pair) -> Steps:
    name, key = pair.key("guard"), pair.key("own")
    pair.writer.call("lock", name=name)
    yield
    pair.writer.call("set", key=key, value="plain")
    pair.writer.call("put", name=name, key=key, value="guarded")
    yield
    assert pair.servers.get(key) == ("guarded", 2)


def cache(pair: Pair) -> Steps:
    key = pair.key("cache/key")
    for driver in (pair.writer, pair.follower):
        driver.call("cache", prefix=pair.key("cache/"), max_age_ms=HOUR_MS)
    yield
    for value in ("computed", "unused"):
        assert pair.writer.call("fill", key=key, value=value, ttl_ms=HOUR_MS)["value"] == "computed"
    yield
    eventually(lambda: pair.follower.call("cached", key=key)["value"], "computed")
    assert pair.servers.get(key) == ("computed", 2), "one write for the placeholder, and one for the value"


def service_names(language: str) -> list[str]:
    return [f"{language}-{verb}" for verb in ("stays", "fails", "leaves", "joins")]


def services(pair: Pair) -> Steps:
    stays, fails, leaves, joins = names = service_names(pair.language)

    def listed() -> list[str]:
        return [each for name in names for each in pair.follower.call("discover", service=name)["ids"]]

    for name in (stays, fails, leaves):
        pair.writer.call("register", service=name, id=name)
    eventually(listed, [stays, fails, leaves])
    yield
    pair.writer.call("deregister", service=leaves)
    pair.writer.call("register", service=joins, id=joins)
    pair.writer.call("report", service=fails, healthy=False)
    yield
    eventually(listed, [stays, joins])
    assert [pair.servers.get(f"/services/{name}/{name}")[1] for name in names] == [1, 2, 0, 1]


def web_sessions(pair: Pair) -> Steps:
    call, user = pair.writer.call, pair.language
    old = call("web_create", user=user)["token"]
    yield
    first = call("web_create", user=user)["token"]
    assert call("web_increment", token=first)["count"] == 1
    second = call("web_rotate", token=first)["token"]
    call("web_end", token=old)
    yield
    sessions = [call("web_get", token=token) for token in (old, first, second)]
    assert [(each["user"], each["count"]) for each in sessions] == [(None, None), (None, None), (user, 1)]
    assert len(pair.servers.claims(f"/web-sessions/drivers/sessions-by-user/{user}")) == 1


def maps(pair: Pair) -> Steps:
    call, name = pair.writer.call, pair.key("map/")
    yield
    assert call("map_add", map=name, key="kept", value="first", ttl_ms=HOUR_MS)["done"]
    assert call("map_replace", map=name, key="kept", expected="first", value="second")["done"]
    call("map_put", map=name, key="removed", value="any", ttl_ms=HOUR_MS)
    assert call("map_remove", map=name, key="removed")["done"]
    yield
    assert [call("map_get", map=name, key=key)["value"] for key in ("kept", "removed")] == ["second", None]


def strict_cache(pair: Pair, driver: Driver) -> Steps:
    prefix, key = pair.key("strict/"), pair.key("strict/key")
    pair.servers.tenure("cache", "allow", prefix)
    pair.servers.put(key, "old")
    driver.call("cache", prefix=prefix, strict=True)
    yield
    pair.servers.put(key, "new")
    assert driver.call("cached", key=key)["value"] == "new"
    yield


def plain_put(pair: Pair, driver: Driver) -> Steps:
    """The driver has no lease and no watch, so its connections are idle."""
    key = pair.key("plain")
    driver.call("set", key=key, value="old")
    yield
    driver.call("set", key=key, value="new")
    yield
    assert pair.servers.get(key) == ("new", 2)


def visits(servers: Servers, application: Application) -> Steps:
    request, user = application.request, application.name
    request(f"POST /login?user={user}")
    assert request("POST /count") == "1"
    yield
    assert request("POST /count") == "2"
    assert request("GET /user") == f"{user} 2"
    cookies = application.cookies.copy()
    request("POST /logout")
    application.cookies = cookies
    request("GET /user", status=401)
    request(f"POST /login?user={user}")
    assert request("POST /count") == "1"
    yield
    assert request("GET /user") == f"{user} 1"
    assert len(servers.claims(f"/web-sessions/shop/sessions-by-user/{user}")) == 1


def scheduled_runs(servers: Servers, application: Application) -> Steps:
    often, rarely = "POST /run?task=often&at_least_ms=0", f"POST /run?task=rarely&at_least_ms={HOUR_MS // 2}"
    assert application.request(often) == "ran"
    yield
    assert [application.request(run) for run in (often, often, rarely, rarely)] == ["ran", "ran", "ran", "skipped"]
    yield
    assert not servers.queue("shedlock/often")
    [lease] = servers.live(servers.queue("shedlock/rarely"))
    assert int(lease["ttl_ms"]) <= HOUR_MS // 2, "the lock must not stay for lockAtMostFor"


# In these, only the scenario acts.
FOLLOWING = [waiter, broken_lock, watch, configuration]
WRITING: list[Callable[[Pair], Steps]] = [
    expiring_key,
    own_writes,
    web_sessions,
    lock,
    semaphore,
    election,
    resource,
    cache,
    services,
]
