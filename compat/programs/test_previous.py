"""Scripts that work with the previous version keep working: with the new program, and with the old one against a new server. The only
exceptions are the breaks that the changelog lists.
"""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

import breaks
from cluster import Cluster, members
from comparer import differences
from ports import free_port
from processes import Processes, run
from transcripts import FOLDER, Case, Result, Step, cases, read_case, record, surprise

CRATES = FOLDER.parents[1] / "crates"
CASES = cases()
PORT_COUNT = 12


@pytest.fixture
def new(pytestconfig: pytest.Config) -> Path:
    return pytestconfig.getoption("tenure")


@pytest.fixture
def old(pytestconfig: pytest.Config) -> Path:
    return pytestconfig.getoption("previous") or pytest.skip("--previous must name the program of the previous version")


def compare(processes: Processes, case: Case, old: Path, new: Path) -> Iterator[tuple[Step, str]]:
    ports = [free_port() for _ in range(PORT_COUNT)]
    for variant in case.variants:
        before = record(processes, case, variant, old, old, ports)
        for step, result in zip(case.steps, before, strict=True):
            if "new" not in step.marks and (text := surprise(step, result)):
                yield step, f"{variant}, old program: {text}"
        for name, client in ("new client", new), ("old client", old):
            for step, was, now in zip(case.steps, before, record(processes, case, variant, client, new, ports), strict=True):
                if not step.marks & {"new", "setup"}:
                    yield from ((step, f"{variant}, {name}: {text}") for text in differences(step, variant, was, now))
                elif (client == new or "setup" in step.marks) and (text := surprise(step, now)):
                    yield step, f"{variant}, {name}: {text}"


def unexplained(found: list[tuple[Step, str]], accepted: list[str]) -> list[str]:
    unchanged = set(accepted) - {step.command for step, _ in found}
    problems = [f"{step.command}\n    {text}" for step, text in found if step.command not in accepted]
    return problems + [f"breaks.toml lists a step that has not changed: {command}" for command in sorted(unchanged)]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
@pytest.mark.timeout(3600)
def test_only_additions_and_listed_breaks(processes: Processes, case: Case, old: Path, new: Path) -> None:
    if problems := unexplained(list(compare(processes, case, old, new)), breaks.accepted(case.name)):
        pytest.fail("\n".join(problems), pytrace=False)


def test_an_old_member_gets_changes_of_roles_without_a_write_id(processes: Processes, old: Path, new: Path) -> None:
    server = processes.directory / "etcd"
    server.symlink_to(old.resolve())
    endpoints = f"--endpoints={Cluster(processes, server, members(1)).start().endpoints}"
    run(new, endpoints, "role", "add", "shop")
    assert run(new, endpoints, "role", "ls", "-o", "name").split() == ["shop"]


def test_each_break_names_a_check() -> None:
    checks = {case.name for case in CASES} | {"flags", "go", "python", "java", "scenarios"}
    assert {check for one in breaks.BREAKS.values() for check in one} <= checks


def test_a_break_needs_an_upgrade_step() -> None:
    changelog = "## 1.0.0\n\n- **Feature.** Text\n\n### Upgrading from x\n\n- **Break.** Step\n\n## 0.9.0\n\n- **Old.** Text\n"
    assert breaks.read('["Break"]\nkeys = ["a"]', changelog) == {"Break": {"keys": ["a"]}}
    for title in "Feature", "Old", "Brea":
        with pytest.raises(ValueError, match=title):
            breaks.read(f'["{title}"]', changelog)


def helps(program: Path, *words: str) -> Iterator[tuple[str, str]]:
    """Each command without subcommands, with its help."""
    text = run(program, *words, "--help")
    listed = re.findall(r"^(?:Commands|\w[\w ]* commands):\n((?:  .*\n)+)", text, re.MULTILINE)
    if not listed:
        yield " ".join(words), text
    for word in re.findall(r"^  (\S+)", "".join(listed), re.MULTILINE):
        if word != "help":
            yield from helps(program, *words, word)


def test_each_command_keeps_its_flags(old: Path, new: Path) -> None:
    def flags(program: Path) -> set[str]:
        # With any other indentation, it is a wrapped sentence or example.
        pattern = re.compile(r"^  (?:(-\w), | {4})(--[\w-]+)|\[alias(?:es)?: ([^]]+)]", re.MULTILINE)
        found = set()
        for name, text in helps(program):
            found |= {f"{name} {flag}" for all in pattern.findall(text) for flag in all}
            # Global options are only named.
            named = text.partition("describes the others:")[2].partition("\n\n")[0]
            found |= {f"{name} {flag}" for flag in re.findall(r"--[\w-]+", named)}
        return found

    def is_refused(line: str) -> bool:
        """A flag that the help omits may still be accepted. The last argument keeps the command from running."""
        *words, flag = line.split()
        error = subprocess.run([new, *words, f"{flag}=1", "--no-such-flag"], capture_output=True, text=True).stderr
        return bool(re.search(rf"(unexpected argument '|unknown flag ){flag}(?![\w-])|unrecognized subcommand", error))

    assert is_refused("get --never-existed") and is_refused("serve --never-existed")
    assert set(filter(is_refused, flags(old) - flags(new))) == set(breaks.accepted("flags"))


