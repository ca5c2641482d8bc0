"""consul-template renders keys, nodes and services, and renders them again when they change."""

import requests

from waiting import DEADLINE_SECONDS


class Renderer:
    def __init__(self, processes, agent, template, *options):
        source, self.output = (processes.directory / f"{agent.node}.{end}" for end in ("tpl", "txt"))
        source.write_text(template)
        # Without retries, any refused request ends the program.
        connection = [f"-consul-addr={agent.address}", "-consul-retry=false"]
        self.process = processes.start("consul-template", "consul-template", *connection, f"-template={source}:{self.output}", *options)

    def wait_until(self, text):
        self.process.wait_for(f"the text {text!r}", lambda: self.output.read_text() == text)


def write(agent, key, value):
    assert requests.put(f"{agent.url}/v1/kv/{key}", value, timeout=DEADLINE_SECONDS).json()


def delete(agent, key):
    assert requests.delete(f"{agent.url}/v1/kv/{key}", timeout=DEADLINE_SECONDS).json()


def register(agent, name, **fields):
    agent.put("/v1/agent/service/register", {"Name": name, **fields}).raise_for_status()


def test_it_renders_keys(processes, registry, agent):
    renderer = Renderer(processes, registry.add_agent(), '{{ key "app/color" }} {{ keyOrDefault "app/size" "small" }}')
    write(agent, "app/color", "red")
    renderer.wait_until("red small")
    write(agent, "app/size", "large")
    renderer.wait_until("red large")
    write(agent, "app/color", "green")
    renderer.wait_until("green large")
    delete(agent, "app/size")
    renderer.wait_until("green small")


def test_it_renders_lists_of_keys(processes, agent):
    for key in ("app/name", "app/db/host", "apple"):
        write(agent, key, "1")
    template = (
        '{{ range ls "app/" }}{{ .Key }}={{ .Value }} {{ end }}| '
        '{{ range tree "app/" }}{{ .Key }}={{ .Value }} {{ end }}| '
        '{{ tree "app/" | explode | toJSON }}'
    )
    renderer = Renderer(processes, agent, template)
    renderer.wait_until('name=1 | db/host=1 name=1 | {"db":{"host":"1"},"name":"1"}')
    write(agent, "app/db/port", "2")
    renderer.wait_until('name=1 | db/host=1 db/port=2 name=1 | {"db":{"host":"1","port":"2"},"name":"1"}')
    delete(agent, "app/name")
    renderer.wait_until('| db/host=1 db/port=2 | {"db":{"host":"1","port":"2"}}')
    delete(agent, "app/?recurse")
    renderer.wait_until("| | {}")


def test_it_renders_a_configuration_set(processes, registry, agent):
    registry.configure("shop", "workers", "4")
    template = '{{ key "config/shop/workers" }} |{{ range ls "config/shop" }} {{ .Key }}={{ .Value }}{{ end }}'
    renderer = Renderer(processes, agent, template)
    renderer.wait_until("4 | workers=4")
    registry.configure("shop", "log.level", "info")
    registry.configure("shop", "workers", "8")
    renderer.wait_until("8 | log.level=info workers=8")


def test_it_renders_nodes(processes, registry, agent):
    template = (
        "{{ with node }}{{ .Node.Node }} {{ .Node.Datacenter }}{{ end }} |"
        "{{ range nodes }} {{ .Node }}={{ .Address }}{{ end }} |"
        '{{ with node "node-2" }}{{ range .Services }} {{ .ID }}:{{ .Port }}{{ end }}{{ end }}'
    )
    renderer = Renderer(processes, agent, template)
    renderer.wait_until("node-1 dc1 | node-1=127.0.0.1 |")
    other = registry.add_agent()
    renderer.wait_until("node-1 dc1 | node-1=127.0.0.1 node-2=127.0.0.1 |")
    register(other, "web", Port=80)
    renderer.wait_until("node-1 dc1 | node-1=127.0.0.1 node-2=127.0.0.1 | web:80")


def test_it_renders_healthy_instances(processes, agent):
    template = (
        '{{ range service "web" }}{{ .Address }}:{{ .Port }} {{ end }}|'
        '{{ range service "blue.web|any" }} {{ .ID }} on {{ .Node }} is {{ .Status }}{{ end }}'
    )
    renderer = Renderer(processes, agent, template)
    renderer.wait_until("|")
    register(agent, "web", ID="web-1", Port=81, Tags=["blue"], Check={"TTL": "10m", "Status": "passing"})
    register(agent, "web", ID="web-2", Port=82, Address="127.0.0.2")
    renderer.wait_until("127.0.0.1:81 127.0.0.2:82 | web-1 on node-1 is passing")
    agent.put("/v1/agent/check/fail/service:web-1").raise_for_status()
    renderer.wait_until("127.0.0.2:82 | web-1 on node-1 is critical")


def test_with_dedup_one_instance_reads_for_all(processes, registry, agent):
    def leader():
        """The node of the session that holds the key with the shared data."""
        (pair,) = agent.get("/v1/kv/consul-template/dedup/?recurse").json()
        (session,) = agent.get(f"/v1/session/info/{pair['Session']}").json()
        return session["Node"]

    template, other = '{{ key "app/color" }}', registry.add_agent()
    write(agent, "app/color", "red")
    first = Renderer(processes, agent, template, "-dedup")
    first.wait_until("red")
    second = Renderer(processes, other, template, "-dedup", "-log-level=info")
    second.wait_until("red")
    write(agent, "app/color", "green")
    first.wait_until("green")
    second.wait_until("green")
    assert leader() == agent.node
    assert "(dedup) loading 1 dependencies" in second.process.stderr.read_text()

    first.process.kill()
    write(agent, "app/color", "blue")
    second.wait_until("blue")
    assert leader() == other.node
