"""Runs the commands that the guides show for the agent, against `tenure dev`."""

import re
import textwrap
from pathlib import Path

import pytest

from ports import free_port
from processes import run
from registry import Agent

DOCS = Path(__file__).parents[2] / "docs" / "guides"

# A failed request ends the script. A stream of events is read up to its first line.
PRELUDE = """
set -e
curl() {
    if [ "$1" = -N ]; then head -n 1 <(command curl -s "$@"); else command curl -s --fail-with-body "$@"; fi
}
"""


@pytest.mark.parametrize(
    ("page", "heading", "expected"),
    [
        ("agent.md", "# The agent", ['"Status":"passing"', "1 1 8080 7f000001.addr.dc1.consul."]),
        ("agent.md", "## Select instances", ["api-2"]),
        ("any-language.md", "## Take a lock", ['"ttl_ms":10000', '{"valid_ms":', '{"key":"locks/orders/']),
        ("any-language.md", "## Work in a pool", ['{"slot":0,"order":"work"}', '{"slot":1,"order":"work"}']),
        ("any-language.md", "## Elections", ['{"value":"10.0.0.7"}']),
        ("any-language.md", "## Register an instance", ['{"id":"web-1","state":"critical","output":"no database"}']),
        ("integrations.md", "## Consul's keys", ['truehello["app/greeting"]']),
        ("integrations.md", "## Consul's locks", ['true{"Key":"app/leader","LockIndex":1}\ntrue']),
        ("services.md", "## With curl", ['"Address":"10.0.0.9"', '"id":"a@', "data: []"]),
        ("config-sets.md", "## With curl", ['{"log":{"level":"debug"},"workers":8}', '"note":"more orders"', 'data: {"log"']),
        ("sessions.md", "## With curl", ['"cart":["tea"]', "Tenure-User: alice", '{"ended":1}{"ended":0}']),
    ],
)
def test_the_commands_work(processes, page, heading, expected):
    agent = Agent("dev", free_port(), free_port())
    dev = processes.start("dev", "tenure", "dev", "--port=0", f"--agent-port={agent.port}", f"--dns-port={agent.dns_port}")
    dev.wait_for("the agent to be ready", lambda: agent.get("/health").ok)

    section = (DOCS / page).read_text().partition(f"{heading}\n")[2].partition("\n## ")[0]
    commands = textwrap.dedent("".join(re.findall(r"^    .*\n", section, re.MULTILINE)))
    commands = commands.replace("localhost:8500", f"127.0.0.1:{agent.port}").replace("-p 8600", f"-p {agent.dns_port}")
    # The reader of a stream ends with the agent, so it must not keep the output open.
    printed = run("bash", "-c", f"cd {processes.directory}; exec 2>/dev/null\n{PRELUDE}{commands}")
    for text in expected:
        assert text in printed
