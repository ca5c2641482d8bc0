"""The code blocks of docs/guides/integrations.md. Tests run them, so that the page stays correct."""

import re
from collections.abc import Mapping
from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs"
PAGE = DOCS / "guides" / "integrations.md"


def section(heading: str, page: Path = PAGE) -> str:
    _, text = page.read_text().split(f"\n## {heading}\n")
    return text.partition("\n## ")[0]


def code_blocks(heading: str, page: Path) -> list[str]:
    return re.findall(r"^```\w+\n(.*?)^```$", section(heading, page), re.MULTILINE | re.DOTALL)


def snippet(heading: str, changes: Mapping[str, object], place: int = 0, page: Path = PAGE) -> str:
    """Returns a block of a section. `changes` replaces texts in it, such as ports, and each of them must occur."""
    block = code_blocks(heading, page)[place]
    for old in changes:
        assert old in block, f"the block below {heading!r} does not contain {old!r}"
    # In one pass, because a new port can contain the digits of an old one.
    return re.sub("|".join(map(re.escape, changes)), lambda found: str(changes[found[0]]), block) if changes else block
