"""Web sessions, checked against the `tenure` program."""

import asyncio
import functools
import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import TIMEOUT, Cluster, until

import tenure
from tenure._core import Core
from tenure._wire import leases as wire
from tenure.web_sessions import AsyncWebSessions, DamagedSession, WebSessions


@pytest.fixture
def sessions(client):
    return WebSessions(client, namespace="shop")


def lease_of(client, session):
    (lease,) = client._core.runner.block(client._core.list_leases(wire.ListRequest(ids=[session.lease])))
    return lease


def test_sessions_are_shared_with_the_program(sessions, server):
    token, session = sessions.create("a/b%日本", {"cart": ["tea"]}, idle=600, lifetime=3600)
    theirs = json.loads(server.cli("-ojson", "session", "--namespace=shop", "get", token).stdout)
    assert (theirs["id"], theirs["user"], theirs["data"]) == (session.id, "a/b%日本", {"cart": ["tea"]})
    assert (
        session.id in server.cli("session", "--namespace=shop", "ls", "a/b%日本").stdout and sessions.of_user("a") == []
    )

    other = server.cli("session", "--namespace=shop", "create", "a/b%日本", "--idle=10m").stdout.strip()
    assert sessions.get(other).idle == 600
    assert sessions.of_user("a/b%日本") == sorted([session, sessions.get(other)], key=lambda one: one.id)
    assert sessions.end_all("a/b%日本") == 2
    assert (
        server.cli("session", "--namespace=shop", "get", other, check=False).returncode != 0
        and sessions.get(token) is None
    )


def test_only_a_token_finds_a_session(client, sessions):
    token, session = sessions.create("alice")
    for text in session.id, "", token + "\n", token[:-1] + chr(ord(token[-1]) + 1), "é" * 22:
        assert sessions.get(text) is None
    assert token not in str(client.get_prefix(""))


def test_merging_and_concurrent_changes_lose_nothing(sessions):
    token, session = sessions.create(data={"a": 1, "b": {"c": 2, "d": 3}, "e": "f", "one": 1})
    merged = sessions.merge(session, {"a": None, "b": {"c": None, "x": [1]}, "e": {"g": None}, "one": True})
    assert merged.data == {"b": {"d": 3, "x": [1]}, "e": {}, "one": 1} and sessions.get(token).data["one"] is True

    def count(content):
        content.data["n"] = content.data.get("n", 0) + 1

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: sessions.change(session, count), range(20)))
    assert sessions.get(token).data["n"] == 20


def test_signing_in_and_out(client, sessions):
    planted, session = sessions.create()
    token, session = sessions.rotate(session)
    for user in "bob", "alice":
        session = sessions.change(session, lambda content, user=user: setattr(content, "user", user))
    assert sessions.get(planted) is None and sessions.of_user("bob") == []
    assert sessions.of_user("alice") == [sessions.get(token)] == [session]
    assert sessions.end(session) and not sessions.end(session)
    assert sessions.rotate(session) is sessions.merge(session, {"a": 1}) is sessions.change(session, print) is None
    assert client.get_prefix("") == []


def test_a_session_that_ends_during_a_change_stays_ended(client, sessions):
    _, session = sessions.create("alice")
    assert sessions.change(session, lambda content: content.data.update(ended=sessions.end(session))) is None
    assert client.get_prefix("") == []


def test_another_idle_timeout_keeps_the_lifetime_and_the_notes_of_rust(client, sessions):
    _, old = sessions.create("alice", idle=600, lifetime=3600)
    key = f"/web-sessions/shop/sessions/{old.id}"
    client.put(key, json.dumps(json.loads(client.get(key).value) | {"tower": {"a": 1}}), lease=old.lease)
    longer = sessions.change(old, lambda content: setattr(content, "idle", 900))
    assert (longer.lease, lease_of(client, longer).ttl_ms) == (old.lease, 900_000)
    shorter = sessions.change(old, lambda content: setattr(content, "idle", 300))
    lease = lease_of(client, shorter)
    assert (lease.ttl_ms, lease.key_count) == (300_000, 2) and 3_000_000 < lease.lifetime_ms <= 3_600_000
    assert json.loads(client.get(key).value)["tower"] == {"a": 1}


def test_touches_keep_a_session_alive(sessions):
    token, session = sessions.create(idle=3)
    untouched, _ = sessions.create(idle=3.5)
    until(lambda: sessions.touch(session) or not sessions.get(untouched))
    assert sessions.get(token)


def test_only_the_first_touch_of_an_unknown_session_is_sent_at_once(client, sessions, monkeypatch):
    renewals, renew = [], Core.renew_unheld
    monkeypatch.setattr(Core, "renew_unheld", lambda *arguments: renewals.append(arguments) or renew(*arguments))
    _, session = WebSessions(client, namespace="shop").create()
    for _ in range(100):
        sessions.touch(session)
    assert len(renewals) == 1


def test_a_user_can_have_many_sessions(client, sessions):
    for _ in range(130):
        sessions.create("alice")
    assert len(sessions.of_user("alice")) == sessions.end_all("alice") == 130 and client.get_prefix("") == []


def nested(depth):
    return {"a": nested(depth - 1)} if depth else 1


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"user": "é" * 129}, "258 bytes"),
        ({"user": 7}, "must be a str"),
        ({"user": "\ud800"}, "JSON"),
        ({"data": {"a": "x" * 65536}}, "limit is 65536"),
        ({"data": {"a": {1}}}, "JSON"),
        ({"data": {"a": float("nan")}}, "JSON"),
        ({"data": nested(127)}, "nested too deeply"),
        ({"idle": 0.5}, "idle timeout"),
        ({"lifetime": 0}, "lifetime"),
    ],
)
def test_bad_arguments(client, sessions, options, words):
    with pytest.raises(tenure.InvalidArgument, match=words):
        sessions.create(**options)
    assert client.get_prefix("") == []


