"""Services, configuration sets and web sessions with a limited user, a hung member and a full store."""

import subprocess

import pytest
from conftest import BIN, TIMEOUT, Cluster, until

import tenure
from tenure import config, services
from tenure.web_sessions import WebSessions


def test_a_limited_user_with_tls(tmp_path):
    subprocess.run([BIN, "cert", "init", "n0=127.0.0.1"], cwd=tmp_path, check=True)
    ca, cert, key = (next(tmp_path.rglob(name)) for name in ("ca.pem", "n0.pem", "n0.key"))
    with Cluster(tmp_path, 1, [f"--cert-file={cert}", f"--key-file={key}"], "https", [f"--cacert={ca}"]) as cluster:
        for name in "shop", "secrets":
            cluster.cli("config", "set", name, "a", "1")
        cluster.cli("role", "allow", "shop", "--service=web", "--config=shop", "--session-namespace=shop")
        cluster.cli("user", "add", "root", "--no-password", "--role", "root")
        cluster.cli("user", "add", "shop:secret", "--role", "shop")
        cluster.cli("auth", "enable")
        with cluster.client(tls=tenure.Tls(ca), user="shop", password="secret") as client:
            web = services.follow(client, "web")
            with services.register(client, "web", "10.0.0.7", ttl=TIMEOUT, reserved=True):
                until(web.healthy)
            until(lambda: not web.latest())
            assert web.problem is None
            with services.register(client, "db", "10.0.0.7") as forbidden:
                assert isinstance(until(lambda: forbidden.error), tenure.PermissionDenied)

            shop = config.follow(client, "shop")
            client.put("/config/shop", '{"extends": "secrets"}')
            assert "shop extends secrets, which this user may not read" in str(until(lambda: shop.problem))
            assert shop.latest()["a"] == 1

            sessions = WebSessions(client, namespace="shop")
            _, session = sessions.create("alice", lifetime=600)
            assert sessions.rotate(sessions.change(session, lambda content: setattr(content, "idle", 60)))
            assert sessions.end_all("alice") == 1


def test_a_full_store_allows_logouts_and_lists_no_failing_instance_as_healthy(tmp_path):
    with Cluster(tmp_path, flags=["--quota-backend-bytes=1000000"]) as cluster, cluster.client() as client:
        client.put("/config/shop", '{"a": 1}')
        web, registration = services.follow(client, "web"), services.register(client, "web", "db", ttl=TIMEOUT)
        token, session = WebSessions(client, namespace="shop").create("alice")
        until(web.healthy)
        with pytest.raises(tenure.StoreFull):
            for number in range(4):
                client.put(f"big{number}", bytes(300_000))
        registration.report(services.Level.CRITICAL)
        until(lambda: not web.healthy() and isinstance(registration.error, tenure.StoreFull))
        assert config.read(client, "shop")["a"] == 1
        sessions = WebSessions(client, namespace="shop")
        sessions.touch(sessions.get(token))
        assert sessions.end(session) and not sessions.get(token)


def test_followers_leave_a_hung_member(tmp_path):
    with Cluster(tmp_path, 3) as cluster, cluster.client() as client:
        client.put("/config/shop", '{"a": 1}')
        web, shop = services.follow(client, "web"), config.follow(client, "shop")
        registration = services.register(client, "web", "db", ttl=TIMEOUT)
        until(web.healthy)
        cluster.pause(client._core.cluster.members.index(client._core.cluster.current))
        registration.set_stopping()
        until(lambda: web.latest()[0].output == "stopping")
        client.put("/config/shop", '{"a": 2}')
        until(lambda: shop.latest()["a"] == 2)
