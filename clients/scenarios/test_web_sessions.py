"""Web sessions: namespaces, and concurrent changes."""


def test_a_token_works_only_in_its_namespace(servers, start, languages):
    drivers = [start(language) for language in languages]
    # One name is a prefix of another.
    scopes = [{"namespace": "wiki"}, {"namespace": "wiki2"}, {}]
    for creator in drivers:
        tokens = [creator.call("web_create", user="admin", **scope)["token"] for scope in scopes]
        for reader in drivers:
            for scope, own in zip(scopes, tokens, strict=True):
                assert [token for token in tokens if reader.call("web_get", token=token, **scope)["user"]] == [own]
    assert len(servers.claims("/web-sessions/wiki/sessions-by-user/admin")) == len(drivers)


def test_signing_out_affects_only_one_namespace(start, language, name):
    driver = start(language)
    scopes = [{"namespace": "blog"}, {"namespace": "payroll"}, {}]
    sessions = [{"token": driver.call("web_create", user=name, **scope)["token"], **scope} for scope in scopes]
    driver.call("web_end", token=sessions[1]["token"], namespace="blog")
    driver.call("web_end_user", user=name, namespace="blog")
    assert [driver.call("web_get", **session)["user"] for session in sessions] == [None, name, name]


def test_an_invalid_namespace_is_refused(start, language):
    driver = start(language)
    for namespace in ("", "a/b", "..", "a b", "shop\n", "商店", "a" * 65):
        assert driver.fails("web_create", user="alice", namespace=namespace) == "invalid", namespace
    driver.call("web_create", user="alice", namespace="A-1_b.".ljust(64, "c"))


def test_concurrent_changes_cost_about_one_write_each(servers, start, language):
    driver = start(language)
    token = driver.call("web_create", user="alice", namespace="shop")["token"]
    before = servers.entry_count()
    assert driver.call("web_increment", token=token, namespace="shop", times=60)["count"] == 60
    assert servers.entry_count() - before <= 120


def test_concurrent_changes_of_several_programs_are_all_kept(start, languages):
    drivers = [start(language) for language in languages]
    token = drivers[0].call("web_create", user="alice", namespace="shop")["token"]
    for driver in drivers:
        driver.send("web_increment", token=token, namespace="shop", times=30)
    assert max(driver.ok()["count"] for driver in drivers) == 30 * len(drivers)
