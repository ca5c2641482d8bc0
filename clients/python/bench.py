"""Measures the CPU time that this process needs to keep leases alive, and fails above 2 % of a core.

python bench.py ENDPOINTS [--leases 10000] [--ttl 10] [--seconds 30] [--batch 100]
"""

import argparse
import sys
import time

import tenure


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("endpoints")
    parser.add_argument("--leases", type=int, default=10_000)
    parser.add_argument("--ttl", type=float, default=10)
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--batch", type=int, default=100, help="leases in each grant")
    flags = parser.parse_args()
    with tenure.Client(flags.endpoints) as client:
        sessions = []
        # The grants are spread over the time between two renewals, so that the leases are due at different times.
        for at in range(0, flags.leases, flags.batch):
            sessions += client.grant_many([tenure.LeaseSpec(flags.ttl)] * min(flags.batch, flags.leases - at))
            time.sleep(flags.ttl / 3 * flags.batch / flags.leases)
        began, cpu = time.monotonic(), time.process_time()
        time.sleep(flags.seconds)
        percent = 100 * (time.process_time() - cpu) / (time.monotonic() - began)
        alive = sum(isinstance(session, tenure.Session) and not session.loss for session in sessions)
    print(f"{alive} of {flags.leases} leases with a TTL of {flags.ttl:g} s are alive, for {percent:.2f} % of a core")
    sys.exit(alive < flags.leases or percent > 2)


if __name__ == "__main__":
    main()
