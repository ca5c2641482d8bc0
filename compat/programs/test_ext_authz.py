"""Envoy protects a site with `ext_authz` and the agent's web sessions, as docs/guides/envoy.md shows."""

import json
import re
import threading
from dataclasses import dataclass, field
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import requests
import yaml

from envoy import Envoy
from ports import free_port
from processes import run
from snippets import DOCS, snippet
from waiting import DEADLINE_SECONDS, wait_for

SHOP = "namespaces/shop/"
WIKI = "namespaces/wiki/"

# Without normalization, dot segments reach the agent.
FORMS = {"guide": {}, "raw paths": {"normalize_path: true": "normalize_path: false"}, "path_override": {"path_prefix": "path_override"}}
with_all_forms = pytest.mark.parametrize("visit", FORMS, indirect=True)

ODD_PATHS = [
    "/",
    "//",
    "/..",
    "/../rotate",
    "/../../../wiki/session/check",
    "/../../../../session/check",
    "/../../../../../../livez",
    "/%2e%2e/%2E%2E%2fsessions?user=alice",
    "/..\\..\\sessions",
    "/%ff%c0%ae%25%zz",
    "/a%20HTTP/1.1%0d%0aTenure-User:%20root",
    "/?namespace=wiki&touch=maybe&%ff",
    "/login/../cart",
    "/login/..%2Fcart",
    "/login;/../cart",
    "/cart?/login",
    "/" + "a" * 50_000,
]


class Site(BaseHTTPRequestHandler):
    """Responds with the body of the request, and with its headers that look like an identity."""

    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response_only(200)
        self.send_header("Identity", json.dumps(sorted(f"{name}: {value}" for name, value in self.headers.items() if "tenure" in name)))
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    protocol_version = "HTTP/1.1"
    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = do_PROPFIND = respond


@dataclass
class Result:
    status: int
    identity: list[str] = field(default_factory=list)
    body: bytes = b""


def passed(session, body=b"", user="alice"):
    return Result(200, [f"tenure-session: {session['id']}", f"tenure-user: {user}"], body)


@pytest.fixture
def site_port():
    with ThreadingHTTPServer(("127.0.0.1", 0), Site) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


@pytest.fixture
def xds_port():
    return free_port()


@pytest.fixture
def checker(tenure, xds_port):
    """Envoy's agent. Logins and logouts use another one."""
    return tenure.add_agent(flags=[f"--xds={xds_port}"], needs_tokens=True)


@pytest.fixture
def visit(request, processes, tenure, checker, xds_port, site_port):
    """Sends a request through Envoy. Unlike `requests`, it keeps odd paths and repeated headers."""
    port = free_port()
    changes = {"8000": port, "8500": checker.port, **FORMS[getattr(request, "param", "guide")]}
    config = yaml.safe_load(snippet("Check web sessions", changes, page=DOCS / "guides" / "envoy.md"))
    tenure.agent.put("/v1/agent/service/register", {"Name": "web", "Address": "127.0.0.1", "Port": site_port}).raise_for_status()
    Envoy.start(processes, run("tenure", "xds", "bootstrap", "envoy", f"--xds={xds_port}"), config).wait_for_healthy("web", site_port)

    def visit(session=None, method="GET", path="/", headers=(), body=b""):
        connection = HTTPConnection("127.0.0.1", port, timeout=DEADLINE_SECONDS)
        connection.putrequest(method, path, skip_host=True)
        cookies = [("Cookie", f"theme=caf\xe9; session={session['token']}")] if session else []
        for name, value in [("Host", "shop.example"), ("Content-Length", len(body)), *cookies, *headers]:
            connection.putheader(name, value)
        connection.endheaders(body)
        response = connection.getresponse()
        result = Result(response.status, json.loads(response.getheader("Identity", "[]")), response.read())
        connection.close()
        return result

    return visit


def log_in(tenure, namespace=SHOP, user="alice"):
    return requests.post(f"{tenure.agent.url}/api/v1/{namespace}sessions", json={"user": user}, timeout=DEADLINE_SECONDS).json()


