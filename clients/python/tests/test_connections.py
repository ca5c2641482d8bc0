"""Endpoints, proxies, large messages, and servers that shut down or speak another protocol."""

import _socket
import http.server
import itertools
import logging
import operator
import socket
import socketserver
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
from conftest import BIN, Cluster, python, until
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import StreamEnded
from hyperframe.frame import GoAwayFrame
from ports import free_address

import tenure


@contextmanager
def serving(handler):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def test_the_endpoints_come_from_the_environment(server, monkeypatch):
    monkeypatch.setenv("TENURE_ENDPOINTS", f"{free_address()}, {server.addresses[0].replace('127.0.0.1', 'localhost')}")
    with tenure.Client(timeout=60) as client:
        assert client.get("missing") is None
    monkeypatch.setenv("TENURE_ENDPOINTS", "db 1")
    with pytest.raises(tenure.InvalidArgument, match="in TENURE_ENDPOINTS"):
        tenure.Client()


def test_an_error_does_not_repeat_the_password_of_an_endpoint():
    with pytest.raises(tenure.InvalidArgument, match="login separately") as raised:
        tenure.Client("http://bob:hunter@127.0.0.1:1")
    assert "hunter" not in str(raised.value)


def test_large_and_many_messages_pass(client):
    value = bytes(range(256)) * 5000
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: client.put(f"big/{number}", value), range(8)))
    assert [kv.value for kv in client.get_prefix("big/")] == [value] * 8


def test_more_streams_than_a_connection_allows_use_another(tmp_path):
    with Cluster(tmp_path, flags=["--max-concurrent-streams=2"]) as cluster, cluster.client() as client:
        caches = [client.cache("k", max_age=0) for _ in range(5)]
        client.put("k", "v")
        assert all(cache.get("k") for cache in caches)


@pytest.mark.parametrize("variable", ["http_proxy", "https_proxy", "grpc_proxy"])
def test_a_proxy_is_only_the_second_way(server, monkeypatch, variable):
    tunnels, (_, port) = [], server.addresses[0].split(":")

    def forward(source, target):
        with suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_CONNECT(self):
            tunnels.append((self.path, self.headers["Proxy-Authorization"]))
            with socket.create_connection(("127.0.0.1", int(port))) as far:
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                threading.Thread(target=forward, args=(far, self.connection), daemon=True).start()
                forward(self.connection, far)

    def resolve(name, *arguments):
        if name == b"hidden.test":
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return original(b"127.0.0.1", *arguments)

    original = _socket.getaddrinfo
    monkeypatch.setattr("_socket.getaddrinfo", resolve)
    monkeypatch.setattr("tenure._net.endpoint.HEDGE_DELAY", 60)
    for name in "http_proxy", "https_proxy", "grpc_proxy", "no_proxy", "no_grpc_proxy":
        monkeypatch.delenv(name, raising=False)
    with serving(Proxy) as proxy:
        monkeypatch.setenv(variable, f"http://a:b@{proxy}")
        for name in "near.test", "hidden.test":
            with tenure.Client(f"{name}:{port}", timeout=60) as client:
                assert client.get("missing") is None
        assert tunnels == [(f"hidden.test:{port}", "Basic YTpi")]
        monkeypatch.setenv("no_proxy", "example.org, .test")
        with tenure.Client(f"hidden.test:{port}", timeout=1) as client, pytest.raises(tenure.Unavailable):
            client.get("missing")
        assert len(tunnels) == 1


def test_a_server_of_another_protocol_is_named():
    class Web(socketserver.BaseRequestHandler):
        def handle(self):
            self.request.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
            with suppress(OSError):
                while self.request.recv(65536):
                    pass

    with serving(Web) as address, tenure.Client(address, timeout=2) as client:
        with pytest.raises(tenure.Unavailable, match="does not speak gRPC"):
            client.get("k")


