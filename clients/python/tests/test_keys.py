"""Keys, transactions, watches, caches, and wrong arguments."""

import asyncio
import contextlib
import itertools

import pytest
from conftest import until
from test_locks import run

import tenure
from tenure import Compare, Delete, Get, LeaseSpec, Put


def test_keys(client):
    first = client.put("a/1", "é")
    client.put(b"a/\xff", b"\0")
    client.put("a0", "outside")
    client.put("a/1", "new")
    assert client.get("a/1", revision=first) == tenure.KeyValue(b"a/1", "é".encode(), first, first, 1, 0)
    assert [kv.value for kv in client.get_prefix("a/")] == [b"new", b"\0"]
    assert len(client.get_prefix(b"a/\xff")) == len(client.get_prefix("", limit=1)) == 1
    assert client.delete("a/", prefix=True) == 2
    assert client.get("a/1") is None
    with pytest.raises(tenure.LeaseNotFound):
        client.put("a", "b", lease=7)


def test_transactions(client):
    create = {"when": [Compare.version("k", "==", 0)], "then": [Put("k", "1")], "otherwise": [Get("k")]}
    created, repeated = client.txn(**create), client.txn(**create)
    assert created.succeeded and not repeated.succeeded and repeated.reads[0][0].value == b"1"
    when = [Compare.value("k", "!=", "2"), Compare.mod_revision("k", "<", created.revision + 1)]
    assert client.txn(when=when, then=[Delete("k")]).deleted == 1


def test_a_slow_reader_of_a_watch_misses_nothing(client, monkeypatch):
    monkeypatch.setattr("tenure._watch.BACKLOG_MAX", 3)
    with client.watch("w/", prefix=True) as watch:
        revisions = [client.put(f"w/{n}", "") for n in range(30)]
        client.delete("w/0")
        assert [next(watch).kv.mod_revision for _ in revisions] == revisions
        assert next(watch).deleted
    assert list(watch) == []


def test_a_watch_reports_a_compaction(client, server):
    old = client.put("k", "1")
    server.cli("compact", str(client.put("k", "2")))
    with pytest.raises(tenure.Compacted):
        next(client.watch("k", start_revision=old))


def test_a_cache_follows_its_prefix(client):
    client.put("flags/a", "1")
    with client.cache("flags/") as cache:
        assert cache.get("flags/a").value == b"1"
        client.txn(then=[Delete("flags/a"), Put("flags/b", "2")])
        until(lambda: cache.get("flags/a") is None)
        assert [kv.key for kv in cache.get_prefix("flags/")] == [b"flags/b"]
        elsewhere = client.put("other", "")
        cache.refresh()
        assert cache.revision >= elsewhere
        with pytest.raises(tenure.InvalidArgument, match="only keys that begin with"):
            cache.get("other")
    with pytest.raises(tenure.Closed):
        cache.get("flags/b")


@pytest.mark.parametrize(
    ("call", "words"),
    [
        (lambda c: c.put("", "v"), "must not be empty"),
        (lambda c: c.put("k", 5), "str or bytes"),
        (lambda c: c.put("k", "v", lease=c.session()), "`id` of a session"),
        (lambda c: c.put("k", bytes(1_600_000)), "too large"),
        (lambda c: c.txn(then=Put("k", "v")), "must be a list"),
        (lambda c: Compare.value("k", "=", "v"), "operator"),
        (lambda c: c.session(0), "at least 0.1"),
        (lambda c: c.session(float("nan")), "at least 0.1"),
        (lambda c: c.session(float("inf")), "at most"),
        (lambda c: c.session(holder="x" * 300), "256"),
        (lambda c: c.grant(LeaseSpec(None)), "parent"),
        (lambda c: c.grant(LeaseSpec(parent=5)), "must be a session"),
        (lambda c: c.revoke([5]), "must be a session"),
        (lambda c: c.revoke(c.session()), "must be a list"),
        (lambda c: c.grant_many(None), "must be a list"),
        (lambda c: c.get("\udc80"), "surrogate"),
        (lambda c: c.session(holder="\udc80"), "surrogate"),
        (lambda c: c.session().close("\udc80"), "surrogate"),
        (lambda c: c.leases(holder="\udc80"), "surrogate"),
        (lambda c: tenure.Client(user="a", password="\udc80"), "surrogate"),
        (lambda c: tenure.Client(tls=tenure.Tls(ca=5)), "paths of files"),
        (lambda c: c.lock("", timeout=10**400), "is empty"),
        (lambda c: c.lock(""), "is empty"),
        (lambda c: c.lock("a\0b"), "zero byte"),
        (lambda c: c.lock("a", timeout=-1), "timeout"),
        (lambda c: c.session().campaign("a", b"\0x"), "zero byte"),
        (lambda c: c.cache("a", max_age="1s"), "number of seconds"),
        (lambda c: c.cache("", strict=True), "not empty"),
        (lambda c: c.cache("a").get_or_fill("a", "page", ttl=1), "expected a function"),
        (lambda c: c.lock("a", permits=0), "permits must be"),
        (lambda c: c.lock("a", ephemeral=True), "Pass `permits`"),
        (lambda c: tenure.Client("127.0.0.1:1", close_timeout=-1), "close_timeout"),
        (lambda c: c.lock("a", permits=2, shared=True), "only one of both"),
        (lambda c: c.put("k", "v", ttl=0), "at least 0.1"),
        (lambda c: c.put("k", "v", ttl=1, lease=7), "only one of both"),
        (lambda c: c.grant(LeaseSpec(adapt=(30, 4))), "the longest ttl"),
        (lambda c: c.grant(LeaseSpec(adapt=4)), "like \\(4, 30\\)"),
        (lambda c: c.grant(LeaseSpec(None, parent=c.session())).set_ttl(5), "has no ttl"),
        (lambda c: c.session().recover(), "grace period"),
        (lambda c: c.session().on_lost(None), "expected a function"),
        (lambda c: c.leases(ids=[]), "at least one ID"),
        (lambda c: c.lead("", print), "is empty"),
        (lambda c: tenure.Client("127.0.0.1:1", tls=tenure.Tls(tenure.__file__)), "not a PEM file"),
        (lambda c: tenure.Client([]), "endpoints"),
        (lambda c: tenure.Client("localhost"), "HOST:PORT"),
        (lambda c: tenure.Client("127.0.0.1:1", user="a"), "both"),
        (lambda c: tenure.Client("http://127.0.0.1:1", tls=tenure.Tls()), "https"),
        (lambda c: tenure.Client("127.0.0.1:1", tls=tenure.Tls(__file__ + ".missing")), "cannot read"),
    ],
)
def test_wrong_arguments(client, call, words):
    with pytest.raises(tenure.InvalidArgument, match=words):
        call(client)


def test_a_cache_catches_up_beside_watches_that_start_in_the_future(client):
    with client.cache("c/") as cache, client.watch("w", start_revision=2**40), client.lock("a", ttl=60) as lock:
        cache.refresh()
        assert cache.revision >= lock.token
        stream = cache._mirror._watches._feed.stream
    until(lambda: not stream.is_open)


def test_timeouts_neither_lose_nor_reorder_events(client, server):
    async def scenario(aio):
        watch, values = await aio.watch("k"), []
        writing = asyncio.create_task(asyncio.to_thread(lambda: [client.put("k", str(at)) for at in range(500)]))
        for attempt in itertools.count():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(attempt % 8 / 10_000):
                    values.append(int((await anext(watch)).kv.value))
            if len(values) == 500:
                break
        await writing
        assert values == list(range(500))

    run(server, scenario)
