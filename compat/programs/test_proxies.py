"""Proxies work in front of a cluster: `etcd grpc-proxy`, `etcd gateway`, nginx and HAProxy."""

import json
import re

import pytest
import requests

from ports import free_address, free_port
from processes import run
from waiting import DEADLINE_SECONDS
from websites import start_haproxy, start_nginx


@pytest.mark.parametrize("proxy", ["grpc-proxy", "gateway"])
def test_keys_watches_leases_and_locks_work_through(proxy, processes, three_members):
    address = free_address()
    endpoints = ",".join(member.address for member in three_members.members)
    process = processes.start(proxy, "etcd", proxy, "start", f"--endpoints={endpoints}", f"--listen-addr={address}")
    command = ["etcdctl", f"--endpoints={address}", "--dial-timeout=60s", "--command-timeout=60s"]

    def etcdctl(*words):
        return run(*command, *words).strip()

    process.wait_for("the proxy", lambda: etcdctl("endpoint", "health"))
    lease = f"{json.loads(etcdctl('lease', 'grant', '600', '--write-out=json'))['ID']:x}"
    etcdctl("put", "greeting", "hello", f"--lease={lease}")
    assert etcdctl("get", "greeting", "--print-value-only") == "hello"
    assert three_members.etcdctl("get", "greeting", "--print-value-only") == "hello"
    assert "TTL(600)" in etcdctl("lease", "keep-alive", "--once", lease)

    watch = processes.start("watch", *command, "watch", "greeting", "--rev=1")
    watch.wait_for("the put", lambda: watch.lines() == ["PUT", "greeting", "hello"])
    etcdctl("lease", "revoke", lease)
    watch.wait_for("the deletion", lambda: watch.lines()[3:5] == ["DELETE", "greeting"])

    assert etcdctl("lock", "job", "--ttl=600", "echo", "locked") == "locked"


def nginx(processes, addresses, port):
    """Its limit cuts streams long before the client replaces them."""
    upstream = "".join(f"server {address} max_fails=0;" for address in addresses)
    server = f"listen 127.0.0.1:{port} http2; client_max_body_size 16k; location / {{ grpc_pass grpc://members; }}"
    start_nginx(processes, f"upstream members {{ {upstream} }} server {{ {server} }}", port)


def haproxy(processes, addresses, port):
    lines = ["listen members", "mode http", f"bind 127.0.0.1:{port} proto h2"]
    lines += [f"timeout {kind} 1h" for kind in ("connect", "client", "server")]
    lines += [f"server n{number} {address} proto h2" for number, address in enumerate(addresses)]
    start_haproxy(processes, "\n".join(lines) + "\n", port)


def multiplexed_count(cluster):
    pages = "".join(requests.get(f"{member.metrics_url}/metrics", timeout=DEADLINE_SECONDS).text for member in cluster.members)
    return sum(map(int, re.findall(r"^tenure_multiplexed_calls_total (\d+)", pages, re.MULTILINE)))


@pytest.mark.parametrize("start_proxy", [nginx, haproxy])
def test_a_busy_client_works_through(start_proxy, processes, three_members, server):
    port = free_port()
    start_proxy(processes, three_members.addresses, port)

    def bench(*words):
        flags = ["--library", "--connections=1", "--in-flight=4", "--rounds=1", "--duration=1h", "--command-timeout=60s"]
        run("tenure", "bench", *words, *flags, "--goal=errors<=0", f"--endpoints=127.0.0.1:{port}")

    # The warm-up writes up to 500 more keys.
    bench("put", "--total=500", "--value-size=3000", "--keep")
    written = three_members.etcdctl_json("get", "tenure-bench/", "--prefix", "--keys-only")["kvs"]
    assert len(written) >= 500
    assert {key["version"] for key in written} == {1}
    bench("lock", "--total=200")
    if server != "etcd":
        assert multiplexed_count(three_members) == 0
