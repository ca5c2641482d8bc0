"""Writes are repeated, and applied once."""

import math

import pytest
from conftest import TIMEOUT, Cluster, until
from google.protobuf.empty_pb2 import Empty
from test_locks import run
from wiretap import WRITE_ID, Tapped

import tenure
from tenure import services
from tenure._net.http2 import Code, Status
from tenure._net.writes import ask_count
from tenure._runtime.clock import now
from tenure.web_sessions import AsyncWebSessions, WebSessions

pytestmark = pytest.mark.usefixtures("revoke_leftovers")


def refusal(code, message):
    return lambda tapped: tapped.refuse(code, message)


OUT_OF_DATE = refusal(Code.FAILED_PRECONDITION, "tenure: the write ID is out of date")
DENIED = refusal(Code.PERMISSION_DENIED, "etcdserver: permission denied")
TOO_LARGE = refusal(Code.INVALID_ARGUMENT, "etcdserver: request is too large")


@pytest.fixture
def lossy(wiretap):
    """The first attempt with each ID loses its response. Returns these attempts by ID."""
    firsts = {}

    def lose(tapped):
        if WRITE_ID in tapped.metadata and firsts.setdefault(tapped.metadata[WRITE_ID], tapped) is tapped:
            tapped.lose_response()

    wiretap.on_call = lose
    return firsts


def forget_count(client):
    """The fixture has written already."""
    member = client._core.cluster.current
    member.receipt_count, member.counted_at = None, -math.inf


def increment(content):
    content.data["count"] += 1


def test_web_sessions_change_once_and_late_duplicates_do_nothing(client, lossy):
    sessions = WebSessions(client, namespace="shop")
    _, session = sessions.create("alice", {"count": 0})
    assert sessions.change(session, increment).data == {"count": 1}
    token, _ = sessions.rotate(session)
    assert sessions.end(sessions.get(token)) and len(lossy) == 4
    for write_id, tapped in reversed(lossy.items()):
        request = Empty.FromString(tapped.messages[0])
        client._runner.block(
            client._core.cluster.current.call(tapped.method, request, Empty, receipts=[(WRITE_ID, write_id)])
        )
    assert not client.get_prefix("/web-sessions/")


def test_the_other_recipes_write_once(client, lossy):
    client.grant(tenure.LeaseSpec(600, keys={"k": "v"}, holder_only=True))
    client.grant(tenure.LeaseSpec(600, resource="r"))
    assert client.get("k").version == 1 and len(lossy) == 2
    assert client.cache("p/").get_or_fill("p/1", ["page"].pop, ttl=600) == b"page" and len(lossy) == 4
    client.session(600).campaign("a", "first").proclaim("second")
    assert client.leader("a").version == 2 and len(lossy) == 5
    with services.register(client, "web", "db", id="a", ttl=600) as web:
        assert web.wait_registered() and client.get("/services/web/a").version == 1 and len(lossy) == 6


def test_asyncio_writes_once(client, server, lossy):
    async def scenario(aio):
        assert await aio.put("k", "v", ttl=600) == (await aio.get("k")).create_revision
        sessions = AsyncWebSessions(aio, namespace="shop")
        _, session = await sessions.create("alice", {"count": 0})
        assert (await sessions.change(session, increment)).data == {"count": 1} and len(lossy) == 3

    run(server, scenario)


def test_a_reserved_grant_of_a_limited_user_has_a_receipt(tmp_path, lossy):
    with Cluster(tmp_path) as cluster:
        cluster.cli("role", "allow", "shop", "--session-namespace=shop")
        cluster.cli("user", "add", "root", "--no-password", "--role", "root")
        cluster.cli("user", "add", "shop:secret", "--role", "shop")
        cluster.cli("auth", "enable")
        with cluster.client(user="shop", password="secret") as client:
            before = client._runner.block(ask_count(client._core.cluster.current))
            client.grant(tenure.LeaseSpec(600, keys={"/web-sessions/shop/k": "v"}, reserved=True))
            assert len(lossy) == 1 and client._core.cluster.current.receipt_count == before + 1


def test_own_writes_are_applied_once_and_locks_need_no_id(client, lossy):
    with client.lock("a", ttl=600) as lock:
        lock.put("k", "v")
    assert client.get("k").version == 1 and client.delete("k") and len(lossy) == 2


