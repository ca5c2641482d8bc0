"""Strict caches and computed values."""

import asyncio
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import Cluster, until
from test_locks import run

import tenure
from tenure._caches.mirror import Mirror


def holders(client):
    return client.leases(holder=client._core.holder)


def test_a_strict_cache_has_each_acknowledged_write(client, server):
    with pytest.raises(tenure.Refused, match="does not allow strict caches"):
        client.cache("strict/", strict=True)
    client.allow_caches("strict/")
    with server.client() as reader, reader.cache("strict/", strict=True) as cache:
        for number in range(100):
            client.put("strict/k", str(number))
            assert cache.get("strict/k").value == str(number).encode()
        until(cache._mirror.is_fresh)
        (lease,) = holders(client)
        server.cli("lease", "revoke", hex(lease.id))
        until(lambda: [each.id for each in holders(client)] not in ([], [lease.id]))
        client.delete("strict/k")
        assert cache.get("strict/k") is None
        until(cache._mirror.is_fresh)
    assert holders(client) == []


def test_a_strict_cache_fails_in_an_outage_and_asks_a_full_store(tmp_path):
    with Cluster(tmp_path, flags=["--quota-backend-bytes=1000000"]) as cluster, cluster.client() as client:
        client.allow_caches("k")
        cache = client.cache("k", strict=True)
        cluster.pause()
        until(lambda: not cache._mirror.is_fresh())
        client._core.cluster.timeout = 0.1
        with pytest.raises(tenure.Unavailable):
            cache.get("k")
        client._core.cluster.timeout = 60
        cluster.resume()
        client.put("k", "v")
        with pytest.raises(tenure.StoreFull):
            for number in range(4):
                client.put(f"big{number}", bytes(300_000))
        with pytest.raises(tenure.StoreFull):
            client.put("expiring", "v", ttl=60)
        late = client.cache("k", strict=True)
        assert late.get("k").value == b"v"
        client.delete("k")
        assert late.get("k") is None and cache.get("k") is None


def test_one_caller_computes_a_value(client, server):
    runs, may_end = [], threading.Event()

    def compute():
        runs.append(None)
        may_end.wait()
        return "page"

    with server.client() as other, ThreadPoolExecutor(8) as pool:
        caches = [client.cache("p/"), other.cache("p/")] * 4
        callers = [pool.submit(cache.get_or_fill, "p/1", compute, ttl=600) for cache in caches]
        until(lambda: runs)
        assert caches[0].get("p/1") is None
        may_end.set()
        assert {caller.result() for caller in callers} == {b"page"} and len(runs) == 1
    assert [lease.ttl for lease in client.leases(key_prefix="p/1")] == [600]


def test_a_computation_that_fails_or_is_out_of_date_stores_nothing(client):
    cache = client.cache("p/")
    with pytest.raises(ZeroDivisionError):
        cache.get_or_fill("p/1", lambda: 1 / 0, ttl=600)
    with pytest.raises(tenure.InvalidArgument, match="str or bytes"):
        cache.get_or_fill("p/1", dict, ttl=600)

    assert cache.get_or_fill("p/1", lambda: client.delete("p/1") and "own", ttl=600) == b"own"
    assert not client.get("p/1")
    assert cache.get_or_fill("p/1", lambda: client.put("p/1", "newer") and "own", ttl=600) == b"newer"


def test_a_computation_cannot_wait_for_its_own_key(client, server):
    fails = pytest.raises(tenure.LockTimeout, match="forever")

    async def scenario(aio):
        async with aio.cache("p/") as cache:
            with fails:
                await cache.get_or_fill("p/3", lambda: cache.get_or_fill("p/3", str, ttl=60), ttl=60)

    cache, other = client.cache("p/"), client.cache("p/")
    with fails:
        cache.get_or_fill("p/1", lambda: other.get_or_fill("p/1", str, ttl=60), ttl=60)
    assert cache.get_or_fill("p/1", lambda: cache.get_or_fill("p/2", lambda: "page", ttl=60), ttl=60) == b"page"
    run(server, scenario)


def test_a_cancelled_computation_passes_to_the_next_task(client, server):
    async def scenario(aio):
        has_begun = asyncio.Event()

        async def hang():
            has_begun.set()
            await asyncio.Event().wait()

        async with aio.cache("p/") as cache:
            first = asyncio.create_task(cache.get_or_fill("p/1", hang, ttl=60))
            await has_begun.wait()
            first.cancel()
            assert await cache.get_or_fill("p/1", lambda: asyncio.sleep(0, "page"), ttl=60) == b"page"

    run(server, scenario)


def test_a_cache_notices_data_that_is_replaced_before_its_first_watch(tmp_path, monkeypatch):
    follow, is_replaced = Mirror._follow, asyncio.Event()

    async def follow_later(mirror):
        await is_replaced.wait()
        await follow(mirror)

    monkeypatch.setattr(Mirror, "_follow", follow_later)
    with Cluster(tmp_path) as cluster, cluster.client() as client:
        client.put("c/k", "old")
        cache = client.cache("c/", max_age=600)
        cluster.stop()
        shutil.rmtree(cluster.data_dir(cluster.members[0]))
        cluster.start()
        cluster.cli("put", "c/k", "new")
        client._runner.post(is_replaced.set)
        until(lambda: cache.get("c/k").value == b"new")


def test_a_strict_cache_without_a_lease_never_answers_from_its_copy(client, monkeypatch):
    async def refuse(_):
        raise tenure.StoreFull

    monkeypatch.setattr("tenure._caches.strict.StrictLease._grant", refuse)
    monkeypatch.setattr(Mirror, "_run", lambda _: asyncio.Event().wait())
    client.put("c/k", "old")
    with client.cache("c/", strict=True) as cache:
        client.put("c/k", "new")
        client.put("c/marked", b"\0filling")
        assert cache.get_prefix("c/") == [cache.get("c/k")] == [client.get("c/k")]
        assert cache.get_or_fill("c/missing", lambda: "", ttl=60) == b""
        assert cache.get_or_fill("c/k", str, ttl=60) == b"new"
        assert cache.get_or_fill("c/marked", lambda: "v", ttl=60) == b"v"


def test_a_fill_replaces_a_mark_that_would_never_expire(client):
    client.put("c/k", b"\0filling")
    with client.cache("c/") as cache:
        assert cache.get_or_fill("c/k", lambda: "v", ttl=60) == b"v"
