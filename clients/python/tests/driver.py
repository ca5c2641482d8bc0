"""Turns the commands of the shared scenarios into calls of the library. See clients/scenarios/README.md."""

import argparse
import asyncio
import contextlib
import functools
import json
import os
import queue
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

import tenure
from tenure import Cause, config, pools, services
from tenure.web_sessions import Content, WebSessions

type Reply = dict[str, object] | None

KINDS: dict[str, tuple[type[Exception], ...]] = {
    "timeout": (tenure.LockTimeout, tenure.ResourceHeld),
    "lost": (tenure.LeaseLost, tenure.LeaseNotFound),
    "invalid": (tenure.InvalidArgument,),
    "unavailable": (tenure.Unavailable, tenure.OutcomeUnknown),
    "permission": (tenure.PermissionDenied, tenure.LoginFailed),
    "other": (Exception,),
}
CAUSES = {
    Cause.REVOKED: "revoked",
    Cause.EXPIRED: "expired",
    Cause.PARENT_ENDED: "parent",
    Cause.LIFETIME_OVER: "lifetime",
    Cause.UNANSWERED: "deadline",
    Cause.REFUSED: "deadline",
}
OUTPUT = threading.Lock()


def emit(event: str, **fields: object) -> None:
    with OUTPUT:
        print(json.dumps({"event": event, **fields}), flush=True)


def now_ns() -> int:
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def background(function: Callable[[], None]) -> None:
    def run() -> None:
        with contextlib.suppress(tenure.Closed):
            function()

    threading.Thread(target=run, daemon=True).start()


def concurrently[T](count: int, function: Callable[[], T]) -> list[T]:
    """The threads of a pool would delay the exit while they wait."""

    def run(result: Future[T]) -> None:
        try:
            result.set_result(function())
        except Exception as error:
            result.set_exception(error)

    results = [Future[T]() for _ in range(count)]
    for result in results:
        background(functools.partial(run, result))
    return [result.result() for result in results]


def existing[T](found: T | None) -> T:
    if found is None:
        raise LookupError("the web session has ended")
    return found


class Recipes:
    """The commands that need no session."""

    def __init__(self, client: tenure.Client) -> None:
        self.client = client
        self.registrations: dict[str, services.Registration] = {}
        self.followers: dict[str, services.Follower] = {}
        self.configs: dict[str, config.Reader] = {}
        self.pools: dict[str, pools.Follower] = {}
        self.slots: dict[int, pools.Slot] = {}
        self.may_finish = threading.Event()
        self.web = functools.cache(lambda namespace: WebSessions(client, namespace=namespace))

    def get(self, key: str) -> Reply:
        found = self.client.get(key)
        return {"value": found.value.decode() if found else None}

    def set(self, key: str, value: str) -> None:
        self.client.put(key, value)

    def set_expiring(self, key: str, value: str, ttl_ms: int) -> None:
        self.client.put(key, value, ttl=ttl_ms / 1000)

    def register(self, service: str, id: str) -> None:
        registration = self.registrations[service] = services.register(self.client, service, "127.0.0.1", 80, id=id)
        if not registration.wait_registered(30):
            raise registration.error or tenure.Unavailable("the instance is not listed")

    def report(self, service: str, healthy: bool) -> None:
        self.registrations[service].report(services.Level.PASSING if healthy else services.Level.CRITICAL)

    def deregister(self, service: str) -> None:
        self.registrations.pop(service).close()

    def discover(self, service: str) -> Reply:
        if service not in self.followers:
            self.followers[service] = services.follow(self.client, service)
        follower = self.followers[service]
        return {"age_ms": int(follower.age * 1000), "ids": [instance.id for instance in follower.healthy()]}

    def config(self, set: str, file: str | None = None) -> Reply:
        if set not in self.configs:
            self.configs[set] = config.follow(self.client, set, copy=file)
        reader = self.configs[set]
        return {"age_ms": int(reader.age * 1000), "current": not reader.problem, "items": reader.latest().to_dict()}

    def web_create(self, user: str, namespace: str = "drivers", idle_ms: int = 1_800_000) -> Reply:
        return {"token": self.web(namespace).create(user, {"count": 0}, idle=idle_ms / 1000)[0]}

    def web_get(self, token: str, namespace: str = "drivers") -> Reply:
        if not (session := self.web(namespace).get(token)):
            return {"user": None, "count": None}
        self.web(namespace).touch(session)
        return {"user": session.user, "count": session.data["count"]}

    def web_increment(self, token: str, namespace: str = "drivers", times: int = 1) -> Reply:
        def increment(content: Content) -> None:
            content.data["count"] += 1

        web = self.web(namespace)
        session = existing(web.get(token))
        return {"count": max(concurrently(times, lambda: existing(web.change(session, increment)).data["count"]))}

    def web_rotate(self, token: str, namespace: str = "drivers") -> Reply:
        web = self.web(namespace)
        return {"token": existing(web.rotate(existing(web.get(token))))[0]}

    def web_end(self, token: str, namespace: str = "drivers") -> None:
        if session := self.web(namespace).get(token):
            self.web(namespace).end(session)

    def web_end_user(self, user: str, namespace: str = "drivers") -> None:
        self.web(namespace).end_all(user)

    def resize(self, name: str, permits: int) -> None:
        self.client.resize(name, permits)

    def lead(self, name: str, ttl_ms: int, linger_ms: int) -> None:
        def work(leadership: tenure.Leadership) -> None:
            emit("leading", name=name, at_ns=now_ns())
            leadership.wait_lost()
            emit("stopping", name=name, at_ns=now_ns())
            time.sleep(linger_ms / 1000)
            emit("stopped", name=name, at_ns=now_ns())

        background(lambda: self.client.lead(name, work, ttl=ttl_ms / 1000))

    def pool_work(self, pool: str, ttl_ms: int, hangs: bool = False, **options: Any) -> None:
        def work(slot: pools.Slot) -> None:
            def report(event: str) -> None:
                emit(event, slot=slot.number, token=slot.token, at_ns=now_ns())

            self.slots[slot.number] = slot
            report("slot_started")
            slot.wait_lost()
            report("slot_stopping")
            if hangs:
                self.may_finish.wait()
            report("slot_ended")

        def run() -> None:
            try:
                pools.work(self.client, pool, work, ttl=ttl_ms / 1000, **options)
            except tenure.TenureError as error:
                emit("pool_failed", message=str(error))

        background(run)

    def slot_finish(self) -> None:
        self.may_finish.set()

    def slot_put(self, slot: int, key: str, value: str) -> None:
        self.slots[slot].put(key, value)

    def pool_set(self, pool: str, slots: int) -> None:
        pools.configure(self.client, pool, slots=slots)

    def pool_holders(self, pool: str) -> Reply:
        if pool not in self.pools:
            self.pools[pool] = pools.follow(self.client, pool)
        return {"addresses": [holder.address if holder else None for holder in self.pools[pool].latest()]}

    def shutdown(self) -> None:
        self.client.close()