def test_a_write_gets_its_answer_from_a_server_that_is_shutting_down():
    class Leaving(socketserver.BaseRequestHandler):
        def handle(self):
            h2 = H2Connection(H2Configuration(client_side=False))
            h2.initiate_connection()
            while data := self.request.recv(65536):
                for event in h2.receive_data(data):
                    if isinstance(event, StreamEnded):
                        goodbye = GoAwayFrame(last_stream_id=event.stream_id).serialize()
                        self.request.sendall(h2.data_to_send() + goodbye)
                        h2.send_headers(event.stream_id, [(":status", "200"), ("content-type", "application/grpc")])
                        h2.send_data(event.stream_id, b"\0\0\0\0\4\x0a\x02\x18\x07")  # The revision is 7.
                        h2.send_headers(event.stream_id, [("grpc-status", "0")], end_stream=True)
                self.request.sendall(h2.data_to_send())

    with serving(Leaving) as address, tenure.Client(address, timeout=60) as client:
        assert client.put("k", "v") == 7


def test_a_debug_log_has_no_token(tmp_path, caplog):
    caplog.set_level(logging.DEBUG)
    with Cluster(tmp_path) as cluster:
        cluster.cli("user", "add", "root:secret", "--role", "root")
        cluster.cli("auth", "enable")
        with cluster.client(user="root", password="secret") as client:
            client.get("k")
            ((_, token),) = client._core.cluster.current._metadata
    assert token.decode() not in caplog.text and "hpack" not in caplog.text


def test_a_watch_without_memory_fails_with_the_cause_and_ends_no_other(tmp_path):
    with Cluster(tmp_path, flags=["--memory-limit-bytes=16777216"]) as cluster, cluster.client() as client:
        # The share of a client has room for three watches of such keys.
        watches = [client.watch(key) for key in ("k", "a" * 900_000, "b" * 900_000, "c" * 900_000)]
        client._core.cluster.timeout = 2
        with pytest.raises(tenure.Unavailable, match="no memory for another watch"):
            client.watch("d" * 900_000)
        cluster.cli("put", "k", "v")
        assert next(watches[0]).kv.value == b"v"


def test_a_new_password_ends_watches_but_no_lock(tmp_path):
    with Cluster(tmp_path) as cluster:
        for user in "root", "shop":
            cluster.cli("user", "add", f"{user}:secret", "--role", "root")
        cluster.cli("auth", "enable")

        def change_and_put(password):
            cluster.cli("--user=root:secret", "user", "passwd", "shop", "--interactive=false", input=password)
            cluster.cli("--user=root:secret", "put", "k", password)

        def await_renewal(lock):
            readings = itertools.pairwise(iter(lambda: lock.remaining, None))
            until(lambda: operator.lt(*next(readings)))

        with cluster.client(user="shop", password="secret") as client, client.lock("a", ttl=3) as lock:
            watch = client.watch("k")
            change_and_put("secret")
            assert next(watch).kv.value == b"secret"
            await_renewal(lock)
            change_and_put("other")
            with pytest.raises(tenure.LoginFailed):
                next(watch)
            await_renewal(lock)
            await_renewal(lock)
            change_and_put("secret")


def test_a_watch_keeps_its_connection_when_authentication_is_enabled(tmp_path, monkeypatch):
    with Cluster(tmp_path) as cluster:
        cluster.cli("user", "add", "root:secret", "--role", "root")
        with cluster.client(user="root", password="secret") as client:
            cache, link = client.cache("k"), client._core.cluster.current.calls
            replaced = []
            monkeypatch.setattr(link, "replace", lambda: replaced.append(link))
            cluster.cli("auth", "enable")
            cluster.cli("--user=root:secret", "put", "k", "v")
            until(lambda: cache.get("k"))
            assert not replaced


def test_the_files_for_tls_come_from_the_environment_with_the_endpoints(tmp_path):
    subprocess.run([BIN, "cert", "init", "n=127.0.0.1", "--dir", tmp_path], check=True, capture_output=True)
    ca, cert, key = (str(tmp_path / name) for name in ("ca.pem", "n.pem", "n.key"))
    flags = ["--cert-file", cert, "--key-file", key, "--client-cert-auth", "--trusted-ca-file", ca]
    with Cluster(tmp_path, 1, flags, "https", ["--cacert", ca, "--cert", cert, "--key", key]) as secured:
        variables = {"TENURE_CACERT": ca, "TENURE_CERT": cert, "TENURE_CERT_KEY": key}
        program = "import tenure; print(tenure.Client(timeout=60).get('k'))"
        assert python(program, TENURE_ENDPOINTS=secured.addresses[0], **variables) == "None\n"
