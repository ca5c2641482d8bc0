"""Measures the CPU time and the memory of this process, and fails above the limits. Needs Linux.

python bench.py ENDPOINTS [--leases 10000] [--ttl 10] [--seconds 30] [--batch 100]     keeps leases alive
python bench.py ENDPOINTS --cancel 100000                                              cancels lock calls
"""

import argparse
import asyncio
import gc
import sys
import time

import tenure


def percent_of_a_core(seconds: float) -> float:
    began, cpu = time.monotonic(), time.process_time()
    time.sleep(seconds)
    return 100 * (time.process_time() - cpu) / (time.monotonic() - began)


def keep_alive(flags: argparse.Namespace) -> bool:
    with tenure.Client(flags.endpoints) as client:
        sessions = []
        # The grants are spread over the time between two renewals, so that the leases are due at different times.
        for at in range(0, flags.leases, flags.batch):
            sessions += client.grant_many([tenure.LeaseSpec(flags.ttl)] * min(flags.batch, flags.leases - at))
            time.sleep(flags.ttl / 3 * flags.batch / flags.leases)
        percent = percent_of_a_core(flags.seconds)
        alive = sum(isinstance(session, tenure.Session) and not session.loss for session in sessions)
    print(f"{alive} of {flags.leases} leases with a TTL of {flags.ttl:g} s are alive, for {percent:.2f} % of a core")
    return bool(alive == flags.leases and percent <= 2)


async def cancel(flags: argparse.Namespace) -> bool:
    async def measure(count: int) -> tuple[int, float]:
        for at in range(0, count, len(names)):
            calls = [asyncio.create_task(session.lock(name)) for name in names]
            # Some are cancelled before they enter the queue, and some while they wait.
            await asyncio.sleep(at // len(names) % 10 / 100)
            for call in calls:
                call.cancel()
            await asyncio.wait(calls)
        while len(await client.get_prefix("bench/")) > len(names):
            await asyncio.sleep(1)
        await asyncio.sleep(5)
        gc.collect()
        blocks, percent = sys.getallocatedblocks(), percent_of_a_core(flags.seconds)
        with open("/proc/self/status") as status:
            resident = next(line.split()[1] for line in status if line.startswith("VmRSS"))
        print(f"after {count} cancelled calls: {blocks} objects, {resident} KiB, {percent:.2f} % of a core when idle")
        return blocks, percent

    async with tenure.aio.Client(flags.endpoints) as client:
        holder, session = await client.session(flags.ttl), await client.session(flags.ttl)
        names = [f"bench/{number}" for number in range(50)]
        for name in names:
            await holder.lock(name)
        (blocks, percent), (blocks_after, percent_after) = await measure(5000), await measure(flags.cancel)
    return blocks_after <= 1.05 * blocks and percent_after <= percent + 0.2


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("endpoints")
    parser.add_argument("--leases", type=int, default=10_000)
    parser.add_argument("--ttl", type=float, default=10)
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--batch", type=int, default=100, help="leases in each grant")
    parser.add_argument("--cancel", type=int, metavar="COUNT", help="cancel lock calls instead")
    flags = parser.parse_args()
    sys.exit(not (asyncio.run(cancel(flags)) if flags.cancel else keep_alive(flags)))


if __name__ == "__main__":
    main()
