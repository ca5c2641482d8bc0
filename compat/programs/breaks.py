"""Reads compat/previous/breaks.toml, which says where the breaks in the changelog show. The checks accept no other differences.

`breaks.py LIBRARY` prints the argument with which the previous version's test script skips the affected tests.
"""

import re
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
type Breaks = dict[str, dict[str, list[str]]]


def read(table: str, changelog: str) -> Breaks:
    """Refuses a break that has no upgrade step."""
    steps = changelog.partition("\n### Upgrading from ")[2].partition("\n#")[0]
    titles = re.findall(r"^- \*\*(.+?)\.?\*\*", steps, re.MULTILINE)
    breaks = tomllib.loads(table)
    if unlisted := [title for title in breaks if title not in titles]:
        raise ValueError(f"CHANGELOG.md has no upgrade steps with these titles: {unlisted}")
    return breaks


BREAKS = read((ROOT / "compat/previous/breaks.toml").read_text(), (ROOT / "CHANGELOG.md").read_text())


def accepted(check: str) -> list[str]:
    return [item for checks in BREAKS.values() for item in checks.get(check, [])]


def skip_argument(library: str, tests: list[str]) -> str:
    if library == "go":
        return f"-skip=^({'|'.join(tests)})$"
    if library == "java":
        return "-Dtest=" + ",".join(f"!{test}" for test in tests)
    return f"-knot ({' or '.join(tests)})"


if __name__ == "__main__" and (skipped := accepted(sys.argv[1])):
    print(skip_argument(sys.argv[1], skipped))
