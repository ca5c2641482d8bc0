"""Tests that history.py finds each kind of violation."""

import pytest

from history import violations


def turn(token, from_ns, until_ns, value, outcome="applied", released_ns=1000):
    return [
        {"event": "held", "token": token, "from_ns": from_ns, "until_ns": until_ns},
        {"event": "increment", "token": token, "value": value, "outcome": outcome},
        {"event": "released", "token": token, "at_ns": released_ns},
    ]


@pytest.mark.parametrize(
    ("first", "second", "counter", "write_count", "expected"),
    [
        (turn(1, 0, 10, 1), turn(2, 10, 20, 2), 2, 2, set()),
        (turn(1, 0, 99, 1, released_ns=9), turn(2, 10, 20, 2), 2, 2, set()),
        (turn(1, 0, 10, 1, "unknown"), turn(2, 10, 20, 2), 2, 2, set()),
        (turn(1, 0, 10, 1, "unknown"), turn(2, 10, 20, 1), 1, 1, set()),
        (turn(1, 0, 11, 1), turn(2, 10, 20, 2), 2, 2, {"overlap"}),
        (turn(1, 0, 10, 1), turn(1, 10, 20, 2), 2, 2, {"token did not increase"}),
        (turn(1, 0, 10, 1), turn(2, 10, 20, 1), 1, 1, {"lost increment"}),
        (turn(1, 0, 10, 1, "unknown"), turn(2, 10, 20, 1), 1, 2, {"lost increment"}),
        (turn(1, 0, 10, 1), turn(2, 10, 20, 2), 1, 1, {"lost increment"}),
        (turn(1, 0, 10, 2), turn(2, 10, 20, 1), 2, 2, {"stale write"}),
        (turn(1, 0, 10, 1, "refused"), turn(2, 10, 20, 2), 2, 2, {"unreported write"}),
    ],
)
def test_the_checker_finds_exactly_the_violations(first, second, counter, write_count, expected):
    found = violations({"first": first, "second": second}, counter, write_count)
    assert {violation.partition(":")[0] for violation in found} == expected
