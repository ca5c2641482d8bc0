"""Registering and following services, checked against the `tenure` program."""

import asyncio
import json
import subprocess

import pytest
from conftest import BIN, TIMEOUT, Cluster, python, until

import tenure
from tenure import services
from tenure._recipes.recovery import Recovery
from tenure._runtime.clock import now
from tenure.services import Instance, Level, State, Status


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch):
    monkeypatch.setattr("tenure._recipes.following.CHECK_PAUSE", 0.1)
    monkeypatch.setattr("tenure._recipes.registrar.CHECK_PAUSE", 0.1)


def listed(server, name="web"):
    return json.loads(server.cli("service", "get", name, "-ojson").stdout)


def states(follower):
    return [(instance.state, instance.output) for instance in follower.latest()]


def register(client, address="10.0.0.7", **options):
    registration = services.register(client, "web", address, 8080, id="a", ttl=TIMEOUT, **options)
    assert registration.wait_registered(TIMEOUT)
    return registration


def lease(client):
    return (found := client.get("/services/web/a")) and found.lease


def test_the_program_sees_an_instance_and_its_maintenance_is_followed(client, server):
    with services.follow(client, "web") as web:
        changes = iter(web)
        assert next(changes) == []
        with register(client, "::1", tags=["日本"], meta={"zone": "a"}, holder_only=True) as registration:
            assert next(changes) == [Instance("web", "a", "::1", 8080, ("日本",), {"zone": "a"})]
            assert web.healthy()[0].endpoint == "[::1]:8080"
            (row,) = listed(server)
            assert (row["id"], row["state"], row["port"], row["tags"]) == ("a", "healthy", 8080, ["日本"])
            server.cli("service", "maintenance", "web", "a", "--reason", "new disk")
            assert [(one.state, one.maintenance) for one in next(changes)] == [(State.MAINTENANCE, "new disk")]
            assert web.healthy() == []
        assert next(changes) == [] and registration.status is Status.DEREGISTERED
    assert list(changes) == []
    with pytest.raises(tenure.Closed):
        web.latest()


def test_an_instance_of_the_program_becomes_late_and_leaves(client, server):
    command = [
        BIN,
        "--endpoints",
        server.endpoints,
        "service",
        "register",
        "db",
        "--port=5432",
        "--ttl=1s",
        "--grace=10m",
    ]
    with services.follow(client) as everything:
        # Without a command, it has no supervisor that would end its lease.
        with subprocess.Popen([*command, "--id=b"], stderr=subprocess.DEVNULL) as process:
            until(everything.healthy)
            process.kill()
        until(lambda: states(everything) == [(State.LATE, "")])
        assert services.instances(client, "db") == everything.latest()
        server.cli("service", "deregister", "db", "b")
        until(lambda: not everything.latest())


def test_values_of_other_programs_mean_the_same_as_in_rust(client, server):
    values = {
        "endpoint": "10.0.0.9:5432",
        "ipv6": "[::1]:80",
        "bare-ipv6": "::1",
        "10.0.0.9:80": "up",
        "10.0.0.9:81": "10.0.0.8:82",
        "word": '"db.internal"',
        "big-port": "db:65536",
        "words": "all is well",
        "nothing": "",
        "go": '{"Addr":"10.0.0.9:5432","Metadata":{"weight":3,"zone":"a"}}',
        "short": '\ufeff {"address":"db"}',
        "critical": '{"address":"db","health":"critical","output":"no disk"}',
        "no-address": '{"port":1}',
        "bad-tags": '{"address":"db","tags":"a"}',
        "malformed": "{",
        "binary": b"\xff",
    }
    client.txn(then=[tenure.Put(f"/services/web/{id}", value) for id, value in values.items()])
    client.txn(then=[tenure.Put(key, "x") for key in ("/services/web", "/services/web/a/b", b"/services/web/\xff")])
    ours = [(one.id, one.address, one.port, one.meta, one.state.value) for one in services.instances(client)]
    assert ours == [(row["id"], row["address"], row.get("port"), row["meta"], row["state"]) for row in listed(server)]
    assert len(ours) == len(values)


def test_reports_and_stopping_set_the_health(client):
    with services.follow(client, "web") as web, register(client, report_within=TIMEOUT) as registration:
        until(lambda: states(web) == [(State.CRITICAL, "")])
        for level, output, expected in [
            (Level.PASSING, " warm\n", (State.HEALTHY, "warm")),
            (Level.WARNING, "slow", (State.HEALTHY, "[warning] slow")),
            (Level.CRITICAL, "é" * 5000, (State.CRITICAL, "é" * 2046 + "…")),
            (Level.PASSING, "[warning] no", (State.HEALTHY, " [warning] no")),
        ]:
            registration.report(level, output)
            until(lambda expected=expected: states(web) == [expected])
        registration.set_stopping()
        registration.report()
        until(lambda: states(web) == [(State.CRITICAL, "stopping")])
        registration.set_stopping(False)
        until(lambda: states(web) == [(State.CRITICAL, "")])


def test_an_instance_without_reports_becomes_critical(client):
    with services.follow(client, "web") as web, register(client, report_within=0.2) as registration:
        until(lambda: registration.report() or web.healthy())
        until(lambda: states(web) == [(State.CRITICAL, "no result within 0.2s")])


def test_it_comes_back_until_it_is_deregistered(client, server, caplog):
    with register(client) as registration:
        first = lease(client)
        client.delete("/services/web/a")
        until(lambda: lease(client) == first)
        client.put("/services/web/a", "overwritten")
        until(lambda: lease(client) == first)
        server.cli("lease", "revoke", f"{first:x}")
        until(lambda: lease(client) not in (None, first))
        server.cli("service", "deregister", "web", "a")
        until(lambda: registration.status is Status.DEREGISTERED)
        assert not registration.wait_registered() and not lease(client)
    caplog.clear()


