"""Envoy accepts the files of `tenure xds bootstrap envoy`, and connects with them only to the right agent."""

import json
import signal
from urllib.parse import unquote

import pytest

from envoy import Envoy
from ports import free_port
from processes import run

# Envoy cannot send `%` in a header.
TOKEN = 'a-token-100%-%PROTOCOL%-"\\x'
WEB_PORT = 8080


@pytest.fixture(autouse=True)
def files(processes, monkeypatch):
    monkeypatch.chdir(processes.directory)
    (processes.directory / "token").write_text(TOKEN + "\n")
    run("tenure", "cert", "init", "--dir=certs")


def bootstrap(*flags):
    return run("tenure", "xds", "bootstrap", "envoy", *flags)


def start_agent(tenure, address, *flags):
    """It refuses a wrong token even from this machine. Nothing connects to the instance of `web`."""
    tenure.agent.put("/v1/agent/service/register", {"Name": "web", "Address": "127.0.0.1", "Port": WEB_PORT}).raise_for_status()
    return tenure.process_of[tenure.add_agent(needs_tokens=True, flags=[f"--xds={address}", "--app-token-file=token", *flags])]


def tls_flags(host):
    """Creates a certificate with only this name. Those of `tenure cert` are also valid for this machine's loopback addresses."""
    request = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=agent -keyout agent.key -out agent.pem"
    extensions = ["-addext", f"subjectAltName={host}", "-addext", "basicConstraints=CA:FALSE"]
    run(*request.split(), "-CA", "certs/ca.pem", "-CAkey", "certs/ca.key", *extensions)
    return ["--tls-cert=agent.pem", "--tls-key=agent.key"]


def start_without_clusters(processes, *flags):
    """By default, Envoy would be ready only after 15 s."""
    file = json.loads(bootstrap(*flags))
    file["dynamic_resources"]["cds_config"]["initial_fetch_timeout"] = "0.1s"
    return Envoy.start(processes, json.dumps(file))


@pytest.mark.parametrize("address", ["8502", "[::1]:8502", "LocalHost.:8502"])
@pytest.mark.parametrize(
    "flags",
    [
        [],
        ["--token-file=token", "--ca-file=certs/ca.pem"],
        ["--proxy=8000=web", "--proxy=[::1]:8000=web", '--proxy=8001=订单 a=b:"%', "--admin=[::1]:9901", "--id=007"],
        ["--proxy=8000=true", "--id=007", "--token-file=token", "--output=yaml"],
    ],
    ids=["plain", "tls", "listeners", "yaml"],
)
def test_envoy_accepts_the_file_without_warnings(processes, address, flags):
    file = processes.directory / ("envoy.yaml" if "--output=yaml" in flags else "envoy.json")
    file.write_text(bootstrap(f"--xds={address}", *flags))
    envoy = processes.start("envoy", "envoy", "--mode", "validate", "--log-level", "warn", "-c", file)
    assert (envoy.wait(), envoy.stderr.read_text()) == (0, "")


@pytest.mark.parametrize(
    "bound, host, name",
    [("127.0.0.1", "127.0.0.1", "IP:127.0.0.1"), ("[::1]", "[::1]", "IP:::1"), ("127.0.0.1", "localhost", "DNS:localhost")],
)
def test_envoy_connects_with_tls_and_a_token(processes, tenure, bound, host, name):
    port = free_port()
    start_agent(tenure, f"{bound}:{port}", *tls_flags(name))
    file = bootstrap(f"--xds={host}:{port}", "--ca-file=certs/ca.pem", "--token-file=token")
    Envoy.start(processes, file).wait_for_healthy("web", WEB_PORT)


@pytest.mark.parametrize(
    "host, ca, failure", [("127.0.0.1", "certs", "san"), ("localhost", "certs", "san"), ("127.0.0.1", "other", "error")]
)
def test_envoy_refuses_another_name_or_ca(processes, tenure, host, ca, failure):
    port = free_port()
    run("tenure", "cert", "init", "--dir=other")
    start_agent(tenure, port, *tls_flags("DNS:other.example"))
    envoy = start_without_clusters(processes, f"--xds={host}:{port}", f"--ca-file={ca}/ca.pem")
    envoy.process.wait_for("the refusal", lambda: envoy.stat(f"cluster.tenure/xds.ssl.fail_verify_{failure}"))
    assert envoy.stat("cluster.tenure/xds.ssl.handshake") == 0


@pytest.mark.parametrize("wrong", ["a-token-in-a-header", "a-token-in-the-node-%"])
def test_envoy_logs_that_its_token_is_wrong(processes, tenure, wrong):
    port = free_port()
    start_agent(tenure, port)
    (processes.directory / "wrong").write_text(wrong)
    envoy = start_without_clusters(processes, f"--xds={port}", "--token-file=wrong")
    envoy.process.wait_for("the refusal", lambda: "the token is unknown" in unquote(envoy.process.stderr.read_text()))
    assert not envoy.endpoints("web")


def test_envoy_notices_a_silent_agent_and_keeps_reconnecting(processes, tenure):
    port = free_port()
    agent = start_agent(tenure, port)
    envoy = Envoy.start(processes, bootstrap(f"--xds={port}"))
    envoy.wait_for_healthy("web", WEB_PORT)

    agent.child.send_signal(signal.SIGSTOP)
    envoy.process.wait_for("a ping to time out", lambda: envoy.stat("cluster.tenure/xds.http2.keepalive_timeout"))
    agent.kill()
    # With Envoy's default pauses, this would take about six minutes.
    envoy.process.wait_for("30 attempts", lambda: envoy.stat("cluster.tenure/xds.upstream_cx_connect_fail") >= 30)
    assert envoy.endpoints("web") == {WEB_PORT: "HEALTHY"}

    start_agent(tenure, port)
    tenure.agent.put("/v1/agent/service/deregister/web").raise_for_status()
    envoy.wait_for_healthy("web")
