"""Calls and streams that go silent on a connection that works, and slow ones that only seem silent."""

import asyncio
import math
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, Cluster, until
from wiretap import Tapped

import tenure
from tenure import config, services
from tenure._net.http2 import Connection
from tenure._runtime.clock import now
from tenure._watch import Watch


def test_logins_reads_and_renewals_are_sent_again(server, wiretap):
    # An attempt would time out only after the end of the test.
    with server.client(600, user="shop", password="secret") as client:
        for method in "Authenticate", "Txn":
            wiretap.spoil(method, Tapped.silence)
            assert client.get("missing") is None
        session = client.session(600)
        session.set_ttl(601)
        wiretap.silence("KeepAlive")
        session.set_ttl(602)
        until(lambda: [one.is_silent for one in wiretap.calls("KeepAlive") if one.call.is_open] == [False])


def test_later_copies_use_a_new_connection(server, wiretap):
    wiretap.on_call = lambda tapped: tapped.call.connection is wiretap.calls()[0].call.connection and tapped.silence()
    with server.client(600) as client:
        assert client.get("missing") is None


def test_watches_observers_and_holders_leave_a_silent_stream(client, wiretap, hasty_streams):
    lock, watch, leaders = client.lock("a", ttl=600), client.watch("k"), client.observe("a")
    assert next(leaders)
    wiretap.silence("Watch/Watch")
    wiretap.spoil("Watch/Watch", Tapped.silence)
    with ThreadPoolExecutor() as pool:
        leader = pool.submit(next, leaders)
        revisions = [client.put("k", "v") for _ in range(2)]
        client.delete(lock.key)
        assert [next(watch).kv.mod_revision for _ in revisions] == revisions
        assert lock.wait_lost(TIMEOUT) and leader.result() is None


def test_new_watches_leave_a_silent_stream(client, wiretap):
    for watch in lambda: client.watch("k"), client.watch_leases:
        wiretap.spoil("/Watch", Tapped.silence)
        watch().close()


def test_a_cache_is_loaded_again_if_all_its_streams_are_silent(server, wiretap):
    with server.client(3) as client, client.cache("silent/", max_age=600) as cache:
        until(lambda: wiretap.calls("Watch/Watch"))
        wiretap.on_call = lambda tapped: tapped.method.endswith("Watch/Watch") and tapped.silence()
        wiretap.silence("Watch/Watch")
        assert cache.get_or_fill("silent/key", lambda: "computed", ttl=600) == b"computed"


def test_a_stream_that_only_answers_pings_stays_open(client, wiretap, hasty_streams, monkeypatch):
    for module in "_watch", "_net.watch_stream":
        monkeypatch.setattr(f"tenure.{module}.RESPONSE_TIMEOUT", TIMEOUT)
    # As with etcd, the stream gets no heartbeats.
    monkeypatch.setattr("tenure._net.watch_stream.WatchStream._send", lambda self, request: self.stream.send(request))
    with client.watch("k", start_revision=client.put("other", "v") + 1) as watch:
        until(lambda: wiretap.ping_count() > 2)
        assert client.put("k", "v") == next(watch).kv.mod_revision
    assert len(wiretap.calls("Watch/Watch")) == 1


def test_a_waiter_does_not_depend_on_its_watch(client, monkeypatch):
    watched = []

    async def never(_, spans, *__):
        watched.append(len(spans))
        await asyncio.Event().wait()

    monkeypatch.setattr("tenure._watch.Watches.changed", never)
    monkeypatch.setattr("tenure._locks.claim.REREAD_INTERVAL", 0.1)
    with ThreadPoolExecutor() as pool, client.lock("a", ttl=600) as holder:
        waiter = pool.submit(client.lock, "a", ttl=600, timeout=TIMEOUT)
        until(lambda: 2 in watched)
    with waiter.result() as lock:
        assert lock.token > holder.token


def test_a_silent_watch_of_leases_reports_a_gap(client, wiretap, hasty_streams):
    session = client.session(600)
    with client.watch_leases(ids=[session.id]) as watch:
        wiretap.silence("Leases/Watch")
        session.close()
        changes = next(watch)
        assert changes.has_gap and [lease.id for lease in changes.leases or next(watch).leases] == [session.id]


