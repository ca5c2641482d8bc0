"""Reading and following configuration sets, checked against the `tenure` program."""

import asyncio
import json
import random
from unittest.mock import Mock

import pytest
from conftest import TIMEOUT, Cluster, until

import tenure
from tenure import Put, config


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch):
    monkeypatch.setattr("tenure._recipes.following.CHECK_PAUSE", 0.1)
    monkeypatch.setattr("tenure._recipes.following._RETRY_PAUSE", 0.05)


def publish(client, **sets):
    client.txn(then=[Put(f"/config/{name}", json.dumps(items)) for name, items in sets.items()])


def assert_same_as_in_rust(client, server):
    theirs = json.loads(server.cli("config", "export", "shop", "--format=json").stdout)
    assert json.dumps(config.read(client, "shop").to_dict(), sort_keys=True) == json.dumps(theirs, sort_keys=True)


def test_a_reader_follows_versions_overrides_and_parents(client, server):
    server.cli("config", "set", "common", "log.level", "info")
    server.cli("config", "set", "shop", "workers", "4")
    with config.follow(client, "shop") as shop:
        versions = iter(shop)
        assert next(versions).to_dict() == {"workers": 4}
        server.cli("config", "set", "shop", "extends", "common")
        assert next(versions)["log.level"] == "info"
        server.cli("config", "set", "common", "log.level", "debug", "--for=1h")
        assert next(versions)["log.level"] == "debug"
        server.cli("config", "set", "shop", "sale", "true", "--for=1h")
        assert next(versions)["sale"] is True
        server.cli("lease", "revoke", f"{client.get('/config-overrides/shop/sale').lease:x}")
        assert "sale" not in next(versions) and "extends" not in shop.latest()
    assert list(versions) == []


def test_a_reader_has_the_order_of_the_imported_files(client, server, tmp_path):
    def import_rules(name, rules):
        (file := tmp_path / "rules.json").write_text(json.dumps({"rules": dict.fromkeys(rules, 1)}))
        server.cli("config", "import", name, str(file))

    import_rules("common", ["/staff/**", "/**"])
    import_rules("shop", ["/orders/**", "/**"])
    with config.follow(client, "shop", copy=tmp_path / "copy.json") as shop:
        versions = iter(shop)
        assert list(next(versions)["rules"]) == ["/orders/**", "/**"]
        server.cli("config", "set", "shop", "extends", "common")
        assert list(next(versions)["rules"]) == ["/staff/**", "/orders/**", "/**"]
        import_rules("shop", ["/**", "/orders/**"])
        assert list(next(versions)["rules"]) == ["/staff/**", "/**", "/orders/**"]
    theirs = json.loads(server.cli("config", "export", "shop", "--format=json").stdout)
    assert json.dumps(json.loads((tmp_path / "copy.json").read_text())) == json.dumps(theirs)


def test_random_sets_give_the_same_result_as_in_rust(client, server):
    chance = random.Random(1)

    def name():
        return ".".join(chance.choices("ab", k=chance.choice([1, 1, 2, 3])))

    def value(depth):
        return items(depth - 1) if depth and chance.random() < 0.5 else chance.choice([None, {}, *range(9)])

    def items(depth=2):
        return {name(): value(depth) for _ in range(chance.randrange(4))}

    for _ in range(40):
        client.delete("", prefix=True)
        publish(client, common=items(), shop={**items(), "extends": "common"})
        overrides = {
            (chance.choice(["shop", "common"]), name()): chance.choice([9, {}, {name(): 10}]) for _ in range(4)
        }
        puts = [Put(f"/config-overrides/{set}/{item}", json.dumps(new)) for (set, item), new in overrides.items()]
        puts += [Put(f"/config-overrides/{set}/.new/{item}", "") for set, item in overrides if chance.random() < 0.5]
        client.txn(then=puts)
        assert_same_as_in_rust(client, server)


def test_overrides_have_the_same_types_as_in_rust(client, server):
    texts = ["1", "1.0", "1.10", "-0", "01", " 1", "1e3", "1e16", "1e+16", "0.00001", "1e-7", "1e-07", "1e999", "NaN"]
    texts += [str(2**64 - 1), str(2**64), "", "null", " true", '"8"', "debug", '[1, "a"]', "{", b"\xff"]
    texts += ['{"a": 1, "a": 2}', '{"a.b": 1, "a": {"b": 2}}', '{"a": 1, "a.b": 2}']
    publish(client, shop={f"i{n}": 0 for n in range(len(texts))})
    client.txn(then=[Put(f"/config-overrides/shop/i{n}", text) for n, text in enumerate(texts)])
    assert_same_as_in_rust(client, server)


def test_a_reader_never_sees_half_of_a_change(client):
    publish(client, common={"a": 0}, shop={"b": 0, "extends": "common"})
    with config.follow(client, "shop") as shop:
        for n in range(1, 50):
            publish(client, common={"a": n}, shop={"b": n, "extends": "common"})
            latest = shop.latest()
            assert latest["a"] == latest["b"]
        until(lambda: shop.latest()["a"] == 49)