def test_rust_reads_the_deepest_data(sessions, server):
    server.cli("session", "--namespace=shop", "get", sessions.create(data=nested(126))[1].id)


def test_a_damaged_session_is_reported_and_can_be_ended(client, sessions):
    token, session = sessions.create()
    client.put(f"/web-sessions/shop/sessions/{session.id}", '{"user": 1}', lease=session.lease)
    with pytest.raises(DamagedSession, match="`user`"):
        sessions.get(token)
    with pytest.raises(tenure.InvalidArgument, match="call `get` first"):
        sessions.end(token)
    assert sessions.end(session)


def test_asyncio(client, server):
    async def main():
        async with tenure.aio.Client(server.addresses, timeout=TIMEOUT) as client:
            sessions = AsyncWebSessions(client, namespace="shop")
            _, session = await sessions.create("alice")
            await sessions.touch(session)
            await asyncio.gather(
                sessions.merge(session, {"a": 1}), sessions.change(session, lambda c: c.data.update(b=2))
            )
            with pytest.raises(tenure.InvalidArgument, match="plain function"):
                await sessions.change(session, asyncio.sleep)
            token, session = await sessions.rotate(session)
            assert await sessions.of_user("alice") == [await sessions.get(token)] and session.data == {"a": 1, "b": 2}
            assert await sessions.end(session) and await sessions.end_all("alice") == 0

    asyncio.run(main())


def test_a_session_is_worthless_in_other_namespaces(client, wiretap):
    stores = [WebSessions(client, namespace=name) for name in ("shop", "shop.2")]
    for own, root in zip(stores, ("/web-sessions/shop", "/web-sessions/shop.2"), strict=True):
        token, session = own.create("alice")
        for other in set(stores) - {own}:
            other.touch(session)
            assert other.get(token) is other.rotate(session) is other.merge(session, {"a": 1}) is None
            assert not (other.change(session, print) or other.end(session) or other.end_all("alice"))
        keys = [key.key.decode() for key in client.get_prefix("")]
        assert keys == [f"{root}/sessions-by-user/alice/{session.id}", f"{root}/sessions/{session.id}"]
        assert own.of_user("alice") == [session] and own.end(session)
    assert not wiretap.calls("KeepAlive")


@pytest.mark.parametrize("namespace", ["", "a/b", ".a", "é", "a\n", "a" * 65, 7, None])
def test_bad_namespaces(client, namespace):
    with pytest.raises(tenure.InvalidArgument, match="1 to 64 characters"):
        WebSessions(client, namespace=namespace)


def increment(content):
    content.data["n"] += 1


def test_concurrent_changes_cost_one_write_each(client, wiretap, monkeypatch):
    async def main():
        sessions = AsyncWebSessions(client, namespace="shop")
        token, session = await sessions.create(data={"n": 0})
        cancelled = asyncio.create_task(sessions.change(session, len))
        asyncio.get_running_loop().call_soon(cancelled.cancel)
        calls = [sessions.change(session, function) for function in [lambda _: 1 / 0] + [increment] * 30]
        calls += [sessions.merge(session, {str(number): 1}) for number in range(30)]
        await asyncio.gather(*calls, return_exceptions=True)
        return (await sessions.get(token)).data

    monkeypatch.setattr("tenure._recipes.web_changes.FUNCTION_TIMEOUT", 600)
    data = asyncio.run(main())
    assert (data["n"], len(data)) == (30, 31)
    assert len({write.metadata[b"tenure-write-id"] for write in wiretap.writes()}) == 61


@pytest.mark.parametrize("in_thread", [False, True])
def test_the_function_of_a_change_may_change_the_same_session(sessions, monkeypatch, in_thread):
    def change(content):
        merge = functools.partial(sessions.merge, session, {"inner": 1})
        assert pool.submit(merge).result() if in_thread else merge()
        increment(content)

    monkeypatch.setattr("tenure._recipes.web_changes.FUNCTION_TIMEOUT", 0.05 if in_thread else 600)
    _, session = sessions.create(data={"n": 0})
    with ThreadPoolExecutor() as pool:
        assert sessions.change(session, change).data == {"n": 1, "inner": 1}


def test_the_timeouts_of_queued_changes_do_not_add_up(tmp_path):
    async def main():
        sessions = AsyncWebSessions(hasty, namespace="shop")
        calls = asyncio.gather(*(sessions.merge(session, {"a": 1}) for _ in range(300)), return_exceptions=True)
        return await asyncio.wait_for(calls, TIMEOUT)

    with Cluster(tmp_path) as server, server.client() as client, server.client(0.5) as hasty:
        _, session = WebSessions(client, namespace="shop").create()
        server.pause()
        assert set(map(type, asyncio.run(main()))) == {tenure.Unavailable}
        server.resume()


def test_close_sends_pending_touches(client, server, wiretap):
    with server.client() as other:
        sessions = WebSessions(other, namespace="shop")
        sessions.touch(session := sessions.create()[1])
        assert not wiretap.calls("KeepAlive")
    assert wire.KeepAliveRequest.FromString(wiretap.calls("KeepAlive")[0].messages[0]).ids == [session.lease]


def test_data_that_json_would_change_is_refused(sessions):
    sessions.create(data={"plain": [1.5, None]})
    for value in {7: "secret"}, (1, "secret"):
        with pytest.raises(tenure.InvalidArgument, match="JSON would change the session's entry 'k'") as refusal:
            sessions.create(data={"k": value})
        assert "secret" not in str(refusal.value)