@with_all_forms
def test_only_users_of_the_namespace_pass_with_any_method(tenure, visit):
    session = log_in(tenure)
    wrong = [None, {"token": "nonsense"}, log_in(tenure, WIKI), log_in(tenure, user="")]
    for method in ("DELETE", "POST", "PUT", "PATCH", "OPTIONS", "PROPFIND", "HEAD", "GET"):
        assert visit(session, method) == passed(session), method
        for other in wrong:
            assert visit(other, method) == Result(401), method
    upload = b"x" * (4 << 20)
    assert visit(session, "POST", body=upload) == passed(session, upload)
    assert visit(session, headers=[("Cookie", "a=1")]) == passed(session)
    assert visit(headers=[("Cookie", "a=1"), ("Cookie", f"session={session['token']}")]) == passed(session)
    assert visit(headers=[("Authorization", f"Bearer {session['token']}")]) == passed(session)
    assert visit(session, headers=[("Authorization", "Basic YTpi"), ("Origin", "https://other.example")]) == passed(session)


@with_all_forms
def test_the_path_changes_neither_the_route_nor_the_check(tenure, checker, visit):
    session = log_in(tenure)
    wrong = [None, log_in(tenure, WIKI)]
    for path in [*ODD_PATHS, f"/?session={session['token']}"]:
        for method in ("DELETE", "POST", "GET"):
            assert visit(session, method, path) == passed(session), path
            for other in wrong:
                assert visit(other, method, path) == Result(401), path
    # Appended to a prefix, these would change its last segment.
    for method, target in (("OPTIONS", "*"), ("GET", "x"), ("CONNECT", "shop.example:80")):
        assert visit(None, method, target).status in (400, 404), target

    metrics = requests.get(f"{checker.url}/metrics", headers={"Tenure-Token": tenure.token(checker, "read")}, timeout=DEADLINE_SECONDS)
    routes = {route.removesuffix("{*ignored}").rstrip("/") for route in re.findall(r'route="([^"]*)"', metrics.text)}
    assert routes == {"/health", "/api/v1/namespaces/{namespace}/session/check"}


@pytest.mark.parametrize("visit, statuses", [("guide", [400, 400]), ("path_override", [200, 401])], indirect=["visit"])
def test_an_invalid_url_does_not_pass_without_a_session(tenure, visit, statuses):
    assert [visit(session, path="/?q=<").status for session in (log_in(tenure), None)] == statuses


def test_the_identity_comes_only_from_the_session(tenure, visit):
    session = log_in(tenure, user="Zoë 100%")
    forged = [(name, "root") for name in ("Tenure-User", "TENURE-USER", "Tenure_User", "Tenure.User", "Tenure-Session", "Tenure_Session")]
    removals = [("Connection", "tenure-user"), ("X-Envoy-Auth-Headers-To-Remove", "tenure-user")]
    for headers in (forged, removals):
        assert visit(session, headers=headers) == passed(session, user="Zo%C3%AB%20100%25")
        assert visit(headers=headers) == Result(401)
        assert visit(path="/login?next=/", headers=headers) == Result(200)


def test_a_logout_ends_only_its_session(tenure, visit):
    session, kept = log_in(tenure), log_in(tenure)
    assert visit(session) == passed(session)
    requests.delete(f"{tenure.agent.url}/api/v1/{SHOP}session", cookies={"session": session["token"]}, timeout=DEADLINE_SECONDS)
    wait_for("the refusal", lambda: visit(session) == Result(401))
    assert visit(kept) == passed(kept)


def test_nobody_passes_without_the_cluster_or_the_agent(tenure, checker, visit):
    session = log_in(tenure)
    assert visit(session) == passed(session)
    tenure.cluster.stop()
    wait_for("the cache to be too old", lambda: visit(session) == Result(503))
    tenure.cluster.start()
    wait_for("the session to pass again", lambda: visit(session) == passed(session))

    tenure.process_of[checker].kill()
    assert visit(session) == visit() == Result(503)
    assert visit(path="/login") == Result(200)