class Driver(Recipes):
    def __init__(self, client: tenure.Client) -> None:
        super().__init__(client)
        self.leases: dict[int, tenure.Session] = {}
        self.locks: defaultdict[str, list[tenure.Lock]] = defaultdict(list)
        self.leaderships: dict[str, tenure.Leadership] = {}

    def session(self, ttl_ms: int, holder: str, grace_ms: int = 0) -> Reply:
        return self.use(self.client.grant(tenure.LeaseSpec(ttl_ms / 1000, holder, grace=grace_ms / 1000)))

    def recover(self) -> Reply:
        return self.use(self.current.recover())

    def use(self, session: tenure.Session) -> Reply:
        self.current: tenure.Session = session
        self.leases[session.id] = session
        session.on_at_risk(lambda: emit("risk"))

        def report() -> None:
            session.wait_lost()
            # The cause is missing if the cluster is slow to answer.
            while (loss := session.explain()) and loss.cause is Cause.ENDED:
                time.sleep(0.1)
            if loss and loss.cause is not Cause.RELEASED:
                reason = loss.detail if loss.cause is Cause.REVOKED else ""
                emit("lost", cause=CAUSES.get(loss.cause, "unknown"), reason=reason)

        background(report)
        return {"id": session.id}

    def close(self) -> None:
        self.current.close()

    def lock(self, name: str, timeout_ms: int | None = None, **options: Any) -> Reply:
        timeout = None if timeout_ms is None else timeout_ms / 1000
        lock = self.current.lock(name, timeout=timeout, **options)
        self.locks[name].append(lock)
        lock.on_lost(lambda _: emit("lock_lost", name=name, at_ns=now_ns()))
        return {"token": lock.token}

    def readers(self, name: str, count: int) -> None:
        concurrently(count, lambda: self.lock(name, shared=True))

    def enqueue(self, name: str, **options: Any) -> None:
        def wait() -> None:
            try:
                emit("locked", name=name, **(self.lock(name, **options) or {}))
            except tenure.TenureError as error:
                emit("locked", name=name, message=str(error))

        background(wait)

    def choose(self, name: str, value: str) -> None:
        self.leaderships[name].choose_next(value)

    def reenter(self, name: str) -> Reply:
        self.locks[name].append(self.locks[name][-1].reenter())
        return {"token": self.locks[name][-1].token}

    def unlock(self, name: str) -> None:
        self.locks[name].pop().release()

    def held(self, name: str) -> Reply:
        return {"held": self.locks[name][-1].state is not tenure.State.LOST}

    def put(self, name: str, key: str, value: str) -> None:
        self.locks[name][-1].put(key, value)

    def campaign(self, name: str, value: str) -> Reply:
        self.leaderships[name] = self.current.campaign(name, value)
        return {"token": self.leaderships[name].token}

    def resign(self, name: str) -> None:
        self.leaderships.pop(name).resign()

    def observe(self, name: str) -> None:
        def report() -> None:
            for leader in self.client.observe(name):
                emit("leader", name=name, value=leader.value.decode() if leader else None)

        background(report)

    def grant(self, count: int, ttl_ms: int, parent: int | None = None, resource: str | None = None) -> Reply:
        spec = tenure.LeaseSpec(
            ttl_ms / 1000 or None, parent=self.leases[parent] if parent else None, resource=resource
        )
        sessions = []
        for result in self.client.grant_many([spec] * count):
            if isinstance(result, tenure.TenureError):
                raise result
            sessions.append(result)
        self.leases.update((session.id, session) for session in sessions)

        def report() -> None:
            living = set(sessions)
            while living:
                time.sleep(0.1)
                for session in [session for session in living if session.loss]:
                    living.remove(session)
                    emit("lease_lost", id=session.id)

        background(report)
        return {"ids": [session.id for session in sessions]}

    def revoke(self, id: int) -> None:
        self.client.revoke([self.leases[id]])

    def burst(self, key: str, count: int) -> None:
        # As many threads would be too many. This client for asyncio has the same loop and connections.
        twin = object.__new__(tenure.aio.Client)
        vars(twin).update(vars(self.client))

        async def read() -> None:
            await asyncio.gather(*(twin.get(key) for _ in range(count)), return_exceptions=True)

        asyncio.run(read())

    def watch(self, prefix: str) -> None:
        watch = self.client.watch(prefix, prefix=True)

        def report() -> None:
            try:
                for event in watch:
                    emit("change", key=event.kv.key.decode(), value=event.kv.value.decode())
            except tenure.TenureError as error:
                emit("change", message=str(error))

        background(report)

    def cache(self, prefix: str, max_age_ms: int = 10_000, strict: bool = False) -> None:
        self.copy = self.client.cache(prefix, max_age=max_age_ms / 1000, strict=strict)

    def cached(self, key: str) -> Reply:
        found = self.copy.get(key)
        return {"value": found.value.decode() if found else None}

    def fill(self, key: str, value: str, ttl_ms: int) -> Reply:
        return {"value": self.copy.get_or_fill(key, lambda: value, ttl=ttl_ms / 1000).decode()}

    def work(self, name: str, key: str, ttl_ms: int, holder: str) -> None:
        def forever() -> None:
            session = None
            while True:
                try:
                    if session is None or session.loss:
                        session = self.client.session(ttl_ms / 1000, holder=holder)
                    with session.lock(name) as lock:
                        try:
                            self.increment(lock, key)
                        finally:
                            emit("released", token=lock.token, at_ns=now_ns())
                except tenure.TenureError:
                    time.sleep(0.05)

        background(forever)

    def increment(self, lock: tenure.Lock, key: str) -> None:
        from_ns = now_ns()
        for _ in range(3):
            at_ns, left = now_ns(), lock.remaining
            if not left:
                return
            emit("held", token=lock.token, from_ns=from_ns, at_ns=at_ns, until_ns=at_ns + int(left * 1e9))
            found = self.client.get(key)
            value = int(found.value) + 1 if found else 1
            time.sleep(0.01)
            try:
                lock.put(key, str(value))
                outcome = "applied"
            except tenure.TenureError as error:
                outcome = "refused" if isinstance(error, tenure.LockLost | tenure.Unavailable) else "unknown"
            emit("increment", token=lock.token, value=value, outcome=outcome)


