"""The session backend in a Django project."""

import asyncio
from datetime import UTC, datetime, timedelta

import django
import pytest
from conftest import Cluster, python, until
from django.conf import settings
from django.contrib import auth
from django.contrib.sessions.backends import cache
from django.contrib.sessions.backends.base import CreateError, UpdateError
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.http import HttpResponse
from django.test import Client, override_settings
from django.urls import path
from freezegun import freeze_time

import tenure
from tenure.django import SessionStore, web_sessions


def login(request):
    auth.login(request, auth.get_user_model().objects.get_or_create(username="alice")[0])
    return HttpResponse()


urlpatterns = [
    path("", lambda request: HttpResponse(f"{request.user.username} {request.session.setdefault('cart', 'tea')}")),
    path("login", login),
    path("logout", lambda request: auth.logout(request) or HttpResponse()),
]


@pytest.fixture(scope="module", autouse=True)
def project():
    settings.configure(
        SECRET_KEY="test",
        ALLOWED_HOSTS=["testserver"],
        ROOT_URLCONF=__name__,
        INSTALLED_APPS=[f"django.contrib.{name}" for name in ("auth", "contenttypes", "sessions")],
        MIDDLEWARE=[
            "django.contrib.sessions.middleware.SessionMiddleware",
            "django.contrib.auth.middleware.AuthenticationMiddleware",
        ],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        SESSION_ENGINE="tenure.django",
        TENURE_SESSION_NAMESPACE="project",
        LOGGING_CONFIG=None,
    )
    django.setup()
    call_command("migrate", verbosity=0)


@pytest.fixture(autouse=True)
def configured(project, client):
    with override_settings(TENURE_CLIENT=client):
        yield


def saved(**data):
    session = SessionStore()
    session.update(data)
    session.save()
    return session.session_key


def test_login_and_logout(client, server):
    browser = Client()
    assert browser.get("/").content == b" tea"
    anonymous = browser.cookies["sessionid"].value
    browser.get("/login")
    assert browser.get("/").content == b"alice tea" and web_sessions().get(anonymous) is None
    (session,) = web_sessions().of_user("1")
    assert session.idle == settings.SESSION_COOKIE_AGE
    assert session.id in server.cli("session", "ls", "1", "--namespace=project").stdout
    call_command("clearsessions")
    assert browser.get("/").content == b"alice tea"
    browser.get("/logout")
    assert client.get_prefix("") == []

    browser.get("/login")
    assert web_sessions().end_all("1") == 1 and browser.get("/").content == b" tea"


def test_set_expiry():
    session = SessionStore(key := saved(a=1))
    session.set_expiry(300)
    session.save()
    assert web_sessions().get(key).idle == 300
    session.set_expiry(timedelta(hours=1))
    session.save()
    assert 3000 < web_sessions().get(key).idle <= 3600 and SessionStore(key)["a"] == 1
    with freeze_time(session.get_expiry_date() + timedelta(seconds=1)):
        assert "a" not in SessionStore(key) and not session.exists(key)
    session.set_expiry(1)
    session.save()
    until(lambda: not session.exists(key))


@pytest.mark.parametrize("expiry", [datetime(9999, 12, 31, tzinfo=UTC), 10**12])
def test_an_expiry_beyond_the_longest_ttl(expiry):
    for session in SessionStore(), SessionStore(saved(a=1)):
        session.set_expiry(expiry)
        session.save()
        assert web_sessions().get(session.session_key).idle == 9e9


@pytest.mark.parametrize("backend", [SessionStore, cache.SessionStore])
def test_a_session_that_expires_during_a_request_stays_ended_as_in_the_cache_backend(backend):
    session = backend()
    session.set_expiry(1)
    session.save()
    until(lambda: not session.exists(session.session_key))
    with pytest.raises(UpdateError):
        session.save()


def test_the_user_and_the_idle_timeout_of_another_program_stay():
    token, _ = web_sessions().create("alice", idle=77)
    session = SessionStore(token)
    session["a"] = 1
    session.save()
    assert [(one.data, one.idle) for one in web_sessions().of_user("alice")] == [({"a": 1}, 77)]
    session.cycle_key()
    assert web_sessions().get(session.session_key).user == "alice"
    session.clear()
    session.save()
    assert web_sessions().of_user("alice") == []


