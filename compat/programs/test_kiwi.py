"""kiwiproject's consul-client for Java works through two agents. The expectations are in compat/kiwi."""

import pytest

from jvm import java
from processes import run


@pytest.mark.parametrize("scenario", ["keys", "key-cache", "sessions", "transactions", "checks", "health-cache", "nodes"])
def test_scenario(registry, agent, scenario):
    run(*java("kiwi"), "tenure.Scenarios", scenario, agent.url, registry.add_agent().url)
