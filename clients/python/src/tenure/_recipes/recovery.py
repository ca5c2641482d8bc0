"""Decides which instances a `Listing` keeps after an outage. Leases can expire during an outage although their
instances work. Recovery is the time in which they register again. See "Lists of instances" in
clients/spec/README.md.
"""

import math

# The cluster confirms a list more often than this while it is available.
OUTDATED_AFTER = 10.0
# The longest recovery.
CATCH_UP_TIME = 15.0
# How long an instance can stay healthy after the copy has lost it. On a flapping link, the recovery never ends.
KEPT_FOR_MAX = 2 * CATCH_UP_TIME
# How often a recovery checks whether its time is over.
CHECK_EVERY = 1.0


class Recovery:
    def __init__(self) -> None:
        self._ends_at = -math.inf
        # When each kept instance was first late or missing, by its service and ID.
        self.kept_since: dict[tuple[str, str], float] = {}

    def look_for_outage(self, age: float, at: float) -> None:
        if age >= OUTDATED_AFTER:
            self._ends_at = max(self._ends_at, at + min(age, CATCH_UP_TIME))

    def keeps(self, name: tuple[str, str], at: float, *, is_lost: bool) -> bool:
        """`is_lost` says that the instance is listed as healthy, and that it is only late or missing in the copy."""
        since = self.kept_since.pop(name, at)
        is_kept = is_lost and at < self._ends_at and at - since < KEPT_FOR_MAX
        if is_kept:
            self.kept_since[name] = since
        return is_kept
