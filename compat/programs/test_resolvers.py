"""dnsmasq, unbound and BIND forward to the agent, with the snippets of docs/guides/agent.md. Their other upstream is a local dnsmasq."""

import re
import textwrap

import pytest

from ports import free_port
from processes import run
from snippets import DOCS, section
from waiting import wait_for

GUIDE = section("Find services with DNS", DOCS / "guides" / "agent.md")

# With a key for the root, unbound and BIND validate answers, as they do on Debian.
ROOT_KEY, ROOT_DIGEST = "1 8 2", "ab" * 32


def snippet(heading, agent):
    block = re.search(rf"^### {heading}\n.*?^```\w+\n(.*?)^```$", GUIDE, re.MULTILINE | re.DOTALL)[1]
    return block.replace("8600", str(agent.dns_port))


def dig(port, *query):
    return run("dig", "-r", "@127.0.0.1", "-p", str(port), "+tries=1", "+time=20", *query)


def short(port, *query):
    return sorted(dig(port, "+short", *query).splitlines())


def status(port, *query):
    return re.search(r"status: (\w+)", dig(port, *query))[1]


def start(processes, port, config, *command):
    path = processes.directory / f"{port}.conf"
    path.write_text(config)
    process = processes.start(command[0], *(word.replace("FILE", str(path)) for word in command))
    process.wait_for(f"{command[0]} to answer", lambda: short(port, "pay.example") == ["10.9.0.1"])
    return port


def start_dnsmasq(processes, config):
    port = free_port()
    config = f"port={port}\nlisten-address=127.0.0.1\nbind-interfaces\nno-resolv\nno-hosts\n{config}"
    return start(processes, port, config, "dnsmasq", "--no-daemon", "--conf-file=FILE")


@pytest.fixture
def upstream(processes):
    """The port of a stand-in for the internet."""
    return start_dnsmasq(processes, "local=/#/\nhost-record=pay.example,10.9.0.1\n")


def dnsmasq(processes, agent, upstream):
    base = f"server=127.0.0.1#{upstream}\nstop-dns-rebind\nrebind-domain-ok=/example/\n"
    return start_dnsmasq(processes, base + snippet("dnsmasq", agent))


def unbound(processes, agent, upstream, config=None):
    port = free_port()
    base = f"""
        server:
            interface: 127.0.0.1@{port}
            outgoing-interface: 127.0.0.1
            do-ip6: no
            username: ""
            chroot: ""
            pidfile: ""
            directory: "{processes.directory}"
            use-syslog: no
            trust-anchor: ". DS {ROOT_KEY} {ROOT_DIGEST}"
            domain-insecure: "example"
            private-address: 10.0.0.0/8
            private-domain: "example"
        forward-zone:
            name: "."
            forward-addr: 127.0.0.1@{upstream}
        """
    return start(processes, port, textwrap.dedent(base) + (config or snippet("unbound", agent)), "unbound", "-d", "-c", "FILE")


def strict_unbound(processes, agent, upstream):
    """Asks label by label and in random letter case, and believes every NXDOMAIN."""
    strict = "server:\n    qname-minimisation-strict: yes\n    harden-below-nxdomain: yes\n    use-caps-for-id: yes\n"
    return unbound(processes, agent, upstream, strict + snippet("unbound", agent).replace("forward-", "stub-"))


def bind(processes, agent, upstream):
    port = free_port()
    options = f"""options {{
        directory "{processes.directory}";
        pid-file none;
        session-keyfile none;
        listen-on port {port} {{ 127.0.0.1; }};
        listen-on-v6 {{ none; }};
        forward only;
        forwarders {{ 127.0.0.1 port {upstream}; }};
        dnssec-validation yes;
        """
    config = snippet("BIND", agent).replace("options {", options).replace("validate-except {", 'validate-except { "example";')
    config += f'controls {{ }};\ntrust-anchors {{ . static-ds {ROOT_KEY} "{ROOT_DIGEST}"; }};\n'
    return start(processes, port, config, "named", "-g", "-n", "1", "-c", "FILE")


@pytest.fixture(params=[dnsmasq, unbound, strict_unbound, bind])
def forward_to(request, processes, upstream):
    """Starts a resolver in front of an agent, and returns its port."""
    return lambda agent: request.param(processes, agent, upstream)


def register(agent, name, *addresses, **fields):
    for address in addresses:
        instance = {"Name": name, "ID": f"{name}-{address}", "Address": address, "Port": 80, **fields}
        agent.put("/v1/agent/service/register", instance).raise_for_status()
    wait_for("the instances", lambda: len(agent.get(f"/v1/health/service/{name}").json()) == len(addresses))


def test_the_example_works(agent, registry):
    commands, output = re.search(r"running:\n\n(.*?)\n```\n(.*?)```", GUIDE, re.DOTALL).groups()
    commands = commands.replace("localhost:8500", f"127.0.0.1:{agent.port}").replace("8600", str(agent.dns_port))
    put, queries = commands.split("\n", 1)
    run("bash", "-ec", put)
    wait_for("the output", lambda: run("bash", "-ec", queries) == output)


def skip_if_consul_breaks(request, registry):
    if "strict_unbound" in request.node.name and registry.pick(consul=True, tenure=False):
        pytest.skip("Consul answers NXDOMAIN for service.consul")


