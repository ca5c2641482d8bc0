"""nginx protects a site with `auth_request` and the agent's web sessions."""

import json
import time
from urllib.parse import unquote

import pytest
import requests

from ports import free_port
from processes import run
from snippets import snippet
from waiting import DEADLINE_SECONDS, wait_for
from websites import start_nginx

HEADING = "Web sessions in nginx"


@pytest.fixture
def visit(processes, tenure):
    """Sends a request through nginx to a site that responds with the user's name."""
    port, site_port = free_port(), free_port()
    guard = snippet(HEADING, {"8000": port, "8080": site_port, "8500": tenure.agent.port})
    start_nginx(processes, f"{guard}server {{ listen 127.0.0.1:{site_port}; return 200 $http_tenure_user; }}", port)

    def visit(token=None, method="GET", **options):
        cookies = {"theme": "dark", "session": token} if token else {}
        return requests.request(method, f"http://127.0.0.1:{port}/", cookies=cookies, timeout=DEADLINE_SECONDS, **options)

    return visit


def log_in(agent, user="alice"):
    return json.loads(run("sh", "-ec", snippet(HEADING, {"8500": agent.port, "alice": user}, place=1)))["token"]


def log_out(agent, token):
    run("env", f"token={token}", "sh", "-ec", snippet(HEADING, {"8500": agent.port}, place=2))


def test_only_visitors_with_a_session_pass(tenure, visit):
    token = log_in(tenure.agent)
    assert visit(token).text == "alice"
    assert visit(headers={"Authorization": f"Bearer {token}"}).text == "alice"
    assert visit(token, "POST", data="a form").text == "alice"
    assert visit(token, headers={"Origin": "https://other.example", "Sec-Fetch-Site": "cross-site"}).text == "alice"
    for wrong in (None, "nonsense", token[::-1]):
        assert visit(wrong).status_code == 401


def test_a_session_of_another_application_does_not_pass(tenure, visit):
    url = f"http://127.0.0.1:{tenure.agent.port}/api/v1/namespaces/wiki/sessions"
    created = requests.post(url, json={"user": "alice"}, timeout=DEADLINE_SECONDS)
    assert visit(created.json()["token"]).status_code == 401


def test_the_site_gets_the_name_from_the_session(tenure, visit):
    assert unquote(visit(log_in(tenure.agent, "Zoë 100%")).text) == "Zoë 100%"
    assert visit(log_in(tenure.agent), headers={"Tenure-User": "root"}).text == "alice"
    assert visit(headers={"Tenure-User": "root"}).status_code == 401


def test_a_logout_through_another_agent_counts_within_a_second(tenure, visit):
    other = tenure.add_agent()
    token, kept = log_in(other), log_in(other)
    assert visit(token).ok and visit(kept).ok

    log_out(other, token)
    ended = time.monotonic()

    def is_refused():
        started = time.monotonic()
        response = visit(token)
        assert not response.ok or started < ended + 1, "a check that started a second after the logout has passed"
        return response.status_code == 401

    wait_for("the refusal", is_refused)
    assert visit(kept).ok


def test_nobody_passes_without_the_cluster(tenure, visit):
    token = log_in(tenure.agent)
    assert visit(token).ok
    tenure.cluster.stop()
    # nginx turns the agent's 503 into 500.
    wait_for("the cache to be too old", lambda: visit(token).status_code == 500)
    tenure.cluster.start()
    wait_for("the session to pass again", lambda: visit(token).ok)
