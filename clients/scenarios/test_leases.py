"""Batches, trees, leases on resources, and caches."""

from contextlib import closing

from interceptor import Interceptor
from waiting import wait_for

TTL_MS = 5000


def test_a_batch_is_kept_alive_and_ends_with_its_parent(servers, start, languages):
    trees = []
    for driver in [start(language) for language in languages]:
        root = driver.open()
        children = driver.call("grant", count=200, ttl_ms=TTL_MS, parent=root)["ids"]
        leaves = driver.call("grant", count=3, ttl_ms=0, parent=children[0])["ids"]
        trees.append((driver, root, children, leaves))

    servers.outlast(TTL_MS)
    for driver, root, children, leaves in trees:
        parents = {int(lease["id"]): int(lease["parent"]) for lease in servers.live(children + leaves)}
        assert parents == dict.fromkeys(children, root) | dict.fromkeys(leaves, children[0]), driver
        assert len(parents) == 203 and not driver.events("lease_lost"), driver
        servers.revoke(root)
        assert not servers.live(children + leaves)
    for driver, _, children, _ in trees:
        for child in children:
            driver.expect("lease_lost", id=child)


def test_a_child_without_a_ttl_learns_of_a_revoke_and_of_a_break(servers, start, languages, name):
    losses = []
    for driver in [start(language) for language in languages]:
        # The parent is not renewed during the test.
        child = {"ttl_ms": 0, "parent": driver.open(3_600_000)}
        plain, _ = driver.call("grant", count=2, **child)["ids"]
        [revoked] = driver.call("grant", count=1, resource=f"{name}-{driver}-revoked", **child)["ids"]
        [broken] = driver.call("grant", count=1, resource=f"{name}-{driver}-broken", **child)["ids"]
        servers.revoke(plain)
        servers.revoke(revoked)
        servers.tenure("lock", "break", f"{name}-{driver}-broken")
        losses.append((driver, {plain, revoked, broken}))
    for driver, ids in losses:
        for lease in ids:
            driver.expect("lease_lost", id=lease)
        assert {event["id"] for event in driver.events("lease_lost")} == ids and not driver.events("lost"), driver


def test_a_lease_on_a_resource_learns_of_a_break_before_its_next_renewal(servers, start, language, name):
    driver = start(language)
    [lease] = driver.call("grant", count=1, ttl_ms=3_600_000, resource=name)["ids"]
    servers.tenure("lock", "break", name)
    driver.expect("lease_lost", id=lease)


def test_a_lease_on_a_resource_and_a_lock_exclude_each_other(servers, start, language, name):
    owner, locker = start(language), start(language)
    owner.open()
    session = locker.open()
    [lease] = owner.call("grant", count=1, ttl_ms=120_000, resource=name)["ids"]
    locker.send("lock", name=name)
    servers.wait_for_queue(name, [lease, session])
    assert locker.is_waiting()

    servers.revoke(lease)
    locker.ok()
    assert owner.fails("grant", count=1, ttl_ms=120_000, resource=name) == "timeout"
    servers.wait_for_queue(name, [session])


def test_a_cache_follows_changes_and_fails_instead_of_getting_too_old(servers, start, new_proxy, languages, name):
    proxy, key = new_proxy(), f"{name}/key"
    caches = [start(language, endpoints=proxy.addresses) for language in languages]
    patient_caches = [start(language, endpoints=proxy.addresses) for language in languages]

    def all_return(value):
        for cache in caches + patient_caches:
            cache.send("cached", key=key)
        return {cache.reply().get("value") for cache in caches + patient_caches} == {value}

    servers.put(key, "first")
    for cache in caches + patient_caches:
        cache.call("cache", prefix=f"{name}/", max_age_ms=1000 if cache in caches else 600_000)
        assert cache.call("cached", key=key)["value"] == "first", cache
        assert cache.call("cached", key=f"{name}/missing")["value"] is None, cache
    servers.put(key, "second")
    wait_for("the change", lambda: all_return("second"))

    with proxy.silent():
        servers.put(key, "third")
        servers.outlast(1100)
        for cache in caches:
            cache.send("cached", key=key)
        for cache in patient_caches:
            assert cache.call("cached", key=key)["value"] == "second", cache
        for cache in caches:
            assert cache.error() == "unavailable", cache
    wait_for("the change after the outage", lambda: all_return("third"))


def test_a_strict_cache_never_returns_an_overwritten_value(servers, start, new_proxy, languages, name):
    proxy, key = new_proxy(), f"{name}/key"
    servers.tenure("cache", "allow", f"{name}/")
    caches = [start(language, endpoints=proxy.addresses) for language in languages]
    for cache in caches:
        cache.call("cache", prefix=f"{name}/", strict=True)
    for value in map(str, range(20)):
        servers.put(key, value)
        for cache in caches:
            assert cache.call("cached", key=key)["value"] == value, cache

    with proxy.silent():
        servers.put(key, "unseen")
        for cache in caches:
            cache.send("cached", key=key)
    for cache in caches:
        reply = cache.reply()
        assert reply.get("value") == "unseen" or reply.get("kind") == "unavailable", cache


def test_renewals_do_not_keep_a_strict_cache_in_use_whose_watch_is_behind(servers, start, languages, name):
    key = f"{name}/key"
    servers.tenure("cache", "allow", f"{name}/")
    servers.put(key, "old")
    with closing(Interceptor(servers.addresses[0])) as interceptor:
        caches = [start(language, endpoints=[interceptor.address]) for language in languages]
        for cache in caches:
            cache.call("cache", prefix=f"{name}/", strict=True)
            assert cache.call("cached", key=key)["value"] == "old"
        interceptor.delays_watches = True
        servers.put(key, "new")
        for cache in caches:
            cache.send("cached", key=key)
        for cache in caches:
            reply = cache.reply()
            assert reply.get("value") == "new" or reply.get("kind") == "unavailable", cache
