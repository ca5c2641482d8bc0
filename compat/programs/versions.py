"""The previous version, which the suites compare with. .ci/versions.sh builds it."""

PREVIOUS_COMMIT = "a24bf995"
PREVIOUS_ENTRY_FORMAT = 11
CURRENT_ENTRY_FORMAT = 14
