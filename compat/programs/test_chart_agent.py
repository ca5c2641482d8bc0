"""The commands for agents and witnesses in docs/operations/kubernetes.md, and the sidecar of docs/guides/crashes.md.
test_chart.py says what is not covered.
"""

import json
import socket
import subprocess

import pytest
import yaml

from chart import (
    PAGE,
    ROOT,
    UPGRADE,
    agent_pod,
    asked_names,
    blocks,
    curl,
    full_values,
    install,
    keys,
    prepare,
    reissue,
    tenure,
    write_values,
)
from processes import run
from sandboxes import GATEWAY
from waiting import wait_for


@pytest.fixture
def token(plane, kubelet, request):
    """Installs the release, and returns curl's options for the admin token. Its parameter has more values for the agent."""
    install(plane, agent={**full_values()["agent"], "dns": True, **getattr(request, "param", {})})
    return ["--header", "Tenure-Token: " + plane.sh(*blocks("The console"))]


@pytest.fixture
def web(plane, kubelet, token):
    """An instance with a check. Returns a function that asks an agent whether it is healthy."""

    def healthy(address):
        return json.loads(curl(plane, address, "/v1/health/service/web?passing", *token))

    with socket.create_server((GATEWAY, 0), backlog=1000) as server:
        port, main = server.getsockname()[1], agent_pod(kubelet).address
        instance = {"Name": "web", "ID": "web-1", "Address": GATEWAY, "Port": port, "Check": {"TCP": f"{GATEWAY}:{port}", "Interval": "2s"}}
        curl(plane, main, "/v1/agent/service/register", *token, "--request", "PUT", "--data", json.dumps(instance))
        wait_for("the check to pass", lambda: healthy(main))
        yield healthy


def routes(plane, service, port):
    """The addresses to which Kubernetes sends a port of a service."""
    subsets = plane.api.request("GET", f"/api/v1/namespaces/tenure/endpoints/{service}").get("subsets", [])
    return {one["ip"] for subset in subsets for one in subset.get("addresses", []) if port in [p["port"] for p in subset["ports"]]}


def registered(plane, kubelet, token):
    return list(json.loads(curl(plane, agent_pod(kubelet).address, "/v1/agent/services", *token)))


def test_the_agent_serves_the_console_checks_pods_and_keeps_its_instances(plane, kubelet, token, web):
    old = agent_pod(kubelet)
    for host in ("tenure-agent", "tenure-agent.tenure", "tenure-agent.tenure.svc.cluster.local", "tenure-agent-any.tenure.svc"):
        assert "<html" in curl(plane, old.address, "/ui/", host=host)
    with pytest.raises(subprocess.CalledProcessError) as failure:
        curl(plane, old.address, "/api/v1/services")
    assert "403" in failure.value.stderr
    assert keys(plane, "/services/") == {"/services/web/web-1@tenure-agent"}

    reissue(plane, "https", asked_names("tlsSecret"))
    plane.sh(*blocks("Restart the agents"))
    main = agent_pod(kubelet)
    assert not old.runs[-1].running() and registered(plane, kubelet, token) == ["web-1"]
    wait_for("the check to pass after the restart", lambda: web(main.address))
    for host in ("tenure-agent.tenure.svc", "tenure-agent-any.tenure.svc", "localhost"):
        assert "<html" in curl(plane, main.address, "/ui/", host=host)

    # The certificate is also valid for the service, and clients get no key of a member.
    inside = f"kubectl exec {main.metadata['name']} --"
    assert "tenure-0" in plane.sh(f"{inside} tenure member list --endpoints tenure.tenure.svc:2379")
    assert plane.sh(f"{inside} cat /etc/tenure/client/tls.key") == (plane.directory / "certs/agent.key").read_text()

    # This does with the PodMonitor what Prometheus would.
    _, monitor = yaml.safe_load_all(blocks("On Kubernetes", PAGE.with_name("monitoring.md"))[0])
    for pod, endpoint in zip((main, agent_pod(kubelet, "spare")), monitor["spec"]["podMetricsEndpoints"], strict=True):
        assert monitor["spec"]["selector"]["matchLabels"].items() <= pod.metadata["labels"].items()
        assert (pod.spec["containers"][0]["ports"][0]["name"], "https") == (endpoint["port"], endpoint["scheme"])
        tls = endpoint["tlsConfig"]
        ca, read = (
            plane.sh(f"kubectl get secret {ref['name']} -o go-template='{{{{index .data \"{ref['key']}\" | base64decode}}}}'")
            for ref in (tls["ca"]["secret"], endpoint["authorization"]["credentials"])
        )
        assert ca == (plane.directory / "certs/ca.pem").read_text()
        metrics = curl(plane, pod.address, "/metrics", "--header", f"Authorization: Bearer {read}", host=tls["serverName"])
        assert "tenure_agent_cluster_available" in metrics