def test_services_and_nodes_resolve(request, registry, agent, forward_to):
    skip_if_consul_breaks(request, registry)
    register(agent, "web", "10.0.0.1", "10.0.0.2", Tags=["v1.2"])
    register(agent, "six", "fd00::6")
    register(agent, "alias", "web.service.consul")
    register(agent, "pay", "pay.example")
    register(agent, "db", "shop_db_1")
    port, both = forward_to(agent), ["10.0.0.1", "10.0.0.2"]

    for name in ["web.service.consul", "WEB.service.dc1.Consul", "v1.2.web.service.consul"]:
        assert short(port, name) == short(port, name, "+tcp") == both
    assert short(port, "six.service.consul", "AAAA") == ["fd00::6"]
    assert short(port, "node-1.node.consul") == ["127.0.0.1"]
    assert short(port, "alias.service.consul") == [*both, "web.service.consul."]
    assert "pay.example." in short(port, "pay.service.consul")
    assert short(port, "_db._tcp.service.consul", "SRV") == ["1 1 80 shop_db_1."]
    targets = [line.split()[-1] for line in short(port, "_web._tcp.service.consul", "SRV")]
    assert sorted(address for target in targets for address in short(port, target)) == both
    assert short(port, short(port, "consul", "NS")[0]) == ["127.0.0.1"]

    # No negative answer hides a name, or outlasts a change.
    assert status(port, "web.service.consul", "MX") == "NOERROR"
    assert status(port, "new.service.consul") == "NXDOMAIN"
    assert status(port, "service.consul") == registry.pick(consul="NXDOMAIN", tenure="NOERROR")
    register(agent, "new", "10.0.0.3")
    wait_for("the new service", lambda: short(port, "new.service.consul") == ["10.0.0.3"])
    agent.put("/v1/agent/service/deregister/web-10.0.0.1").raise_for_status()
    wait_for("the instance to disappear", lambda: short(port, "web.service.consul") == ["10.0.0.2"])


def test_a_large_service_resolves_to_a_subset(request, registry, agent, forward_to):
    skip_if_consul_breaks(request, registry)
    addresses = sorted(f"10.0.0.{number}" for number in range(1, 151))
    register(agent, "web", *addresses)
    port = forward_to(agent)
    # Over UDP, the agent returns a subset without the flag for truncation.
    expected = range(3, 151)
    assert len(short(port, "web.service.consul")) in expected
    assert len(short(port, "_web._tcp.service.consul", "SRV")) in expected


def test_thousands_of_instances_resolve(tenure, forward_to):
    puts = [f"put /services/web/{number} 10.0.{number // 250}.{number % 250}:80\n" for number in range(5000)]
    for first in range(0, len(puts), 125):
        run("tenure", "txn", f"--endpoints={tenure.cluster.endpoints}", stdin="\n" + "".join(puts[first : first + 125]) + "\n\n")
    wait_for("the instances", lambda: len(tenure.agent.get("/v1/catalog/service/web").json()) == 5000)
    port = forward_to(tenure.agent)
    assert len(short(tenure.agent.dns_port, "web.service.consul", "+tcp")) >= 4000
    # No answer is marked as truncated, so resolvers keep the subset that they got over UDP.
    for name, kind in [("web.service.consul", "A"), ("_web._tcp.service.consul", "SRV")]:
        answer = dig(port, name, kind)
        flags, count = re.search(r"flags: ([a-z ]*); QUERY: 1, ANSWER: (\d+)", answer).groups()
        assert "tc" not in flags and int(count) >= 3, answer[:1000]


def test_names_of_containers_resolve(processes, monkeypatch, tenure, forward_to):
    """Only the agent's resolver knows these names."""
    docker = start_dnsmasq(
        processes, "local=/#/\nhost-record=pay.example,10.9.0.1\nhost-record=shop_db_1,10.9.0.2\nhost-record=db2,10.9.0.3,fd00::3\n"
    )
    monkeypatch.setenv("TENURE_AGENT_DNS_RESOLVER", f"127.0.0.1:{docker}")
    agent = tenure.add_agent()
    register(agent, "db", "shop_db_1", "db2")
    port = forward_to(agent)
    wait_for("the addresses", lambda: short(port, "db.service.consul") == ["10.9.0.2", "10.9.0.3"])
    wait_for("the IPv6 address", lambda: short(port, "db.service.consul", "AAAA") == ["fd00::3"])
    wait_for("the SRV records", lambda: short(port, "db.service.consul", "SRV") == ["1 1 80 db2.", "1 1 80 shop_db_1."])
    assert status(agent.dns_port, "pay.example") == "REFUSED"


def test_a_reply_comes_from_the_address_that_was_asked(processes):
    """In a network namespace of its own, which has only the loopback interface."""
    addresses = ["fd00::1", "fd00::2", "fe80::3", "192.0.2.1"]
    setup = "ip link set lo up" + "".join(f" && ip address add {address} dev lo" for address in addresses)
    command = "tenure agent --state-dir=agent --address=192.0.2.1 --node=a --dns=[::]:8600 --allow-remote-dns"
    agent = processes.start("agent", "unshare", "--map-root-user", "--net", "sh", "-fc", f"{setup} && exec {command}")
    agent.wait_for("the agent to listen", lambda: "the agent is listening" in agent.stderr.read_text())
    inside = ["nsenter", f"--target={agent.child.pid}", "--user", "--net", "--preserve-credentials"]
    for source, server in [("fd00::1", "fd00::2"), ("fd00::2", "fd00::1"), ("fd00::1", "fe80::3%1"), ("127.0.0.1", "192.0.2.1")]:
        assert run(*inside, "dig", "-r", "-b", source, f"@{server}", "-p", "8600", "+short", "a.node.consul") == "192.0.2.1\n"