def test_types_and_copies(client):
    publish(client, shop={"port": "8080", "on": True, "ratio": 1, "db": {"password": "hunter2"}, "hosts": ["a"]})
    shop = config.read(client, "shop")
    assert (shop.get("port"), shop.get("port", type=int), shop.get("missing", 4, type=int)) == ("8080", 8080, 4)
    assert type(shop.get("ratio", type=float)) is float and shop["db"] == {"password": "hunter2"}
    shop["hosts"].append("b")
    assert shop["hosts"] == ["a"] and "hunter2" not in repr(shop)
    for name in "on", "db.password":
        with pytest.raises(config.ConfigError, match=rf"^the value of {name} has the type \w+, not int$"):
            shop.get(name, type=int)
    with pytest.raises(KeyError):
        shop["db.user"]
    with pytest.raises(tenure.InvalidArgument, match="slash"):
        config.read(client, "a/b")


@pytest.mark.parametrize(
    ("sets", "words"),
    [
        ({}, "there is no configuration set shop"),
        ({"shop": []}, "not a JSON object"),
        ({"shop": {"extends": "\ud800"}}, "surrogates"),
        ({"shop": {"a": json.loads("[" * 127 + "]" * 127)}}, "nested too deeply"),
        ({"shop": {"extends": 1}}, "must be the name of a set"),
        ({"shop": {"extends": "a"}}, "shop extends a, which does not exist"),
        ({"shop": {"extends": "a"}, "a": {"extends": "shop"}}, "shop extends a extends shop"),
        ({"shop" + "p" * n: {"extends": "shopp" + "p" * n} for n in range(33)}, "more than 32"),
    ],
)
def test_bad_sets(client, sets, words):
    publish(client, **sets)
    for start in config.read, config.follow:
        with pytest.raises(config.ConfigError, match=words):
            start(client, "shop")


def test_a_reader_keeps_its_copy_while_the_set_is_missing(client, caplog):
    publish(client, shop={"a": 1})
    with config.follow(client, "shop") as shop:
        client.delete("/config/shop")
        assert isinstance(until(lambda: shop.problem), config.SetNotFound) and shop.latest()["a"] == 1
        publish(client, shop={"a": True})
        until(lambda: shop.latest()["a"] is True and not shop.problem)
    assert "may be out of date" in until(lambda: caplog.text)
    caplog.clear()


def test_a_program_starts_with_the_file_during_an_outage(tmp_path):
    file = tmp_path / "shop.json"
    with Cluster(tmp_path) as server, server.client() as client, server.client(timeout=0.5) as hasty:
        publish(client, shop={"a": 1})
        config.follow(client, "shop", copy=file).close()
        assert json.loads(file.read_text()) == {"a": 1} and file.stat().st_mode & 0o777 == 0o600
        publish(client, shop={"a": 2})
        server.pause()
        with pytest.raises(tenure.Unavailable):
            config.follow(hasty, "shop", copy=tmp_path / "missing.json")
        shop = config.follow(hasty, "shop", copy=file)
        assert (shop.latest()["a"], shop.latest().revision, type(shop.problem)) == (1, 0, tenure.Unavailable)
        server.resume()
        until(lambda: shop.latest()["a"] == 2)
        assert json.loads(file.read_text()) == {"a": 2}


def test_a_reader_notices_that_the_data_was_replaced(tmp_path):
    with Cluster(tmp_path) as server, server.client() as client:
        for n in range(20):
            publish(client, shop={"a": n})
        shop = config.follow(client, "shop")
        server.stop()
        server.data_dir(server.members[0]).rename(tmp_path / "old")
        server.start()
        server.cli("config", "set", "shop", "a", "restored")
        until(lambda: shop.latest()["a"] == "restored")


def test_asyncio(client, server):
    async def main():
        async with (
            tenure.aio.Client(server.addresses, timeout=TIMEOUT) as client,
            config.follow(client, "shop") as shop,
        ):
            async for latest in shop:
                if latest["a"] == 2:
                    break
                await client.put("/config/shop", '{"a": 2}')
            assert (await shop.latest())["a"] == (await config.read(client, "shop"))["a"] == 2

    publish(client, shop={"a": 1})
    asyncio.run(main())


@pytest.mark.parametrize(("begin", "end"), [(Cluster.pause, Cluster.resume), (Cluster.stop, Cluster.restart)])
def test_a_program_with_a_password_starts_during_an_outage(tmp_path, begin, end):
    (file := tmp_path / "shop.json").write_text('{"a": 1}')
    with Cluster(tmp_path) as server:
        server.cli("config", "set", "shop", "a", "2")
        server.cli("user", "add", "root:secret", "--role", "root")
        server.cli("auth", "enable")
        begin(server)
        with server.client(0.5, user="root", password="secret") as client:
            shop = config.follow(client, "shop", copy=file)
            assert shop.latest()["a"] == 1
            end(server)
            until(lambda: shop.latest()["a"] == 2)


def test_a_reader_recovers_from_a_lack_of_memory(client, monkeypatch):
    publish(client, shop={"a": 1})
    with config.follow(client, "shop") as shop:
        with monkeypatch.context() as patch:
            patch.setattr("tenure._recipes.config_reader._combine", Mock(side_effect=MemoryError))
            publish(client, shop={"a": 2})
            assert "MemoryError" in str(until(lambda: shop.problem))
        until(lambda: shop.latest()["a"] == 2)


def test_a_number_that_would_be_rounded_is_an_error():
    with pytest.raises(config.ConfigError, match="cannot hold the value of id"):
        config.Config({"id": 2**53 + 1}, 0).get("id", type=float)
