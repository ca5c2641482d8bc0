"""HAProxy serves a service whose instances do not fit into a DNS answer of 512 bytes."""

import pytest
import requests

from ports import free_port
from snippets import snippet
from waiting import DEADLINE_SECONDS, wait_for
from websites import start_haproxy

ADDRESSES = {f"127.0.1.{number + 1}" for number in range(35)}


@pytest.mark.parametrize("name", ["web.service.consul:{port} resolve-prefer ipv4", "_web._tcp.service.consul"], ids=["A", "SRV"])
@pytest.mark.parametrize("payload, used_count", [("", 3), ("accepted_payload_size 8192", 35)], ids=["default", "large"])
def test_a_service_with_35_instances(processes, agent, name, payload, used_count):
    proxy_port, port = free_port(), free_port()
    for address in ADDRESSES:
        agent.put("/v1/agent/service/register", {"Name": "web", "ID": address, "Address": address, "Port": port}).raise_for_status()
    wait_for("all instances", lambda: len(agent.get("/v1/health/service/web?passing").json()) == len(ADDRESSES))

    changes = {
        "8000": proxy_port,
        "8600": agent.dns_port,
        "accepted_payload_size 8192": payload,
        "10 _web._tcp.service.consul": f"{len(ADDRESSES)} {name.format(port=port)}",
    }
    # HAProxy also plays the instances. Each responds with its address.
    instances = f"""
frontend instances
    bind {",".join(f"{address}:{port}" for address in ADDRESSES)}
    http-request return status 200 content-type text/plain lf-string %[dst]
"""
    start_haproxy(processes, snippet("HAProxy", changes) + instances, proxy_port)

    def is_served():
        pages = {requests.get(f"http://127.0.0.1:{proxy_port}/", timeout=DEADLINE_SECONDS).text for _ in ADDRESSES}
        return pages <= ADDRESSES and len(pages) >= used_count

    wait_for(f"responses from {used_count} instances", is_served)