# The controller for evictions needs the one for nodes. That one must not act, because no node reports its status.
@pytest.mark.parametrize(
    "kubelet", [["--controllers=taint-eviction-controller,nodelifecycle", "--node-monitor-period=1h"]], ids=["taints"], indirect=True
)
def test_a_dead_node_takes_neither_the_api_nor_dns_nor_the_registrations(plane, kubelet, token, web):
    main, spare = agent_pod(kubelet), agent_pod(kubelet, "spare")
    both = {main.address, spare.address}
    wait_for("the routes", lambda: routes(plane, "tenure-agent", 8600) == routes(plane, "tenure-agent-any", 8500) == both)
    assert routes(plane, "tenure-agent", 8500) == {main.address}

    main.kill_node()
    wait_for("the new routes", lambda: routes(plane, "tenure-agent", 8600) == routes(plane, "tenure-agent-any", 8500) == {spare.address})
    assert web(spare.address)
    # Kubernetes needs up to eight minutes to move the volume, and a third of the TTL may have passed.
    (lease,) = (one for one in tenure(plane, "lease ls") if one["holder"].startswith("web/"))
    assert lease["ttl_ms"] * 2 / 3 > 8 * 60_000
    assert run("dig", "+short", "-p", "8600", f"@{spare.address}", "web.service.consul") == f"{GATEWAY}\n"

    # The real controller of nodes sets this taint.
    taint = {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}
    plane.api.request("POST", "/api/v1/nodes", {"metadata": {"name": main.node}, "spec": {"taints": [taint]}})
    new = agent_pod(kubelet)
    wait_for("the route to the new agent", lambda: routes(plane, "tenure-agent", 8500) == {new.address})
    assert plane.sh(f"kubectl get pod {main.metadata['name']} -o jsonpath={{.metadata.deletionTimestamp}}")
    assert registered(plane, kubelet, token) == ["web-1"]
    wait_for("the check to pass", lambda: web(new.address))

    plane.sh(*blocks("Give up the volume"))
    assert registered(plane, kubelet, token) == []


SOONER = yaml.safe_load(blocks("Make instances critical sooner")[0])["agent"]


@pytest.mark.parametrize("token", [SOONER], ids=["critical_after"], indirect=True)
def test_replaced_pods_leave_no_nodes_and_a_dead_agent_has_critical_instances(plane, kubelet, token, web):
    def get(path):
        return json.loads(curl(plane, agent_pod(kubelet, "spare").address, f"/v1/{path}", *token))

    def has_only_current_nodes():
        spare = agent_pod(kubelet, "spare")
        nodes = {node["Node"]: node["Address"] for node in get("catalog/nodes") if node["Node"].startswith("tenure-agent")}
        return nodes == {"tenure-agent": agent_pod(kubelet).address, spare.metadata["name"]: spare.address}

    plane.sh(*blocks("Programs for Consul"))
    wait_for("both nodes", has_only_current_nodes)
    node_id = get("catalog/node/tenure-agent")["Node"]["ID"]
    plane.sh(*blocks("Restart the agents"))
    wait_for("the nodes of the new pods", has_only_current_nodes)
    assert get("catalog/node/tenure-agent")["Node"]["ID"] == node_id
    wait_for("the check to pass", lambda: get("health/service/web?passing"))

    (instance,) = (lease for lease in tenure(plane, "lease ls") if lease["ttl_ms"] < 60_000)
    assert instance["ttl_ms"] + instance["grace_ms"] > 15 * 60_000
    agent_pod(kubelet).kill_node()
    wait_for("the instance to turn critical", lambda: not get("health/service/web?passing"))
    assert len(get("health/service/web")) == 1

    plane.sh(*blocks("Give up the volume"))
    wait_for("the node of the agent without a volume", has_only_current_nodes)
    assert get("catalog/node/tenure-agent")["Node"]["ID"] != node_id


NODE = "worker-1.example.com"
PODS = "/api/v1/namespaces/tenure/pods"
# Without a command, it has no supervisor. Each start has its own ID, so that it does not replace the instance of the previous one.
HOLDER = ["sh", "-c", "exec tenure service register web --port 8080 --ttl 1h --id $(date +%s%N)"]


