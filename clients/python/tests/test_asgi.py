"""The session middleware in a Starlette application."""

import asyncio
import json

import pytest
from conftest import Cluster
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.responses import JSONResponse
from starlette.routing import Route, WebSocketRoute

import tenure
from tenure._wire import leases as wire
from tenure.asgi import Cookie, SessionMiddleware
from tenure.web_sessions import WebSessions


class Browser:
    """Each request runs a function on its session, and returns the messages of the response."""

    def __init__(self, client, **options):
        async def page(request):
            await asyncio.to_thread(request.scope["action"], request.session)
            return JSONResponse(request.session)

        async def socket(websocket):
            await asyncio.to_thread(websocket.scope["action"], websocket.session)
            await websocket.accept()
            await websocket.send_json(websocket.session)

        middleware = Middleware(SessionMiddleware, client=client, **{"namespace": "shop", "user_in": "user"} | options)
        self.app = Starlette(routes=[Route("/", page), WebSocketRoute("/", socket)], middleware=[middleware])
        self.token = ""

    def send(self, action=len, kind="http", **more):
        messages = []
        headers = [(b"cookie", b'other="\xff; session=foreign'), (b"cookie", f"a=b; session={self.token}".encode())]
        scope = {"type": kind, "method": "GET", "path": "/", "headers": headers, "action": action, **more}

        async def receive():
            return {"type": "websocket.connect"}

        async def send(message):
            messages.append(message)

        asyncio.run(self.app(scope, receive, send))
        self.headers = {name.decode(): value.decode() for name, value in messages[0].get("headers", ())}
        if cookie := self.headers.get("set-cookie"):
            self.token = cookie.partition(";")[0].partition("=")[2]
        return messages

    def data(self, action=len):
        start, body = self.send(action)
        assert start["status"] == 200
        return json.loads(body["body"])


def test_a_visit_with_a_login_and_a_logout(client):
    browser, sessions = Browser(client, idle=600), WebSessions(client, namespace="shop")
    assert browser.data() == {} and "set-cookie" not in browser.headers and client.get_prefix("") == []

    browser.data(lambda session: session.update(cart=["tea"]))
    anonymous = browser.token
    assert browser.headers["set-cookie"] == f"session={anonymous}; Path=/; HttpOnly; SameSite=Lax; Secure"
    assert browser.headers["cache-control"] == "no-store"
    browser.data(lambda session: session["cart"].append("milk"))
    assert browser.headers["vary"] == "Cookie" and "set-cookie" not in browser.headers

    browser.data(lambda session: session.update(user=7))
    assert sessions.get(anonymous) is None
    (session,) = sessions.of_user("7")
    assert (session.data, session.idle) == ({"cart": ["tea", "milk"], "user": 7}, 600)
    browser.data(lambda session: session.rotate())
    stored = client.get_prefix("")
    assert sessions.of_user("7")[0].id != session.id and browser.data() == session.data
    assert client.get_prefix("") == stored

    browser.data(lambda session: session.clear())
    assert "Max-Age=0" in browser.headers["set-cookie"] and client.get_prefix("") == []


def test_an_unknown_token_is_never_adopted(client):
    browser = Browser(client, cookie=Cookie(secure=False, same_site="strict", domain="example.org", max_age=60))
    browser.token = "A" * 22
    assert browser.data() == {} and "set-cookie" not in browser.headers
    browser.data(lambda session: session.update(a=1))
    assert browser.token != "A" * 22
    assert browser.headers["set-cookie"].endswith("HttpOnly; SameSite=Strict; Domain=example.org; Max-Age=60")


def test_concurrent_requests_keep_their_changes_but_not_an_ended_session(client):
    browser = Browser(client)
    browser.data(lambda session: session.update(user="alice", a=0, b=0, c=0))
    browser.data(lambda outer: (outer.update(a=1), browser.data(lambda inner: (inner.update(b=1), inner.pop("c")))))
    assert browser.data() == {"user": "alice", "a": 1, "b": 1}
    start, _ = browser.send(
        lambda session: session.update(ended=WebSessions(client, namespace="shop").end_all("alice"))
    )
    assert start["status"] == 409 and client.get_prefix("") == []


def test_websockets(client):
    browser = Browser(client)
    assert browser.send(lambda session: session.update(a=1), "websocket")[0]["type"] == "websocket.accept"
    assert json.loads(browser.send(kind="websocket")[1]["text"]) == browser.data() == {"a": 1}


def test_an_outage_is_not_a_logout(tmp_path):
    with Cluster(tmp_path) as server, server.client() as client, server.client(timeout=0.3) as hasty:
        browser, during = Browser(client), Browser(hasty)
        browser.data(lambda session: session.update(user="alice"))
        server.pause()
        assert during.data() == {}
        assert [message.get("status") for message in during.send(lambda session: session.update(a=1))] == [503, None]
        during.token = browser.token
        assert during.send()[0]["status"] == 503 and "set-cookie" not in during.headers
        assert during.send(kind="websocket") == [{"type": "websocket.close", "code": 1013}]
        assert during.send(kind="websocket", extensions={"websocket.http.response": {}})[0]["status"] == 503
        server.resume()
        assert browser.data() == {"user": "alice"}


