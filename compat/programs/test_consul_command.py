"""The `consul` command: kv, lock, watch, members, catalog, maint, reload, leave and force-leave."""

import base64
import json
import subprocess

import pytest

from processes import run
from registry import Consul
from waiting import wait_for


def words(agent, command, *arguments):
    return ["consul", *command.split(), f"-http-addr={agent.address}", *arguments]


def consul(agent, command, *arguments, stdin=""):
    return run(*words(agent, command, *arguments), stdin=stdin)


def refusal(agent, command, *arguments, stdin=""):
    """Returns what a command that must fail prints."""
    with pytest.raises(subprocess.CalledProcessError) as failure:
        consul(agent, command, *arguments, stdin=stdin)
    return failure.value.stderr


def details(agent, key):
    rows = (line.split(maxsplit=1) for line in consul(agent, "kv get", "-detailed", key).splitlines())
    return {name: "".join(value) for name, *value in rows}


def table(agent, command, *arguments):
    return [line.split() for line in consul(agent, command, *arguments).splitlines()]


def register(agent, name, **fields):
    agent.put("/v1/agent/service/register", {"Name": name, **fields}).raise_for_status()


def healthy(agent):
    return [one["Service"]["ID"] for one in agent.get("/v1/health/service/web?passing").json()]


def test_kv_writes_through_one_agent_and_reads_through_another(registry, agent):
    other = registry.add_agent()
    assert "No key exists at: app/color" in refusal(other, "kv get", "app/color")
    assert consul(agent, "kv put", "-flags=18446744073709551615", "app/color", "red") == "Success! Data written to: app/color\n"
    assert consul(other, "kv get", "app/color") == "red\n"
    first = details(other, "app/color")
    index = first["CreateIndex"]
    expected = {"Key": "app/color", "Value": "red", "Flags": "18446744073709551615", "LockIndex": "0", "Session": "-"}
    assert first == details(agent, "app/color") == {**expected, "CreateIndex": index, "ModifyIndex": index}

    consul(other, "kv put", "app/color", "-", stdin="two\nlines")
    assert consul(agent, "kv get", "app/color") == "two\nlines\n"
    consul(other, "kv put", "app/color")
    last = details(agent, "app/color")
    assert (last["Value"], last["Flags"], last["CreateIndex"]) == ("", "0", index)
    assert int(last["ModifyIndex"]) > int(index)


def test_kv_compares_indexes(agent):
    consul(agent, "kv put", "counter", "1")
    stale = f"-modify-index={details(agent, 'counter')['ModifyIndex']}"
    consul(agent, "kv put", "-cas", stale, "counter", "2")
    assert "CAS failed" in refusal(agent, "kv put", "-cas", stale, "counter", "3")
    assert "CAS failed" in refusal(agent, "kv delete", "-cas", stale, "counter")
    current = details(agent, "counter")
    assert current["Value"] == "2"
    consul(agent, "kv delete", "-cas", f"-modify-index={current['ModifyIndex']}", "counter")
    assert "No key exists" in refusal(agent, "kv get", "counter")


def test_kv_lists_and_deletes_by_prefix(agent):
    for key in ["app/db/user", "app/db/host", "app/name", "apple", "zoo"]:
        consul(agent, "kv put", key, key.upper())

    def lines(*arguments):
        return consul(agent, "kv get", *arguments).split()

    assert lines("-recurse", "app/") == ["app/db/host:APP/DB/HOST", "app/db/user:APP/DB/USER", "app/name:APP/NAME"]
    assert lines("-keys") == ["app/", "apple", "zoo"]
    assert lines("-keys", "app/") == ["app/db/", "app/name"]
    assert lines("-keys", "-separator=", "app") == ["app/db/host", "app/db/user", "app/name", "apple"]
    assert lines("-recurse", "none") == lines("-keys", "none") == []

    consul(agent, "kv delete", "app/name")
    consul(agent, "kv delete", "app/db")
    assert lines("-keys", "app/") == ["app/db/"]
    consul(agent, "kv delete", "-recurse", "app")
    assert lines("-recurse") == ["zoo:ZOO"]
    consul(agent, "kv delete", "-recurse")
    assert lines("-recurse") == []


