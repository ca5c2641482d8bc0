"""One failed member blocks no lock and fails no request. Each test runs all recipes under one fault."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import pytest

import faults
import recipes
from balancers import haproxy, nginx
from cluster import members
from processes import run
from recipes import TTL_MS, Pair
from servers import Servers

failover = pytest.mark.failover


@pytest.fixture
def servers(own_processes, program):
    return Servers(own_processes, program, members(3), ["--bcrypt-cost=4"]).start()


@pytest.fixture
def survive(servers, start, start_applications, languages, rng, name, record_property, pytestconfig):
    """Runs the recipes under a fault. `first` acts before the others, and each of `alone` gets its own driver."""
    order = random.Random(f"{rng.random()}{name}")
    always_alone = [recipes.strict_cache] if pytestconfig.getoption("failover") else []

    def survive(fault, *arguments, first=None, alone=(), flags=(), lasts_ms=TTL_MS, **options):
        phases = fault(servers, cleanup, *arguments, **options)
        endpoints = next(phases)
        applications = [] if flags else start_applications(endpoints)
        pairs, lanes = [], []
        for language in languages:
            pair = Pair(servers, language, connect(language, flags, endpoints), connect(language, flags, endpoints))
            pairs.append(pair)
            # The first call has to find a working member. It differs from test to test.
            writing = recipes.WRITING + ([recipes.maps] if language == "java" else [])
            order.shuffle(writing)
            writing.sort(key=lambda recipe: recipe is not first)
            lanes.append([recipe(pair) for recipe in writing])
            lanes.append([recipe(pair) for recipe in recipes.FOLLOWING])
            lanes += [[recipe(pair, connect(language, flags, endpoints))] for recipe in (*always_alone, *alone)]
        for application in applications:
            lanes.append([recipes.visits(servers, application)])
            if application.name == "spring":
                lanes.append([recipes.scheduled_runs(servers, application.without_cookies())])
        holders = [driver for pair in pairs for driver in (pair.writer, pair.follower)]
        for driver in holders:
            driver.open(TTL_MS)
            driver.call("lock", name=f"shop/{driver}")

        advance(lanes)
        for application in applications:
            application.request_seconds.clear()
        next(phases)
        advance([*lanes, [outlast(servers, lasts_ms)]])
        advance(lanes)
        for driver in holders:
            assert driver.call("held", name=f"shop/{driver}")["held"] and servers.queue(f"shop/{driver}"), driver
        next(phases, None)

        record_property("lock handover", max((max(pair.handover_seconds), pair.language) for pair in pairs))
        if applications:
            record_property("request", max((max(each.request_seconds), each.name) for each in applications))

    def connect(language, flags, endpoints):
        driver = start(language, *flags, endpoints=endpoints())
        driver.call("get", key="shop/ready")
        return driver

    with ExitStack() as cleanup:
        yield survive


def advance(lanes):
    """Runs the next step of all recipes. Lanes run side by side, and the recipes of a lane one after another."""
    with ThreadPoolExecutor(len(lanes)) as pool:
        results = [pool.submit(lambda lane: [next(steps, None) for steps in lane], lane) for lane in lanes]
    if errors := [result.exception() for result in results if result.exception()]:
        raise ExceptionGroup("recipes failed", errors)


def outlast(servers, ttl_ms):
    if ttl_ms:
        servers.outlast(ttl_ms)
    yield


def test_no_fault(survive):
    survive(faults.none, lasts_ms=0)


@failover
@pytest.mark.parametrize("how", ["hangs", "dies", "disk"])
@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_failed_member(survive, role, how):
    survive(faults.failed_member, role, how)


@failover
def test_a_hung_disk_on_the_leader_and_slow_ones_on_the_followers(survive):
    survive(faults.hung_disk_among_slow_ones)


@pytest.mark.parametrize("balancer", [nginx, pytest.param(haproxy, marks=failover)])
def test_silent_streams_behind_a_proxy(survive, balancer):
    # A fill can wait for its cache, whose stream is silent.
    survive(faults.silent_member_behind, [balancer], is_noticed=True, first=recipes.cache)


@failover
@pytest.mark.parametrize("balancers", [[nginx], [haproxy], [nginx, haproxy]], ids=["nginx", "haproxy", "both"])
def test_a_proxy_that_keeps_using_a_silent_member(survive, balancers):
    survive(faults.silent_member_behind, balancers)


@failover
@pytest.mark.parametrize("balancer", [nginx, haproxy])
def test_short_locks_are_kept_behind_a_proxy_while_the_leader_hangs(servers, start, languages, balancer):
    address = balancer(servers.processes, servers.addresses)
    holders = [start(language, endpoints=[address]) for language in languages * 3]
    for number, driver in enumerate(holders):
        driver.open(4000)
        driver.call("lock", name=f"short-{number}")
    with servers.failure("hangs", servers.pick("leader")):
        servers.outlast(8000)
        for number, driver in enumerate(holders):
            assert driver.call("held", name=f"short-{number}")["held"], driver


@failover
def test_a_command_writes_a_key_with_a_ttl_through_such_a_proxy(servers):
    address = nginx(servers.processes, servers.addresses)
    with servers.failure("hangs", servers.pick("follower")):
        for number in range(4):
            run("tenure", f"--endpoints={address}", "put", f"key{number}", "value", "--ttl=1h")
            assert servers.get(f"key{number}") == ("value", 1)


@failover
def test_silent_streams_with_tls_and_a_limited_user(survive, servers, languages, tmp_path):
    run("tenure", "cert", "init", f"--dir={tmp_path}")
    run("tenure", "cert", "member", "all=127.0.0.1", f"--dir={tmp_path}")
    servers.tenure("role", "add", "shop")
    servers.tenure("role", "grant-permission", "shop", "readwrite", "shop/", "--prefix")
    for language in languages:
        services = [f"--service={name}" for name in recipes.service_names(language)]
        servers.tenure("role", "allow", "shop", "--session-namespace=drivers", f"--config={language}", *services)
    servers.tenure("user", "add", "alice:secret", "--role=shop")
    servers.enable_auth()
    flags = ["--cacert", str(tmp_path / "ca.pem"), "--user", "alice", "--password", "secret"]
    survive(faults.silent_member_behind, [partial(nginx, certificates=tmp_path)], is_noticed=True, flags=flags)


@pytest.mark.parametrize("how", ["drops", pytest.param("resets", marks=failover)])
def test_a_firewall_that_forgets_connections(survive, how):
    survive(faults.firewall, resets=how == "resets", alone=[recipes.plain_put], lasts_ms=TTL_MS // 2)


@pytest.mark.parametrize("sign", ["error", pytest.param("silence", marks=failover)])
def test_lost_responses(survive, sign):
    survive(faults.spoiled_writes, is_late=False, is_silent=sign == "silence", lasts_ms=0)


@failover
@pytest.mark.parametrize("sign", ["error", "silence"])
def test_late_writes(survive, sign):
    survive(faults.spoiled_writes, is_late=True, is_silent=sign == "silence", lasts_ms=0)
