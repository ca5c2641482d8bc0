"""Two nodes of RabbitMQ find each other through their agents, with a token for both services and locks."""

import json

from ports import free_port
from processes import run
from recorder import recording
from snippets import snippet
from waiting import wait_for
from websites import wait_for_port

# Erlang's schedulers would otherwise spin while they wait.
ERLANG_FLAGS = "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"


class Broker:
    def __init__(self, registry, recorder, epmd_port):
        processes = registry.processes
        self.name = f"rabbit-{recorder.agent.node}@localhost"
        home = processes.directory / self.name
        home.mkdir()
        discovery = snippet("RabbitMQ", {"8500": recorder.port, "APP_TOKEN,KV_TOKEN": registry.token(recorder.agent, "app", "kv")})
        (home / "rabbitmq.conf").write_text(f"listeners.tcp = none\n{discovery}")
        (home / "plugins").write_text("[rabbitmq_peer_discovery_consul].")
        settings = {
            # The nodes share Erlang's cookie in this directory.
            "HOME": processes.directory,
            "ERL_EPMD_PORT": epmd_port,
            "ERL_FLAGS": ERLANG_FLAGS,
            "RABBITMQ_NODENAME": self.name,
            "RABBITMQ_DIST_PORT": free_port(),
            "RABBITMQ_CONFIG_FILE": home / "rabbitmq.conf",
            "RABBITMQ_ENABLED_PLUGINS_FILE": home / "plugins",
            "RABBITMQ_MNESIA_BASE": home / "data",
            "RABBITMQ_LOG_BASE": home,
            "RABBITMQ_LOGS": "-",
        }
        self._env = ["env", *(f"{name}={value}" for name, value in settings.items())]
        self.process = processes.start(self.name, *self._env, "rabbitmq-server")
        self.process.wait_for("the start", lambda: "Server startup complete" in self.process.stdout.read_text())

    def control(self, *arguments):
        return run(*self._env, "rabbitmqctl", *arguments)


def test_two_nodes_form_a_cluster(processes, registry, agent):
    def healthy_nodes():
        return sorted(one["Node"]["Node"] for one in agent.get("/v1/health/service/rabbitmq?passing").json())

    # If Erlang starts its port mapper itself, that process outlives the test.
    epmd_port = free_port()
    wait_for_port(processes.start("epmd", "epmd", "-address", "127.0.0.1", "-port", str(epmd_port)), epmd_port)

    with recording(registry.add_agent(needs_tokens=True)) as one, recording(registry.add_agent(needs_tokens=True)) as two:
        # RabbitMQ joins the instance with the lowest CreateIndex. In this order, that is not the first one in the list.
        first = Broker(registry, two, epmd_port)
        second = Broker(registry, one, epmd_port)
        status = json.loads(first.control("cluster_status", "--formatter=json"))
        assert sorted(status["running_nodes"]) == [second.name, first.name]
        wait_for("both instances", lambda: healthy_nodes() == [one.agent.node, two.agent.node])
        (lock,) = agent.get("/v1/kv/rabbitmq/?recurse").json()
        assert lock["LockIndex"] > 0 and "Session" not in lock

        second.process.stop()
        wait_for("the deregistration", lambda: len(agent.get("/v1/health/service/rabbitmq").json()) == 1)
        assert healthy_nodes() == [two.agent.node]
        assert one.refused() + two.refused() == []