def test_heartbeats_are_neither_changes_nor_backlog(client, wiretap, monkeypatch):
    monkeypatch.setattr("tenure._leases.table.RESPONSE_TIMEOUT", TIMEOUT)
    session = client.session(600)
    with client.watch_leases(ids=[session.id]) as watch:
        (call,) = (one.call for one in wiretap.calls("Leases/Watch") if one.call.is_open)
        opened_at = now()
        with monkeypatch.context() as patch:
            patch.setattr("tenure._leases.table.BACKLOG_MAX", 0)
            until(lambda: opened_at < call.heard_at < now() - 1)
        assert call.is_open
        session.close()
        assert next(watch).leases[0].id == session.id


def test_a_quiet_watch_of_leases_stays_open_without_heartbeats(client, wiretap, hasty_streams, monkeypatch):
    monkeypatch.setattr("tenure._leases.table.RESPONSE_TIMEOUT", 0.1)
    wiretap.on_call = lambda tapped: tapped.metadata.clear()
    session = client.session(600)
    with client.watch_leases(ids=[session.id]) as watch:
        opened_at = now()
        until(lambda: now() > opened_at + 1)
        session.close()
        assert not next(watch).has_gap


def test_a_list_leaves_a_silent_watch_of_leases(client, wiretap, hasty_streams, revoke_leftovers):
    session = client.grant(tenure.LeaseSpec(2, grace=600, keys={"/services/web/a": '{"address": "db"}'}))
    with services.follow(client, "web") as web:
        wiretap.silence("Leases/Watch")
        session.detach()
        until(lambda: web.latest()[0].state is services.State.LATE)


def test_a_list_that_misses_a_late_lease_is_not_confirmed(client, wiretap, monkeypatch, revoke_leftovers):
    def is_late():
        confirmed_at, state = now() - web.age, web.latest()[0].state
        assert state is services.State.LATE or confirmed_at < late_at
        return state is services.State.LATE

    monkeypatch.setattr("tenure._recipes.following.CHECK_PAUSE", 0.1)
    monkeypatch.setattr("tenure._leases.table.HEARTBEAT_INTERVAL", 600)
    session = client.grant(tenure.LeaseSpec(2, grace=600, keys={"/services/web/a": '{"address": "db"}'}))
    with services.follow(client, "web") as web:
        wiretap.silence("Leases/Watch")
        session.detach()
        until(lambda: client.leases(ids=[session.id])[0].state is tenure.LeaseState.LATE)
        late_at = now()
        until(is_late)


def test_a_quiet_list_does_not_poll(client, wiretap):
    read_at = []
    wiretap.on_call = lambda call: call.method.endswith("Leases/List") and read_at.append(now())
    with services.follow(client, "web") as web:
        until(lambda: now() - web.age > read_at[-1] + 1)


def test_quiet_copies_are_confirmed(client, monkeypatch):
    monkeypatch.setattr("tenure._recipes.following.CHECK_PAUSE", 0.1)
    monkeypatch.setattr("tenure._recipes.following._LAG_MAX", 600)
    client.put("/config/shop", "{}")
    with config.follow(client, "shop") as shop, services.follow(client, "web") as web:
        for _ in range(2):
            since = now()
            until(lambda since=since: now() - max(shop.age, web.age) > since)
            client.put("other", "v")