def test_kv_refuses_a_large_value(agent):
    consul(agent, "kv put", "large", "-", stdin="x" * 512 * 1024)
    assert "413" in refusal(agent, "kv put", "large", "-", stdin="y" * (512 * 1024 + 1))
    assert consul(agent, "kv get", "large") == "x" * 512 * 1024 + "\n"


# In the order of an export.
ENTRIES = [
    {"key": key, "flags": flags, "value": base64.b64encode(value).decode()}
    for key, flags, value in [
        ("Upper", 0, b"case"),
        ("app/", 0, b""),
        ("app/binary", 2**64 - 1, bytes(range(256))),
        ("app/empty", 7, b""),
        ("app/large", 0, b"x" * 512 * 1024),
        ("config/shop,prod/data", 0, b"port: 80\n"),
        ("config/shop.yml", 0, b"port: 81\n"),
        ("config/shop/db/host", 0, b"db-1"),
        ("odd ?#%2F+&=:@ key", 0, b"characters of URLs"),
        ("键/ü", 0, "值".encode()),
    ]
]


def test_kv_exports_what_it_has_imported(agent):
    consul(agent, "kv import", "-", stdin=json.dumps(ENTRIES))
    assert json.loads(consul(agent, "kv export")) == ENTRIES
    assert json.loads(consul(agent, "kv export", "app/")) == ENTRIES[1:5]


def test_kv_moves_from_consul_and_back(processes, tenure):
    real = Consul(processes).agent
    consul(real, "kv import", "-", stdin=json.dumps(ENTRIES))
    export = consul(real, "kv export")
    assert json.loads(export) == ENTRIES

    consul(tenure.agent, "kv import", "-", stdin=export)
    moved = consul(tenure.agent, "kv export")
    assert moved == export

    consul(real, "kv delete", "-recurse")
    assert json.loads(consul(real, "kv export")) == []
    consul(real, "kv import", "-", stdin=moved)
    assert consul(real, "kv export") == export


def start_holder(processes, agent, name, *options):
    """Its command prints a line, and runs until the file NAME.end exists."""
    script = f"echo held $CONSUL_LOCK_HELD; until [ -e {name}.end ]; do sleep 0.1; done"
    return processes.start(name, *words(agent, "lock", *options, "jobs/report", script))


def holds(process):
    return "held true" in process.lines()


@pytest.mark.parametrize("limit", [1, 2])
def test_lock_runs_a_limited_number_of_commands(processes, registry, agent, limit):
    other, option = registry.add_agent(), f"-n={limit}"
    holders = [start_holder(processes, at, f"holder-{number}", option) for number, at in enumerate([agent, other][:limit])]
    for holder in holders:
        holder.wait_for("the command", lambda: holds(holder))
    waiter = start_holder(processes, other, "waiter", option)
    waiter.wait_for("its session", lambda: len(agent.get("/v1/session/list").json()) == limit + 1)
    assert "timeout" in refusal(other, "lock", option, "-timeout=1s", "jobs/report", "true")
    assert not holds(waiter)

    (processes.directory / "holder-0.end").touch()
    assert holders[0].wait() == 0
    waiter.wait_for("the handover", lambda: holds(waiter))

    (processes.directory / "holder-1.end").touch()
    assert holders[-1].wait() == 0
    (processes.directory / "waiter.end").touch()
    assert waiter.wait() == 0
    assert "No key exists" in refusal(agent, "kv get", "jobs/report/.lock")


def test_lock_reports_the_failure_of_its_command(agent):
    assert "exit status 3" in refusal(agent, "lock", "-child-exit-code", "jobs/report", "exit 3")
    assert consul(agent, "lock", "jobs/report", "echo again") == "again\n"


def test_lock_ends_its_command_if_the_session_is_destroyed(processes, agent):
    holder = start_holder(processes, agent, "holder", "-name=nightly report", "-verbose")
    holder.wait_for("the command", lambda: holds(holder))
    (session,) = agent.get("/v1/session/list").json()
    assert (session["Name"], session["Node"], session["TTL"]) == ("nightly report", agent.node, "15s")
    assert details(agent, "jobs/report/.lock")["Session"] == session["ID"]
    agent.put(f"/v1/session/destroy/{session['ID']}").raise_for_status()
    holder.wait()
    assert "Lock lost, killing child" in holder.lines()


