"""Adjusts the requests of schemathesis: checks are aimed at the test, waits are short, and some names exist."""

import contextlib
import itertools
import json
import os
import re
from typing import Any

import requests

_gets_real_names = itertools.cycle([True, False])

# Consul has status 500 for these mistakes of callers.
CONSULS_ERRORS = re.compile(
    "missing session|invalid session|failed session lookup|Invalid Session TTL|Session TTL '|Invalid Behavior setting"
    "|Missing node registration|Missing check '|Check '|agent: No node found"
)


def confine(value: Any, target: str) -> Any:
    """Replaces the texts from which the agent could take the target of a check, in all spellings that it accepts."""
    replacements = {
        "http": f"http://{target}/",
        "tcp": target,
        "grpc": target,
        # A check without a host uses the address of its instance.
        "address": "127.0.0.1",
        # A check can also be one text.
        "check": f"tcp={target}",
        "checks": f"tcp={target}",
    }

    def visit(name: str, value: Any) -> Any:
        if isinstance(value, dict):
            return {key: visit(str(key).replace("_", "").lower(), inner) for key, inner in value.items()}
        if isinstance(value, list):
            return [visit(name, inner) for inner in value]
        return replacements.get(name, value) if isinstance(value, str) and value else value

    if isinstance(value, (str, bytes)):
        with contextlib.suppress(ValueError):
            if isinstance(parsed := json.loads(value), dict):
                return visit("", parsed)
    return visit("", value)


def before_call(context: Any, case: Any, kwargs: Any) -> None:
    case.body = confine(case.body, os.environ["CHECK_TARGET"])
    if case.query and ("index" in case.query or "hold" in case.path_parameters):
        case.query["wait"] = "10ms"
    if case.path == "/api/v1/holds" and isinstance(case.body, dict):
        case.body["wait"] = "0s"
    if next(_gets_real_names):
        use_real_names(case)


def use_real_names(case: Any) -> None:
    """Generated tokens and names of checks, holds and sessions are always unknown, so the agent would not read the rest of the request."""
    agent = os.environ["AGENT_URL"]
    if re.fullmatch(r"/api/v1/namespaces/\{namespace\}/session(/.*)?", case.path):
        case.path_parameters["namespace"] = "shop"
        token = requests.post(f"{agent}/api/v1/namespaces/shop/sessions", json={"user": "alice"}, timeout=60).json()["token"]
        case.headers["Authorization"] = f"Bearer {token}"
    elif "hold" in case.path_parameters:
        hold = requests.post(f"{agent}/api/v1/holds", json={"service": "held", "wait": "0s"}, timeout=60).json()
        case.path_parameters["hold"] = hold["hold"]
    elif "check" in case.path_parameters:
        instance: dict[str, Any] = {"Name": "reporter", "Check": {"TTL": "10m"}}
        requests.put(f"{agent}/v1/agent/service/register", json=instance, timeout=60).raise_for_status()
        case.path_parameters["check"] = "service:reporter"
    elif "session" in case.path_parameters or "acquire" in (case.query or {}):
        session = requests.put(f"{agent}/v1/session/create", timeout=60).json()["ID"]
        if "session" in case.path_parameters:
            case.path_parameters["session"] = session
        else:
            case.query["acquire"] = session


def status_500_is_consuls(context: Any, response: Any, case: Any) -> None:
    assert response.status_code != 500 or CONSULS_ERRORS.match(response.text), response.text


if "SCHEMATHESIS_HOOKS" in os.environ:
    # It is installed only in its own environment.
    import schemathesis  # type: ignore[import-not-found]

    schemathesis.hook(before_call)
    schemathesis.check(status_500_is_consuls)