def test_dicts_keep_their_order():
    session = SessionStore(key := saved(cart={"tea": 1, "milk": 1}))
    assert list(session["cart"]) == ["tea", "milk"]
    session["cart"] = {"milk": 1, "tea": 1}
    session.save()
    assert list(SessionStore(key)["cart"]) == ["milk", "tea"]


def test_the_lifetime_ends_a_session():
    with override_settings(TENURE_SESSION_LIFETIME=1):
        key = saved(a=1)
    until(lambda: not SessionStore().exists(key))


def test_concurrent_requests_keep_their_changes_but_not_an_ended_session():
    key = saved(a=0, b=0, c=0)
    one, other = SessionStore(key), SessionStore(key)
    one["a"], other["b"] = 1, 1
    del other["c"]
    other.set_expiry(300)
    other.save()
    one.save()
    assert dict(SessionStore(key).items()) == {"a": 1, "b": 1, "_session_expiry": 300}
    assert web_sessions().get(key).idle == 300
    one["a"] = 0
    one.save()
    assert SessionStore(key)["a"] == 0
    with pytest.raises(CreateError):
        other.save(must_create=True)
    other.flush()
    with pytest.raises(UpdateError):
        one.save()


@pytest.mark.parametrize("planted", ["A" * 22, "a key of another backend"])
def test_an_unknown_key_is_never_adopted(planted):
    session = SessionStore(planted)
    session.save()
    assert session.session_key != planted and session.exists(session.session_key)


def test_async_methods():
    async def main():
        session = SessionStore()
        await session.aset("a", 1)
        await session.asave()
        old = session.session_key
        await session.acycle_key()
        await session.aset("b", 2)
        await session.asave()
        assert dict(await SessionStore(key := session.session_key).aitems()) == {"a": 1, "b": 2}
        await session.aflush()
        assert not await session.aexists(old) and not await session.aexists(key)

    asyncio.run(main())


def test_an_outage_is_not_a_logout(tmp_path, caplog):
    (tmp_path / "own").mkdir()
    with Cluster(tmp_path / "own") as server, server.client() as client, server.client(timeout=0.3) as hasty:
        with override_settings(TENURE_CLIENT=client):
            browser = Client(raise_request_exception=False)
            browser.get("/login")
            server.pause()
            with override_settings(TENURE_CLIENT=hasty):
                response = browser.get("/")
            assert (response.status_code, response.exc_info[0], response.cookies) == (500, tenure.Unavailable, {})
            server.resume()
            assert browser.get("/").content == b"alice tea"
    caplog.clear()


class Binary:
    def dumps(self, data):
        return b"\x80"


def test_bad_settings():
    for name, value in ("TENURE_CLIENT", 2379), ("SESSION_SERIALIZER", f"{__name__}.Binary"):
        with override_settings(**{name: value}), pytest.raises(ImproperlyConfigured, match=name):
            saved(a=1)


def test_the_package_imports_no_framework():
    code = """
import sys, tenure, tenure.asgi, tenure.config, tenure.services, tenure.web_sessions
print(sys.modules.keys() & {"django", "gevent", "pytest", "starlette"})
"""
    assert python(code) == "set()\n"


def test_projects_with_namespaces_do_not_share_sessions():
    with override_settings(TENURE_SESSION_NAMESPACE="shop"):
        assert web_sessions().get(key := saved(a=1)).namespace == "shop"
    for other in "wiki", "project":
        with override_settings(TENURE_SESSION_NAMESPACE=other):
            assert not SessionStore().exists(key)
    with override_settings(TENURE_SESSION_NAMESPACE=""), pytest.raises(ImproperlyConfigured, match="NAMESPACE"):
        saved(a=1)


def test_a_project_without_a_namespace_does_not_start():
    code = """
import django.conf, django.core.exceptions
django.conf.settings.configure()
try:
    import tenure.django
except django.core.exceptions.ImproperlyConfigured as error:
    print(error)
"""
    assert "set TENURE_SESSION_NAMESPACE" in python(code)


def test_a_save_applies_a_changed_cookie_age():
    key = saved(a=1)
    for age in 100, 10_000:
        with override_settings(SESSION_COOKIE_AGE=age):
            session = SessionStore(key)
            session["a"] += 1
            session.save()
        assert web_sessions().get(key).idle == age
