"""The previous versions that the suites compare with. .ci/versions.sh builds them."""

# Oldest first, each with its newest format of log entries.
ENTRY_FORMATS = {"e668221": 6, "540c66fa": 8}
CURRENT_ENTRY_FORMAT = 11
VERSIONS = list(ENTRY_FORMATS)


def lacks(version: str, added_after: str) -> bool:
    """Whether a version lacks a change that was made after the version `added_after`."""
    return VERSIONS.index(version) <= VERSIONS.index(added_after)