@pytest.mark.parametrize(
    "options",
    [{"name": "a b"}, {"path": "/;a"}, {"domain": "a\n"}, {"same_site": "none", "secure": False}, {"max_age": 0}],
)
def test_bad_cookies(options):
    with pytest.raises(tenure.InvalidArgument, match=next(iter(options))):
        Cookie(**options)


@pytest.mark.parametrize(
    ("user", "name"), [({"sub": "a", "id": 1}, "a"), ({"id": 7}, "7"), ({"name": "a"}, ""), (["a"], ""), (True, "")]
)
def test_each_kind_of_user_gets_a_new_token(client, user, name):
    browser, sessions = Browser(client), WebSessions(client, namespace="shop")
    browser.data(lambda session: session.update(cart="tea"))
    planted = browser.token
    browser.data(lambda session: session.update(user=user))
    assert sessions.get(planted) is None and sessions.get(browser.token).user == name
    assert browser.data() == {"cart": "tea", "user": user}


@pytest.mark.parametrize("user", [str, lambda name: {"id": name}, lambda name: {"name": name}])
def test_the_data_of_a_user_ends_with_the_user(client, user):
    browser = Browser(client)
    browser.data(lambda session: session.update(user=user("alice"), role="member", cart=["tea"]))
    browser.data(lambda session: (session["cart"].append("milk"), session.update(user=user("bob"), role="member")))
    assert browser.data() == {"user": user("bob"), "role": "member"}
    browser.data(lambda session: (session.pop("user"), session.setdefault("message", "bye")))
    assert browser.data() == {"message": "bye"} and len(client.get_prefix("")) == 1


def test_a_login_restarts_the_lifetime_and_keeps_concurrent_changes(client):
    browser, sessions = Browser(client, lifetime=3600), WebSessions(client, namespace="shop")
    browser.token, old = sessions.create(lifetime=600)
    browser.data(lambda session: (session.update(user={"id": 1}), sessions.merge(old, {"cart": "tea"})))
    new, token = sessions.get(browser.token), browser.token
    (lease,) = client._core.runner.block(client._core.list_leases(wire.ListRequest(ids=[new.lease])))
    assert lease.lifetime_ms == 3_600_000

    # New details of the same user are no login.
    browser.data(lambda session: session["user"].update(role="admin"))
    assert browser.data() == {"cart": "tea", "user": {"id": 1, "role": "admin"}}
    assert browser.token != token and sessions.get(browser.token).lease == new.lease


@pytest.mark.parametrize("user", [{"id": 1}, {"name": "alice"}])
def test_new_details_of_a_user_do_not_bring_back_an_ended_session(client, user):
    browser, sessions = Browser(client), WebSessions(client, namespace="shop")
    browser.data(lambda session: session.update(user=user))
    start, _ = browser.send(lambda session: session["user"].update(ended=sessions.end(sessions.get(browser.token))))
    assert start["status"] == 409 and client.get_prefix("") == []


@pytest.mark.parametrize("data", [{}, {"user": "bob"}])
def test_a_user_that_another_program_has_signed_in(client, data):
    browser, sessions = Browser(client), WebSessions(client, namespace="shop")
    browser.token, _ = sessions.create("alice", data, idle=77)
    assert browser.data(lambda session: session.update(a=1)) == {"user": "alice", "a": 1}
    (stored,) = sessions.of_user("alice")
    assert (stored.data, stored.idle) == ({**data, "a": 1}, 77) and "set-cookie" not in browser.headers
    browser.data(lambda session: session.pop("user"))
    assert client.get_prefix("") == []


def test_dicts_keep_their_order(client):
    browser = Browser(client)
    browser.data(lambda session: session.update(z=1, cart={"tea": 1, "milk": 1}))
    assert json.dumps(browser.data()) == '{"z": 1, "cart": {"tea": 1, "milk": 1}}'
    browser.data(lambda session: session.update(z=session.pop("z"), cart={"milk": 1, "tea": 1}))
    assert json.dumps(browser.data()) == '{"cart": {"milk": 1, "tea": 1}, "z": 1}'


def test_each_response_varies_with_the_cookie(client):
    browser = Browser(client)
    assert browser.data() == {} and browser.headers["vary"] == "Cookie"
    browser.app = SessionMiddleware(
        JSONResponse({}, headers={"Vary": "Accept"}), client, namespace="shop", user_in=None
    )
    assert browser.data() == {} and browser.headers["vary"] == "Accept, Cookie"


def test_the_first_cookie_with_a_session_counts(client):
    browser, (token, _) = Browser(client), WebSessions(client, namespace="shop").create("alice", {"a": 1})
    browser.token = f"{'A' * 22}; session={token}"
    assert browser.data()["a"] == 1


def test_applications_with_namespaces_do_not_share_logins(client):
    shop = Browser(client, namespace="shop")
    shop.data(lambda session: session.update(user="admin"))
    for other in Browser(client, namespace="wiki"), Browser(client, namespace="blog", user_in=None):
        other.token = shop.token
        assert other.data() == {}
    assert shop.data() == {"user": "admin"}