def start_holder(plane, spec, env):
    """Runs the holder in a pod from the docs. Its container has its own PID namespace, and shares only the socket's volume."""
    spec["containers"][0] |= {"command": HOLDER, "env": env}
    # kubelet.py implements neither.
    spec |= {"enableServiceLinks": False, "automountServiceAccountToken": False}
    plane.api.request("POST", PODS, {"metadata": {"name": "app"}, "spec": spec})
    plane.sh("kubectl wait pod/app --for condition=ready --timeout 3m")


def web_leases(plane):
    return {lease["id"] for lease in tenure(plane, "lease ls") if lease["holder"].startswith("web/")}


def kill_holder(plane, kubelet):
    """Sends SIGKILL once the holder has reached the witness. Returns the explanation of its lease, after that has ended."""
    (lease,) = wait_for("the lease", lambda: web_leases(plane))
    # 03 is the state of a connected socket.
    wait_for("the connection to the witness", lambda: plane.sh("kubectl exec app -- grep ' 03 .*witness.sock' /proc/net/unix"))
    kubelet.pod("app").runs[-1].kill()
    wait_for("the lease to end", lambda: lease not in web_leases(plane))
    return plane.sh(f"kubectl exec tenure-0 -- tenure explain {lease}")


def witness_pod(kubelet):
    def ready():
        pods = kubelet.pods("app.kubernetes.io/component", "witness")
        # The first run is that of the init container.
        return next((pod for pod in pods if pod.ready and not pod.deleted.is_set() and len(pod.runs) > 1), None)

    return wait_for("the witness", ready)


@pytest.mark.parametrize("kubelet", [["--controllers=daemonset"]], ids=["daemonset"], indirect=True)
def test_the_witness_of_a_node_ends_the_lease_of_a_killed_container(plane, kubelet):
    setup, values, application = blocks("Run witnesses")
    plane.api.request("POST", "/api/v1/nodes", {"metadata": {"name": NODE, "labels": {"kubernetes.io/os": "linux"}}})
    install(plane, members=1, agent={}, backup={})
    plane.sh(setup)
    write_values(plane, members=1, agent={}, backup={}, **yaml.safe_load(values))
    spec = yaml.safe_load(application)["spec"]
    assert spec["volumes"][0]["hostPath"]["path"] in plane.sh(f"{UPGRADE} --wait").split()
    old = witness_pod(kubelet)
    inside = f"kubectl exec {old.metadata['name']} --"
    assert plane.sh(f"{inside} id -u; {inside} stat -c '%u %a' /run/tenure-agent") == "10001\n10001 755\n"
    assert plane.sh(f"{inside} ss --listening --tcp --udp --no-header") == ""
    assert "permission denied" in plane.refusal(f"{inside} tenure put greeting hello")

    # The application has another user than the witness, and the login of the agents.
    spec["securityContext"] = {"runAsUser": 1000, "fsGroup": 1000}
    spec["volumes"].append({"name": "login", "secret": {"secretName": "tenure-agent"}})
    spec["containers"][0]["volumeMounts"].append({"name": "login", "mountPath": "/login"})
    env = {"ENDPOINTS": "tenure.tenure.svc:2379", "CACERT": "/login/ca.crt", "CERT": "/login/tls.crt", "CERT_KEY": "/login/tls.key"}
    start_holder(plane, spec, [{"name": f"TENURE_{name}", "value": value} for name, value in env.items()])
    assert f"its process exited on {NODE}." in kill_holder(plane, kubelet)

    # A killed witness leaves its socket behind. The holder that runs by then must find the new one.
    wait_for("the next holder", lambda: web_leases(plane))
    old.runs[-1].kill()
    plane.sh(f"kubectl delete pod {old.metadata['name']}")
    assert witness_pod(kubelet) is not old
    assert f"its process exited on {NODE}." in kill_holder(plane, kubelet)


def test_the_sidecar_of_the_guide_ends_the_lease_of_a_killed_container(plane, kubelet):
    # The namespace enforces the level `restricted`.
    prepare(plane)
    write_values(plane, members=1, agent={}, backup={}, tls={}, login={}, allowPlainHttp=True)
    plane.sh(blocks("Install")[2])
    (pod,) = blocks("In Kubernetes", ROOT / "docs" / "guides" / "crashes.md")
    start_holder(plane, yaml.safe_load(pod)["spec"], [{"name": "TENURE_ENDPOINTS", "value": "tenure.tenure.svc:2379"}])
    assert plane.sh("kubectl exec app -- ss --listening --tcp --udp --no-header") == ""
    assert "its process exited on app." in kill_holder(plane, kubelet)