def test_a_healthy_process_is_listed_and_otherwise_the_newer_one(client, caplog):
    def is_listed(address):
        return [instance.address for instance in services.instances(client, "web")] == [address]

    with register(client, "old") as old:
        with register(client, "new") as new:
            until(lambda: old.status is Status.REPLACED)
            assert is_listed("new")
            new.report(Level.CRITICAL)
            until(lambda: is_listed("old"))
            new.report()
            until(lambda: is_listed("new"))
        until(lambda: is_listed("old"))
    caplog.clear()


def test_both_sides_outlast_an_outage(tmp_path):
    with Cluster(tmp_path) as server, server.client() as client, server.client(timeout=1) as hasty:
        registration = services.register(hasty, "web", "10.0.0.7", id="a", ttl=1, grace=0)
        first, web = until(lambda: lease(client)), services.follow(hasty, "web")
        server.pause()
        until(lambda: web.problem and registration.status is Status.REGISTERING)
        assert [instance.id for instance in web.latest()] == ["a"] and web.age >= 1
        server.resume()
        until(lambda: lease(client) not in (None, first) and not web.problem and web.healthy())
        hasty.close()
        until(lambda: not lease(client))


def test_missing_instances_stay_healthy_for_a_time_after_an_outage(tmp_path, monkeypatch):
    # Only the jumps of this clock are long enough to be an outage, and to end the time of a kept instance.
    skipped = 0.0
    monkeypatch.setattr("tenure._recipes.listing.now", lambda: now() + skipped)
    for name in ("OUTDATED_AFTER", "CATCH_UP_TIME", "KEPT_FOR_MAX"):
        monkeypatch.setattr(f"tenure._recipes.recovery.{name}", 3600)
    with Cluster(tmp_path) as server, server.client() as client:
        client.txn(then=[tenure.Put(f"/services/web/{id}", "h:1") for id in ("early", "fails", "gone", "repaired")])
        web = services.follow(client, "web")
        client.delete("/services/web/early")
        until(lambda: len(web.latest()) == 3)
        skipped = 3600
        client.put("/maintenance/web/repaired", "new disk")
        client.delete("/services/web/gone")
        client.delete("/services/web/repaired")
        client.put("/services/web/fails", '{"address":"h","health":"critical"}')
        until(lambda: states(web) == [(State.CRITICAL, ""), (State.HEALTHY, "")])
        client.delete("/services/web/fails")
        until(lambda: [one.id for one in web.latest()] == ["gone"])
        changes = iter(web)
        assert len(next(changes)) == 1
        skipped = 7200
        assert next(changes) == []
        web.close()


@pytest.mark.parametrize(("age", "length"), [(9, 0), (12, 12), (60, 15)])
def test_a_recovery_lasts_as_long_as_its_outage_but_at_most_15_seconds(age, length):
    recovery = Recovery()
    recovery.look_for_outage(age, 100)
    assert sum(recovery.keeps(("web", "a"), at, is_lost=True) for at in range(100, 200)) == length


def test_a_flapping_link_keeps_an_instance_for_at_most_30_seconds():
    recovery = Recovery()
    for at in range(100, 131):
        recovery.look_for_outage(60, at)
        assert recovery.keeps(("web", "a"), at, is_lost=True) == (at < 130)


def test_a_forked_child_follows_by_itself_and_leaves_the_registration_alone(client, server):
    code = """
import os, sys, tenure, tenure.services
client = tenure.Client(sys.argv[1], timeout=60)
with tenure.services.register(client, "web", "parent", id="a", ttl=60) as registration:
    registration.wait_registered()
    web = tenure.services.follow(client, "web")
    if os.fork() == 0:
        client.put("/services/web/b", "child")
        assert [one.address for one in web.latest()] == ["parent", "child"]
        client.delete("/services/web/b")
        next(listed for listed in web if len(listed) == 1)
        sys.exit()
    assert os.wait()[1] == 0
    print(*(one.address for one in tenure.services.instances(client)))
"""
    assert python(code, *server.addresses) == "parent\n"


def test_asyncio(client, server):
    async def main():
        async with (
            tenure.aio.Client(server.addresses, timeout=TIMEOUT) as client,
            services.follow(client, "web") as web,
        ):
            changes = aiter(web)
            assert await anext(changes) == []
            async with services.register(client, "web", "10.0.0.7", 80, ttl=TIMEOUT) as registration:
                assert await registration.wait_registered(TIMEOUT) and registration.id.endswith("-80")
                assert await anext(changes) == await web.healthy() == await services.instances(client)
            assert await anext(changes) == []

    asyncio.run(main())


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"name": "a/b"}, "slash"),
        ({"name": "é" * 61}, "120 bytes"),
        ({"id": ""}, "empty"),
        ({"id": "a\n"}, "control"),
        ({"id": " a"}, "space"),
        ({"address": None}, "address"),
        ({"port": 65536}, "port"),
        ({"tags": "a"}, "tags"),
        ({"meta": {"a": 1}}, "meta"),
        ({"ttl": 0}, "ttl"),
        ({"grace": -1}, "grace"),
        ({"report_within": 0}, "report_within"),
        ({"client": "127.0.0.1:2379"}, "tenure.Client"),
    ],
)
def test_bad_arguments(client, options, words):
    with pytest.raises(tenure.InvalidArgument, match=words):
        services.register(**{"client": client, "name": "web", "address": "db", **options})
