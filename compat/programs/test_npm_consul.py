"""npm's `consul`. Its tests are in compat/consul/npm."""

from pathlib import Path

from processes import run

TESTS = Path(__file__).parents[1] / "consul" / "npm" / "client.test.js"


def test_the_node_tests_pass(agent):
    output = run("env", f"AGENT_PORT={agent.port}", "node", "--test-reporter=tap", TESTS)
    assert "\nok 1 " in output and "# fail 0" in output
