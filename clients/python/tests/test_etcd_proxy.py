"""Watches behind etcd's gRPC proxy, which chooses its own watch IDs and confirms watches in any order."""

import asyncio
import os

import pytest
from conftest import TIMEOUT, Cluster, until
from ports import free_address

import tenure.aio


@pytest.fixture
def proxy(tmp_path):
    if not (etcd := os.environ.get("ETCD_BIN")):
        pytest.skip("set ETCD_BIN, or run test.sh")
    with Cluster(tmp_path) as server:
        address = free_address()
        flags = [f"--endpoints={server.endpoints}", f"--listen-addr={address}", f"--advertise-client-url={address}"]
        server.processes.start("proxy", etcd, "grpc-proxy", "start", *flags)
        yield address


def test_each_watch_gets_its_own_events(proxy):
    async def main():
        async with asyncio.timeout(TIMEOUT), tenure.aio.Client(proxy, timeout=TIMEOUT) as client:
            await client.get("ready")
            keys = [b"k%d" % n for n in range(30)]
            watches = await asyncio.gather(*(client.watch(key) for key in keys))
            while keys:
                await client.txn(then=[tenure.Put(key, "") for key in keys])
                for key, watch in zip(keys, watches, strict=True):
                    assert (await anext(watch)).kv.key == key
                # This must not cancel another watch.
                await watches.pop(0).close()
                keys.pop(0)

    asyncio.run(main())


def test_pings_disturb_no_watch(proxy, wiretap, hasty_streams):
    with tenure.Client(proxy, timeout=TIMEOUT) as client:
        client.get("ready")
        watches = {b"a": client.watch("a")}
        wiretap.silence("Watch/Watch")
        assert client.put("a", "v") == next(watches[b"a"]).kv.mod_revision
        until(lambda: wiretap.ping_count() > 3)
        watches |= {key: client.watch(key) for key in (b"b", b"c")}
        for key, watch in watches.items():
            client.put(key, "v")
            assert next(watch).kv.key == key


def test_writes_have_no_id(proxy, wiretap):
    with tenure.Client(proxy, timeout=TIMEOUT) as client:
        client.put("k", "v")
        assert client.get("k").version == 1 and not wiretap.writes()