def test_the_deadline_counts_from_the_first_attempt(client, wiretap):
    times = []
    wiretap.spoil("Grant", lambda tapped: (times.append(now()), tapped.silence()))
    assert client.grant(tenure.LeaseSpec(600, resource="r"))._lease.deadline < times[0] + 0.99 * 600


def test_a_write_that_is_out_of_date_starts_again(client, wiretap):
    forget_count(client)
    wiretap.spoil("Grant", OUT_OF_DATE)
    client.put("k", "v", ttl=600)
    assert len({tapped.metadata[WRITE_ID] for tapped in wiretap.writes()}) == 2 <= len(wiretap.calls("Status"))


def test_a_slow_refusal_of_all_attempts_is_definite(client, wiretap, monkeypatch):
    def deny_slowly(tapped):
        if not tapped.method.endswith("Grant"):
            return
        if tapped is (first := wiretap.calls("Grant")[0]):
            tapped.call.send = lambda *_, **__: None
        else:
            DENIED(tapped)
            client._runner.loop.call_later(0.1, first.call.end, Status(Code.PERMISSION_DENIED, "permission denied"))

    monkeypatch.setattr("tenure._net.writes.SETTLING_MAX", TIMEOUT)
    wiretap.on_call = deny_slowly
    with pytest.raises(tenure.PermissionDenied):
        client.put("k", "v", ttl=600)


@pytest.mark.parametrize("second", [OUT_OF_DATE, DENIED, TOO_LARGE])
def test_a_refusal_says_nothing_about_an_earlier_attempt(client, wiretap, second):
    wiretap.spoil("Grant", Tapped.lose_response, second)
    with pytest.raises(tenure.OutcomeUnknown):
        client.put("k", "v", ttl=600)
    wiretap.spoil("Grant", Tapped.lose_response, second)
    with pytest.raises(tenure.Unavailable):
        client.grant(tenure.LeaseSpec(600, resource="r"))
    until(lambda: not client.leader("r"))


@pytest.mark.parametrize("hide", [lambda tapped: tapped.metadata.clear(), refusal(Code.UNIMPLEMENTED, "")])
def test_without_support_a_write_is_sent_once(client, wiretap, monkeypatch, hide):
    monkeypatch.setattr("tenure._net.writes.SUPPORT_AGE_MAX", 600)
    wiretap.on_call = lambda tapped: tapped.method.endswith("Status") and hide(tapped)
    forget_count(client)
    client.put("k", "v", ttl=600)
    wiretap.spoil("Grant", Tapped.lose_response)
    with pytest.raises(tenure.OutcomeUnknown):
        client.put("k", "v", ttl=600)
    assert len(wiretap.calls("Grant")) == 2 and not wiretap.writes()


def test_an_endpoint_without_support_gets_no_repeat(client, server, wiretap, monkeypatch):
    def fail(tapped):
        if tapped.endpoint != direct:
            tapped.metadata.clear()
        elif tapped.method.endswith("Grant"):
            tapped.refuse(Code.UNAVAILABLE, "HTTP status 504")

    (direct,) = server.addresses
    monkeypatch.setattr("tenure._net.cluster.HEDGE_DELAY", TIMEOUT)
    monkeypatch.setattr("tenure._net.writes.COUNT_AGE_MAX", TIMEOUT)
    with tenure.Client([direct, direct.replace("127.0.0.1", "localhost")], timeout=TIMEOUT) as other:
        cluster, wiretap.on_call = other._core.cluster, fail
        other._runner.block(cluster._receipt_count(now() + TIMEOUT))
        cluster.timeout = 1
        with pytest.raises(tenure.OutcomeUnknown):
            other.put("k", "v", ttl=600)
    assert {tapped.endpoint for tapped in wiretap.calls("Grant")} == {direct}


def test_an_own_write_that_a_lagging_member_refuses_is_sent_again(client, wiretap, without_write_ids):
    faults = [refusal(Code.UNAVAILABLE, "there is no connection available")]
    wiretap.on_call = lambda tapped: tapped.call.once and faults and faults.pop()(tapped)
    client.put("k", "v")
    assert client.get("k").version == 1 and not faults