def start_watch(processes, agent, summary, *options):
    """Returns a function that waits until the handler's last input has a summary."""
    watch = processes.start("watch", *words(agent, "watch", *options, "cat"))

    def wait_until(expected):
        def arrived():
            *complete, _ = watch.stdout.read_text().split("\n")
            return complete and summary(json.loads(complete[-1])) == expected

        watch.wait_for(f"the handler to get {expected}", arrived)

    return wait_until


def value(pair):
    return pair and base64.b64decode(pair["Value"]).decode()


def test_watch_follows_a_key(processes, registry, agent):
    wait_until = start_watch(processes, registry.add_agent(), value, "-type=key", "-key=app/color")
    wait_until(None)
    for color in ("red", "green"):
        consul(agent, "kv put", "app/color", color)
        wait_until(color)
    consul(agent, "kv delete", "app/color")
    wait_until(None)


def test_watch_follows_a_prefix(processes, registry, agent):
    def values(pairs):
        return {pair["Key"]: value(pair) for pair in pairs or []}

    wait_until = start_watch(processes, registry.add_agent(), values, "-type=keyprefix", "-prefix=app/")
    wait_until({})
    for key in ("app/old", "apple", "app/new"):
        consul(agent, "kv put", key, "1")
    wait_until({"app/old": "1", "app/new": "1"})
    # The highest index of the remaining keys stays the same.
    consul(agent, "kv delete", "app/old")
    wait_until({"app/new": "1"})
    consul(agent, "kv delete", "-recurse", "app/")
    wait_until({})


def test_watch_follows_a_service(processes, agent):
    def ids(entries):
        return [one["Service"]["ID"] for one in entries]

    wait_until = start_watch(processes, agent, ids, "-type=service", "-service=web", "-tag=blue", "-passingonly=true")
    wait_until([])
    register(agent, "web", ID="web-1", Tags=["green"])
    register(agent, "web", ID="web-2", Tags=["blue"], Check={"TTL": "10m", "Status": "passing"})
    wait_until(["web-2"])
    agent.put("/v1/agent/check/fail/service:web-2").raise_for_status()
    wait_until([])


def test_watch_follows_the_services(processes, agent):
    wait_until = start_watch(processes, agent, lambda services: services.get("web"), "-type=services")
    wait_until(None)
    register(agent, "web", Tags=["blue"])
    wait_until(["blue"])
    agent.put("/v1/agent/service/deregister/web").raise_for_status()
    wait_until(None)


def test_watch_follows_the_nodes(processes, registry, agent):
    wait_until = start_watch(processes, agent, lambda nodes: [(one["Node"], one["Address"]) for one in nodes], "-type=nodes")
    wait_until([("node-1", "127.0.0.1")])
    registry.add_agent()
    wait_until([("node-1", "127.0.0.1"), ("node-2", "127.0.0.1")])


@pytest.mark.parametrize("selection", ["-state=critical", "-service=web"])
def test_watch_follows_checks(processes, agent, selection):
    def failures(checks):
        return {one["CheckID"]: one["Output"] for one in checks if one["Status"] == "critical"}

    register(agent, "web", Check={"TTL": "10m", "Status": "passing"})
    wait_until = start_watch(processes, agent, failures, "-type=checks", selection)
    wait_until({})
    agent.put("/v1/agent/check/fail/service:web?note=no disk").raise_for_status()
    wait_until({"service:web": "no disk"})
    agent.put("/v1/agent/check/pass/service:web").raise_for_status()
    wait_until({})


def test_members_lists_the_agents(registry, agent):
    def members(at, *options):
        return [(node, address.split(":")[0], status, dc) for node, address, status, *_, dc, _ in table(at, "members", *options)[1:]]

    other = registry.add_agent(ttl="10s")
    both = [("node-1", "127.0.0.1", "alive", "dc1"), ("node-2", "127.0.0.1", "alive", "dc1")]
    for at in (agent, other):
        wait_for("both agents", lambda: members(at) == both)
    registry.process_of[other].kill()
    wait_for("the agent to count as dead", lambda: members(agent, "-status=alive") == both[:1])


def member_status(agent, other):
    return {node: status for node, _, status, *_ in table(agent, "members")}.get(other.node)


def test_reload_reads_the_files_again(processes, registry, agent):
    file = processes.directory / "web.hcl"
    file.write_text('service { name = "web", id = "web-1" }')
    other = registry.add_agent(services=file)
    wait_for("the first instance", lambda: healthy(agent) == ["web-1"])
    file.write_text('service { name = "web", id = "web-2", token = "from-consul" }')
    consul(other, "reload")
    wait_for("the second instance", lambda: healthy(agent) == ["web-2"])
    file.write_text("service {")
    assert "500" in refusal(other, "reload")
    assert list(other.get("/v1/agent/services").json()) == ["web-2"]


