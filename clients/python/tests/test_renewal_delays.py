"""Each renewal says how long the server may delay it."""

from conftest import until
from wiretap import Tapped

from tenure._wire.leases import KeepAliveRequest
from tenure.web_sessions import WebSessions


def renewals(wiretap):
    sent = [KeepAliveRequest.FromString(message) for call in wiretap.calls("KeepAlive") for message in call.messages]
    assert all(request.HasField("max_delay_ms") for request in sent)
    return sent


def test_a_background_renewal_may_wait_but_not_its_copy(server, wiretap):
    wiretap.spoil("KeepAlive", Tapped.silence)
    with server.client() as client, client.session(8):
        until(lambda: len(renewals(wiretap)) >= 2)
    assert [request.max_delay_ms for request in renewals(wiretap)[:2]] == [160, 0]


def test_a_caller_does_not_wait(server, wiretap):
    with server.client() as client:
        client.session(600).set_ttl(601)
    assert {request.max_delay_ms for request in renewals(wiretap)} == {0}


def test_collected_touches_share_a_message_that_may_wait(server, wiretap):
    with server.client(60) as client:
        sessions = WebSessions(client, namespace="shop")
        for session in [sessions.create(idle=20)[1] for _ in range(3)]:
            sessions.touch(session)
        until(lambda: renewals(wiretap))
    first = renewals(wiretap)[0]
    assert (len(first.ids), first.max_delay_ms) == (3, 200)