def compared(pattern: str) -> list[re.Match[str]]:
    steps = (
        step.command.replace("$VARIANT", variant).replace('"', "").replace("'", "")
        for case in CASES
        for variant in case.variants
        for step in case.steps
        if "setup" not in step.marks
    )
    return [match for step in steps for match in re.finditer(pattern, step)]


def test_each_command_has_a_case(new: Path) -> None:
    commands = [name for name, _ in helps(new)]
    assert "lease grant" in commands
    assert not [name for name in commands if not compared(rf"\b(tenure|server) {name}( |$)")]


def test_each_route_of_the_agent_has_a_case() -> None:
    paths = yaml.safe_load((CRATES / "tenure-daemon/src/openapi.yaml").read_text())["paths"]
    routes = {(method.upper(), path) for path, methods in paths.items() for method in methods if method != "parameters"}
    assert ("GET", "/health") in routes
    for request in compared(r"\bapi ([A-Z]+) ([^ ?]+)"):
        # Some parameters contain slashes, so the most specific path counts.
        fitting = [path for path in paths if re.fullmatch(re.sub(r"\{\w+}", ".+", path), request[2])]
        routes.discard((request[1], max(fitting, key=lambda path: len(re.sub(r"\{\w+}", "", path)), default="")))
    assert not routes


def test_each_route_of_the_gateway_has_a_case() -> None:
    source = (CRATES / "tenure-server/src/http/gateway/routes.rs").read_text()
    routes = set()
    for prefix, table in re.findall(r'\("(/[\w/]+/)", &([A-Z]+)', source):
        rows = re.search(rf"const {table}: \[\(&str, &str\); (\d+)] = \[(.*?)];", source, re.DOTALL)
        assert rows, table
        paths = re.findall(r'\(\s*"([^"]+)",', rows[2])
        assert len(paths) == int(rows[1])
        routes.update(prefix + path for path in paths)
    assert {"/v3/kv/put", "/v3beta/kv/put", "/tenure/v1/leases/list"} <= routes
    assert not routes - {request[1] for request in compared(r"\bgateway (\S+)")}


TABLE = "JOB  NEXT  LAST\na    1     2\n"


@pytest.mark.parametrize(
    ("variant", "before", "after", "differs"),
    [
        ("table", TABLE, "JOB  NEXT  LAST  MISSED\na    1     2     0\n", False),
        ("table", TABLE, "JOB  NEXT  MISSED  LAST\na    1     0       2\n", True),
        ("table", TABLE, "JOB  NEXT\na    1\n", True),
        ("table", TABLE, TABLE + "b    1     2\n", True),
        ("table", "lease 7c0afcbbcefcf00c, 59m left\n", "lease 19c1099d9ac63a67, 1h left\n  keys  1\n", False),
        ("table", "lease 00000000000000a1\n", "lease 00000000000000a2\n", True),
        ("table", "", "done\n", True),
        ("name", "a\n", "a\nb\n", True),
        ("name", "a\n", "a  b\n", True),
        ("json", '{"a": [{"b": 1}], "left_ms": 5}', '{"a": [{"b": 1, "c": 2}], "left_ms": 4}', False),
        ("json", '{"a": [{"b": 1}]}', '{"a": [{"c": 1}]}', True),
        ("json", '{"a": 9.9}', '{"a": "9.9"}', True),
        ("json", '{"a": 1}', '{"a": true}', True),
        ("json", '{"left_ms": 5}', '{"left_ms": "5"}', True),
        ("json", '{"a": 1}\n{"a": 2}\n', '{"a": 1}\n', True),
        ("json", '{"a": 1}', 'note\n{"a": 1}', True),
        ("yaml", "a: 1\n", "a: 2\n", True),
    ],
)
def test_the_comparer_allows_only_additions(variant: str, before: str, after: str, differs: bool) -> None:
    assert bool(list(differences(Step("step"), variant, Result(0, before), Result(0, after)))) == differs


def test_a_changed_program_is_found(processes: Processes, new: Path) -> None:
    changed = processes.directory / "changed"
    changed.write_text(f"#!/bin/bash\n'{new.resolve()}' \"$@\" | sed 's/KEY  *VALUE/VALUE  KEY/'\nexit $((!!PIPESTATUS))\n")
    changed.chmod(0o755)
    case = read_case("sample", "SERVER=tenure; cluster # setup\ntenure put a 1\ntenure get a\ntenure get b # fails")
    found = list(compare(processes, case, new, changed))
    assert [step.command for step, _ in found] == ["tenure get a", "tenure get b"], found
    assert len(unexplained(found, ["tenure get b"])) == 1
    assert unexplained([], ["tenure get b"])
