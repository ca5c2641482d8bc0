"""Checks mutual exclusion, from the reports of workers that compete for one lock."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from drivers import Event

type History = Mapping[str, Sequence[Event]]


@dataclass(frozen=True, order=True)
class Interval:
    """When a worker believed that it held the lock."""

    from_ns: int
    until_ns: int
    token: int
    worker: str


def intervals(history: History) -> list[Interval]:
    found: dict[tuple[str, int], Interval] = {}
    for worker, events in history.items():
        for event in events:
            token = event["token"]
            if event["event"] == "held":
                found[worker, token] = Interval(event["from_ns"], event["until_ns"], token, worker)
            elif event["event"] == "released" and (held := found.get((worker, token))):
                found[worker, token] = Interval(held.from_ns, min(held.until_ns, event["at_ns"]), token, worker)
    return sorted(found.values())


def increments(history: History, *outcomes: str) -> list[tuple[int, int]]:
    """The value and the token of the increments with these outcomes, sorted."""
    events = (event for events in history.values() for event in events)
    return sorted((event["value"], event["token"]) for event in events if event.get("outcome") in outcomes)


def unexplained(history: History, counter: int) -> set[int]:
    """The values that the counter has had, although no worker may have written them."""
    return set(range(1, counter + 1)) - {value for value, _ in increments(history, "applied", "unknown")}


def violations(history: History, counter: int, write_count: int) -> list[str]:
    """`counter` is the last value of the key, and `write_count` is its version."""
    found = []
    for first, second in pairwise(intervals(history)):
        if second.from_ns < first.until_ns:
            found.append(f"overlap: {first} and {second}")
        if second.token <= first.token:
            found.append(f"token did not increase: {first} and {second}")
    applied = increments(history, "applied")
    for (value, token), (next_value, next_token) in pairwise(applied):
        if value == next_value:
            found.append(f"lost increment: tokens {token} and {next_token} both wrote {value}")
        if next_token < token:
            found.append(f"stale write: token {next_token} wrote {next_value} after token {token}")
    if write_count != counter or any(value > counter for value, _ in applied):
        found.append(f"lost increment: the counter is {counter} after {write_count} writes")
    if values := unexplained(history, counter):
        found.append(f"unreported write: {sorted(values)}")
    return found