@pytest.mark.parametrize("extra_count", [0, 1, 2], ids=["lower", "equal", "higher"])
def test_a_read_of_replaced_data_confirms_no_copy(tmp_path, wiretap, monkeypatch, extra_count):
    def write(version, extra_count):
        with cluster.client() as writer:
            writer.put("/config/shop", f'{{"version": "{version}"}}')
            writer.put(f"/services/web/{version}", '{"address": "db"}')
            for _ in range(extra_count):
                writer.put("other", "v")

    def are_new():
        copies = (now() - shop.age, shop.latest()["version"]), (now() - web.age, web.latest()[0].id)
        assert all(version == "new" or confirmed_at < replaced_at for confirmed_at, version in copies)
        return all(version == "new" for _, version in copies)

    monkeypatch.setattr("tenure._recipes.following.CHECK_PAUSE", 0.1)
    with Cluster(tmp_path) as cluster, cluster.client() as client, ThreadPoolExecutor() as pool:
        write("old", 1)
        shop, web, cache = config.follow(client, "shop"), services.follow(client, "web"), client.cache("/", max_age=0)
        cache.refresh()
        is_frozen, is_replaced = threading.Event(), threading.Event()

        def freeze():
            # The streams outlive their server, as behind a proxy, which also acknowledges settings.
            for tapped in wiretap.calls("/Watch"):
                tapped.call.connection.calls.pop(tapped.call.id, None)
                tapped.call.connection._settings_sent_at.clear()
                tapped.call.connection.echoed_at = math.inf
            is_frozen.set()
            is_replaced.wait(TIMEOUT)

        client._runner.post(freeze)
        assert is_frozen.wait(TIMEOUT)
        cluster.stop()
        shutil.rmtree(cluster.data_dir(cluster.members[0]))
        cluster.start()
        write("new", extra_count)
        replaced_at = now()
        is_replaced.set()
        cached = pool.submit(cache.get, "/config/shop")
        until(are_new)
        assert b"new" in cached.result().value


def test_a_reader_notices_data_that_is_replaced_before_its_first_watch(tmp_path, monkeypatch):
    advance, is_replaced = Watch.advance_or_end, asyncio.Event()

    async def advance_later(watch):
        await is_replaced.wait()
        return await advance(watch)

    monkeypatch.setattr(Watch, "advance_or_end", advance_later)
    monkeypatch.setattr("tenure._recipes.following.CHECK_PAUSE", 600)
    with Cluster(tmp_path) as cluster, cluster.client() as client:
        client.put("/config/shop", '{"a": 1}')
        shop = config.follow(client, "shop")
        cluster.stop()
        shutil.rmtree(cluster.data_dir(cluster.members[0]))
        cluster.start()
        cluster.cli("put", "/config/shop", '{"a": 2}')
        client._runner.post(is_replaced.set)
        until(lambda: shop.latest()["a"] == 2)


def test_a_large_response_that_arrives_slowly_is_fetched_once(client, wiretap, monkeypatch):
    receive, backlog = Connection.data_received, bytearray()

    def drip(connection):
        receive(connection, bytes(backlog[:20_000]))
        del backlog[:20_000]
        if backlog:
            connection._loop.call_later(0.1, drip, connection)

    def throttle(connection, data):
        if not backlog:
            connection._loop.call_soon(drip, connection)
        backlog.extend(data)

    client.put("k", bytes(400_000))
    # Before the first bytes, a copy is allowed.
    while_receiving = []
    wiretap.on_call = lambda _: while_receiving.extend(one for one in wiretap.calls() if one.call.incoming)
    monkeypatch.setattr("tenure._net.http2._FRAME_GAP_MAX", TIMEOUT)
    connection = client._core.cluster.current.calls._usable()
    connection.data_received = lambda data: throttle(connection, data)
    assert len(client.get("k").value) == 400_000 and not while_receiving


def test_a_large_request_has_more_time(client, wiretap, revoke_leftovers):
    times = []
    wiretap.spoil("Grant", lambda tapped: (times.append(now()), tapped.silence()), lambda _: times.append(now()))
    client.put("k", bytes(2 << 16), ttl=600)
    assert times[1] - times[0] >= 2


def test_a_forgotten_connection_gets_no_write_and_no_large_request(client, wiretap, without_write_ids):
    for call in lambda: client.put("k", "v"), lambda: client.get(bytes(100_000)):
        forgotten = client._core.cluster.current.calls._usable()
        forgotten.data_received, forgotten.heard_at = lambda _: None, now() - 5
        earlier = wiretap.calls()
        call()
        lost = [one for one in wiretap.calls() if one.call.connection is forgotten and one not in earlier]
        assert [one.messages for one in lost] == [[b""]]
