"""The commands of the tutorial and of the section on dead clients work in their order, and print what the pages show."""

import re

import pytest

from ports import free_port
from snippets import DOCS, section

PAGE = DOCS / "tutorial.md"
DEAD_CLIENTS = section("Detect dead clients", DOCS / "guides" / "leases.md")
END_OF_STEP = "--- end of step ---"

# Job control is on, as in a terminal. `fg` does not print the name of the job. The trap stops the jobs of a failed run.
PROLOGUE = """\
exec 2>&1
set -m
fg() { builtin fg > /dev/null; }
trap 'kill $(jobs -p) 2> /dev/null; kill -CONT $(jobs -p) 2> /dev/null; wait' EXIT
"""
# On a busy machine, a slow member must cause neither a timeout nor an election.
TIMEOUTS = {"TENURE_COMMAND_TIMEOUT": "60s", "TENURE_DIAL_TIMEOUT": "60s", "TENURE_ELECTION_TIMEOUT": "3000"}

# The guide expects a server in another terminal.
START_SERVER = """\
tenure dev --port {port} --agent-port {agent_port} > dev.log 2>&1 &
until grep -sq Console dev.log; do sleep 0.1; done
export ETCDCTL_ENDPOINTS=127.0.0.1:{port}
"""

JOB_MESSAGE = re.compile(r"\[\d+\][-+ ] .*|tutorial\.sh: line \d+: +\d+ (Killed|Terminated) .*")
TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z|\b(\d+(\.\d+)?(ms|s|m))+\b")
# The console's port may be taken. The revision of an event depends on whether a service had time to report that it is stopping.
NUMBER = re.compile(r"\d+(?=/ui/| +DELETE )")
LEASE_OR_MEMBER = re.compile(r"\b([0-9a-f]{16}|n[123])\b")


def test_the_tutorial_prints_what_it_shows(processes):
    commands, shown = zip(*steps(PAGE.read_text()), strict=True)
    printed = run_in_one_shell(processes, commands)

    assert comparable(printed) == comparable(shown)

    # The comparison ignores times, but the last lesson is about them.
    (failover,) = (output for block, output in zip(commands, printed, strict=True) if "leader" in block)
    before, after = map(float, re.findall(r"active +([\d.]+)s +1m ", failover))
    assert before < 55 and after <= before + 1, "the lease keeps its remaining TTL"
    assert not list((processes.directory / "tmp").iterdir()), "the tutorial deletes its files"


def test_the_guide_to_dead_clients_prints_what_it_shows(processes):
    port, agent_port = free_port(), free_port()
    commands, shown = zip(*steps(DEAD_CLIENTS.replace(":8500", f":{agent_port}")), strict=True)
    _, *printed = run_in_one_shell(processes, [START_SERVER.format(port=port, agent_port=agent_port), *commands])

    def steady(outputs):
        """The client's port varies, and so does the time that the loop of renewals takes."""
        return comparable(re.sub(r"(?<=127\.0\.0\.1:)\d+|(?<=expired )(together|over \w+)", "", output) for output in outputs)

    assert steady(printed) == steady(shown)


def test_the_commands_have_no_comments():
    """An interactive zsh would take them for arguments."""
    for commands, _ in steps(PAGE.read_text()) + steps(DEAD_CLIENTS):
        assert not re.search(r"(^|\s)#", commands), commands


@pytest.mark.parametrize(
    "shown, printed, is_equal",
    [
        ("74bf7f40cc5ba188  9.9s  2026-12-26T06:10:48.350Z", "0de284dbcf0aff60 950ms 2027-01-01T00:00:00.000Z", True),
        ("killed n1, and now n2 leads", "killed n3, and now n1 leads", True),
        ("killed n1, and now n2 leads", "killed n3, and now n3 leads", False),
        ("token 6", "token 7", False),
        ("OK", "OK\nerror: no leader", False),
    ],
)
def test_the_comparison_ignores_only_what_varies(shown, printed, is_equal):
    assert (comparable([shown]) == comparable([printed])) == is_equal


def steps(page):
    """Returns each `sh` block with the `text` block after it. Commands without such a block must print nothing."""
    found = []
    for language, block in re.findall(r"^```(\w*)\n(.*?)^```$", page, re.MULTILINE | re.DOTALL):
        if language == "sh":
            found.append([block, ""])
        elif language != "yaml":
            assert language == "text" and found and not found[-1][1], f"neither commands nor their output:\n{block}"
            found[-1][1] = block
    return found


def run_in_one_shell(processes, blocks):
    """Returns the output of each block."""
    (processes.directory / "tutorial.sh").write_text(PROLOGUE + "".join(f"{block}echo {END_OF_STEP}\n" for block in blocks))
    temporary = processes.directory / "tmp"
    temporary.mkdir()
    shell = processes.start("shell", "bash", "tutorial.sh", env={**TIMEOUTS, "TMPDIR": str(temporary)})
    try:
        shell.wait()
    finally:
        # Each job has its own process group, so only the shell's trap reaches them.
        shell.stop()
    *outputs, rest = shell.stdout.read_text().split(f"{END_OF_STEP}\n")
    assert (len(outputs), rest) == (len(blocks), "")
    return outputs


def comparable(outputs):
    """Returns the lines of each output without padding, messages about jobs, and the values that vary.

    Leases and members are numbered in the order of their appearance, so it still matters which of them are the same.
    """
    numbers = {}

    def masked(line):
        line = LEASE_OR_MEMBER.sub(lambda found: f"<{numbers.setdefault(found[0], len(numbers))}>", line)
        return " ".join(NUMBER.sub("<number>", TIME.sub("<time>", line)).split())

    return [[masked(line) for line in output.splitlines() if line.strip() and not JOB_MESSAGE.fullmatch(line)] for output in outputs]