def test_leave_stops_the_agent_and_removes_its_instances(registry, agent):
    # The instance would not expire during the test.
    other = registry.add_agent(ttl="10m")
    register(other, "web")
    wait_for("the instance", lambda: healthy(agent))
    assert consul(other, "leave") == "Graceful leave complete\n"
    assert registry.process_of[other].wait() == 0
    wait_for("the removal", lambda: agent.get("/v1/health/service/web").json() == [])
    wait_for("the status", lambda: member_status(agent, other) == "left")


def test_force_leave_removes_a_failed_node(registry, agent):
    other = registry.add_agent(ttl="10s")
    register(other, "web")
    wait_for("the instance", lambda: healthy(agent))
    registry.process_of[other].kill()
    wait_for("the failure", lambda: member_status(agent, other) == "failed")
    consul(agent, "force-leave", other.node)
    wait_for("the removal", lambda: agent.get("/v1/health/service/web").json() == [])
    wait_for("the status", lambda: member_status(agent, other) == "left")
    consul(agent, "force-leave", "-prune", other.node)
    wait_for("the member to disappear", lambda: member_status(agent, other) is None)
    assert "500" in refusal(agent, "force-leave", "unknown")


@pytest.mark.parametrize("selection", ["-node-meta=rack=7", '-filter=Meta.rack == "7" or Node == "none"'])
def test_catalog_selects_nodes(registry, agent, selection):
    other = registry.add_agent(meta={"rack": "7"})
    wait_for("the node", lambda: [row[0] for row in table(agent, "catalog nodes", selection)[1:]] == [other.node])


def test_catalog_lists_datacenters_nodes_and_services(registry, agent):
    def services(*options):
        # The servers are instances too.
        return [row for row in table(agent, "catalog services", *options) if row != ["consul"]]

    def nodes(*options):
        return [(node, address, dc) for node, *_, address, dc in table(agent, "catalog nodes", *options)[1:]]

    other = registry.add_agent()
    register(agent, "mail")
    register(other, "web", Tags=["blue", "v2"])
    assert consul(agent, "catalog datacenters") == "dc1\n"
    wait_for("both nodes", lambda: nodes() == [("node-1", "127.0.0.1", "dc1"), ("node-2", "127.0.0.1", "dc1")])
    wait_for("both services", lambda: services() == [["mail"], ["web"]])
    assert services("-tags") == [["mail"], ["web", "blue,v2"]]
    assert services("-node=node-2") == [["web"]]
    assert nodes("-service=web") == [("node-2", "127.0.0.1", "dc1")]


def test_maint_hides_an_instance(agent):
    register(agent, "web", ID="web-1")
    register(agent, "web", ID="web-2")
    consul(agent, "maint", "-enable", "-service=web-1", "-reason=new disk")
    wait_for("the maintenance", lambda: healthy(agent) == ["web-2"])
    assert consul(agent, "maint").split() == ["Service:", "ID:", "web-1", "Reason:", "new", "disk"]
    consul(agent, "maint", "-disable", "-service=web-1")
    wait_for("its end", lambda: healthy(agent) == ["web-1", "web-2"])
    assert consul(agent, "maint") == ""
    assert "404" in refusal(agent, "maint", "-enable", "-service=unknown")


def test_maint_hides_all_instances_of_a_node(registry, agent):
    other = registry.add_agent()
    register(agent, "web", ID="web-1")
    register(other, "web", ID="web-2")
    consul(agent, "maint", "-enable", "-reason=new kernel")
    register(agent, "web", ID="web-3")
    wait_for("all instances", lambda: len(other.get("/v1/health/service/web").json()) == 3)
    wait_for("the maintenance", lambda: healthy(other) == ["web-2"])
    assert consul(agent, "maint").split() == ["Node:", "Name:", "node-1", "Reason:", "new", "kernel"]
    assert consul(other, "maint") == ""
    consul(agent, "maint", "-disable")
    wait_for("its end", lambda: sorted(healthy(other)) == ["web-1", "web-2", "web-3"])
    assert consul(agent, "maint") == ""
