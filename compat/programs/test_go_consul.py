"""Consul's client for Go. Its tests are in compat/consul."""

import shutil
from pathlib import Path

from processes import run
from snippets import snippet

MODULE = Path(__file__).parents[1] / "consul"
# scripts/programs.sh has downloaded the modules.
GO = ["env", "GOPROXY=off", "go"]


def test_the_go_tests_pass(registry, agent):
    registry.configure("shop", "log.level", "info")
    other, victim = registry.add_agent(), registry.add_agent(ttl="10s")
    flags = [
        f"-agent={agent.address}",
        f"-other={other.address}",
        f"-victim={victim.address}",
        f"-victim-pid={registry.process_of[victim].child.pid}",
        registry.pick(consul="-consul=true", tenure="-consul=false"),
    ]
    # The tests of locks mostly wait.
    output = run(*GO, "test", "-C", MODULE, "-count=1", "-parallel=16", "-v", ".", *flags)
    assert "--- PASS" in output and "--- SKIP" not in output


def test_the_snippet_registers_and_sees_changes(processes, agent):
    for name in ("go.mod", "go.sum"):
        shutil.copy(MODULE / name, processes.directory)
    (processes.directory / "main.go").write_text(snippet("Go", {"8500": agent.port}))
    program = processes.start("snippet", *GO, "run", "main.go")
    program.wait_for("the instance", lambda: program.lines()[-1:] == ["1 healthy"])
    agent.put("/v1/agent/check/fail/service:worker").raise_for_status()
    program.wait_for("the failure", lambda: program.lines()[-1] == "0 healthy")
