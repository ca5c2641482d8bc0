"""schemathesis generates requests from the agent's OpenAPI file, and none gets status 500 without a reason."""

import json
import re
import socket
from pathlib import Path

import yaml

import schemathesis_hook
from websites import Website

# The agent answers 501 for features of Consul that it lacks, and 503 above its limits. A check in the hook decides about 500.
CONFIG = """
[checks.not_a_server_error]
expected-statuses = ["2xx", "3xx", "4xx", 500, 501, 503]
"""


def test_generated_checks_are_aimed_at_the_test():
    generated = {"Name": "a", "ADDRESS": "b", "Port": 1, "check": {"H_ttp": "c", "TCP": ""}, "Checks": ["d", {"grpc": "e"}]}
    assert schemathesis_hook.confine(generated, "127.0.0.1:2") == {
        "Name": "a",
        "ADDRESS": "127.0.0.1",
        "Port": 1,
        "check": {"H_ttp": "http://127.0.0.1:2/", "TCP": ""},
        "Checks": ["tcp=127.0.0.1:2", {"grpc": "127.0.0.1:2"}],
    }
    assert schemathesis_hook.confine(b'{"Check": {"TCP": "a"}}', "127.0.0.1:2") == {"Check": {"TCP": "127.0.0.1:2"}}


def test_no_request_gets_status_500(processes, tenure):
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "this test needs its own network; run it as root"
    (processes.directory / "schemathesis.toml").write_text(CONFIG)
    tenure.configure("shop", "log.level", "info")
    # schemathesis adds links to the responses of a route. With YAML's aliases, they would also appear in other routes.
    schema = processes.directory / "openapi.json"
    schema.write_text(json.dumps(yaml.safe_load(tenure.agent.get("/api/v1/openapi.yaml").text)))
    schemathesis = processes.start(
        "schemathesis",
        "schemathesis",
        "run",
        str(schema),
        f"--url={tenure.agent.url}",
        "--checks=not_a_server_error,status_500_is_consuls",
        # It would stop the agent.
        "--exclude-path=/v1/agent/leave",
        "--max-examples=50",
        "--max-redirects=0",
        "--request-timeout=60",
        "--seed=1",
        "--generation-database=none",
        "--suppress-health-check=all",
        env={
            "SCHEMATHESIS_HOOKS": "schemathesis_hook",
            "PYTHONPATH": str(Path(schemathesis_hook.__file__).parent),
            "PYTHONDONTWRITEBYTECODE": "1",
            "AGENT_URL": tenure.agent.url,
            "CHECK_TARGET": f"127.0.0.1:{Website(processes).port}",
        },
    )
    code = schemathesis.child.wait()
    print(schemathesis.stdout.read_text())
    assert code == 0

    metrics = tenure.agent.get("/metrics").text
    for route in (
        "/v1/agent/check/update/{*check}",
        "/api/v1/namespaces/{namespace}/session/rotate",
        "/api/v1/config/{app}",
        "/api/v1/holds/{hold}",
        "/v1/session/renew/{session}",
    ):
        assert any(f'"{route}"' in line and '"200"' in line for line in metrics.splitlines()), f"{route} never succeeded"
    failed = [line for line in metrics.splitlines() if '"500"' in line]
    assert all(re.search('"/v1/(session|kv|agent/force-leave)/', line) for line in failed), failed
    assert tenure.agent.get("/health").ok
    # A panic can look like status 503.
    assert not [log.name for log in processes.directory.glob("*.err") if "panicked" in log.read_text(errors="replace")]
