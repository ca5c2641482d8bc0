"""Workers in all languages share one lock, while they and the members fail."""

from functools import partial

import pytest

from history import increments, unexplained, violations
from waiting import wait_for

# Short, so that the faults end many sessions. The test does not need any session to last.
TTL_MS = 2000


@pytest.mark.through_agent
def test_no_holders_overlap_and_no_increment_is_lost(pytestconfig, servers, start, new_proxy, languages, name, rng):
    proxies = {}
    for language in languages * 2:
        proxy = new_proxy()
        proxies[start(language, endpoints=rng.sample(proxy.addresses, 3))] = proxy
    workers, key = list(proxies), f"{name}-counter"

    def history(of=workers):
        return {worker.name: worker.events("held", "increment", "released") for worker in of}

    def wait_for_progress(of):
        token = max((token for _, token in increments(history(), "applied")), default=0)
        for worker in of:
            wait_for(f"an increment of {worker}", partial(has_written, worker, token))

    def has_written(worker, after):
        return any(token > after for _, token in increments(history([worker]), "applied"))

    def fail_while_holding(worker, fault):
        def attempt():
            token = worker.expect_next("held")["token"]
            with fault():
                if [int(claim["create_revision"]) for claim in servers.claims(name)[:1]] != [token]:
                    return False
                wait_for_progress(other for other in workers if other != worker)
                return True

        wait_for(f"{worker} to hold the lock when the fault begins", attempt)

    def fail_member(role, how):
        with servers.failure(how, servers.pick(role)):
            wait_for_progress(workers)

    faults = {f"the {r} {h}": partial(fail_member, r, h) for r in ("leader", "follower") for h in ("hangs", "dies")}
    for worker in workers[: len(languages)]:
        faults[f"{worker} is paused"] = partial(fail_while_holding, worker, worker.paused)
        faults[f"{worker} is cut off"] = partial(fail_while_holding, worker, proxies[worker].silent)
    plan = list(faults) * (8 if pytestconfig.getoption("long") else 1)
    rng.shuffle(plan)

    for worker in workers:
        worker.call("work", name=name, key=key, ttl_ms=TTL_MS, holder=worker.name)
    wait_for_progress(workers)
    for fault in plan:
        print(fault)
        faults[fault]()
        wait_for_progress(workers)

    # The workers wait behind this lock, so the counter stands still.
    last = start(languages[0])
    last.open()
    last.call("lock", name=name)
    value, write_count = servers.get(key)
    wait_for("a report of each write", lambda: not unexplained(history(), int(value)))
    print({outcome: len(increments(history(), outcome)) for outcome in ("applied", "refused", "unknown")})
    assert violations(history(), int(value), write_count) == []
