"""Locks and elections while nothing fails."""


def test_waiters_get_the_lock_in_the_order_of_their_arrival(servers, start, languages, name):
    drivers = [start(language) for language in languages * 2]
    leases = [driver.open() for driver in drivers]
    for count, driver in enumerate(drivers, 1):
        driver.send("lock", name=name)
        servers.wait_for_queue(name, leases[:count])
    tokens = [int(claim["create_revision"]) for claim in servers.claims(name)]

    for place, driver in enumerate(drivers):
        assert driver.ok()["token"] == tokens[place], driver
        driver.call("put", name=name, key=f"{name}-last", value=driver.name)
        assert all(later.is_waiting() for later in drivers[place + 1 :])
        driver.call("unlock", name=name)
    servers.wait_for_queue(name, [])
    assert servers.get(f"{name}-last") == (drivers[-1].name, len(drivers))


def test_a_timeout_leaves_no_claim(servers, start, language, name):
    holder, waiter = start(language), start(language)
    lease = holder.open()
    waiter.open()
    holder.call("lock", name=name)
    # The shortest ones end while the request that enters the queue is on its way.
    for timeout_ms in (1, 2, 5, 300):
        assert waiter.fails("lock", name=name, timeout_ms=timeout_ms) == "timeout"
        servers.wait_for_queue(name, [lease])
    holder.call("unlock", name=name)
    waiter.call("lock", name=name, timeout_ms=60_000)


def test_a_reentered_lock_is_held_until_the_last_unlock(servers, start, language, name):
    driver = start(language)
    lease = driver.open()
    token = driver.call("lock", name=name)["token"]
    assert driver.call("reenter", name=name)["token"] == token
    driver.call("unlock", name=name)
    driver.call("put", name=name, key=f"{name}-key", value="still held")
    assert servers.queue(name) == [lease]
    driver.call("unlock", name=name)
    servers.wait_for_queue(name, [])
    assert driver.call("lock", name=name)["token"] > token
    assert not driver.events("lock_lost")


def test_a_lock_does_not_wait_for_one_with_a_longer_name(start, language, name):
    inner, outer = start(language), start(language)
    inner.open()
    outer.open()
    inner.call("lock", name=f"{name}/inner")
    outer.call("lock", name=name)


def test_a_broken_lock_is_lost_but_its_session_is_not(servers, start, language, name):
    holder, waiter = start(language), start(language)
    leases = [holder.open(), waiter.open()]
    token = holder.call("lock", name=name)["token"]
    assert holder.call("held", name=name)["held"]
    waiter.send("lock", name=name)
    servers.wait_for_queue(name, leases)

    servers.tenure("lock", "break", name, "--reason=stuck")
    holder.expect("lock_lost", name=name)
    assert waiter.ok()["token"] > token
    assert not holder.call("held", name=name)["held"]
    assert holder.fails("put", name=name, key=f"{name}-key", value="late") == "lost"
    assert servers.get(f"{name}-key") == (None, 0)
    holder.call("lock", name=f"{name}-other")
    assert not holder.events("lost")


def test_closing_a_session_releases_its_locks(servers, start, language, name):
    driver = start(language)
    lease = driver.open()
    driver.call("lock", name=name)
    driver.call("close")
    assert not servers.live([lease])
    assert not servers.queue(name)


def test_all_observers_see_each_leader_of_an_election(servers, start, languages, name):
    observers = [start(language) for language in languages]
    candidates = [start(language) for language in [*languages, languages[0]]]
    leases = [candidate.open() for candidate in candidates]
    for observer in observers:
        observer.call("observe", name=name)
    for count, candidate in enumerate(candidates, 1):
        candidate.send("campaign", name=name, value=candidate.name)
        servers.wait_for_queue(name, leases[:count])

    for place, candidate in enumerate(candidates):
        candidate.ok()
        for observer in observers:
            observer.expect("leader", name=name, value=candidate.name)
        assert all(later.is_waiting() for later in candidates[place + 1 :])
        candidate.call("resign", name=name)
    servers.wait_for_queue(name, [])
    for observer in observers:
        seen = [event["value"] for event in observer.events("leader") if event["value"]]
        assert seen == [candidate.name for candidate in candidates], observer


def test_wrong_arguments_are_invalid(start, language):
    driver = start(language)
    assert driver.fails("session", ttl_ms=0, holder="nobody") == "invalid"
    assert driver.fails("session", ttl_ms=60_000, holder="x" * 300) == "invalid"
    driver.open()