def main() -> None:
    parser = argparse.ArgumentParser()
    for flag in "--endpoints", "--cacert", "--cert", "--key", "--user", "--password", "--release-on-exit":
        parser.add_argument(flag)
    parser.add_argument("--close-timeout-ms", type=int, default=10_000)
    flags = parser.parse_args()
    tls = tenure.Tls(flags.cacert, flags.cert, flags.key) if flags.cacert else None
    close_timeout = flags.close_timeout_ms / 1000
    client = tenure.Client(
        flags.endpoints,
        tls=tls,
        user=flags.user,
        password=flags.password,
        close_timeout=close_timeout,
        release_on_exit=bool(flags.release_on_exit),
    )
    driver = Driver(client)

    def run() -> None:
        while True:
            command: dict[str, Any] = json.loads(lines.get())
            try:
                emit("ok", **(getattr(driver, command.pop("op"))(**command) or {}))
            except Exception as error:
                kind = next(kind for kind, classes in KINDS.items() if isinstance(error, classes))
                emit("error", kind=kind, message=str(error))

    # The input can end while a command waits.
    lines: queue.SimpleQueue[str] = queue.SimpleQueue()
    background(run)
    for line in sys.stdin:
        lines.put(line)
    # A normal exit would wait for the locks that the scenario has left. No line of output may be cut off.
    with OUTPUT:
        os._exit(0)


if __name__ == "__main__":
    main()
