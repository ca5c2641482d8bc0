"""What the tests of the Helm chart share: the commands of its page, and load on a release."""

import json
import re
import urllib.error
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from control_plane import ControlPlane
from kubelet import Kubelet, Pod
from processes import Process, run
from waiting import wait_for

ROOT = Path(__file__).parents[2]
CHART = ROOT / "deploy" / "helm" / "tenure"
PAGE = ROOT / "docs" / "operations" / "kubernetes.md"
MEMBERS = ["tenure-0", "tenure-1", "tenure-2"]
UPGRADE = "helm upgrade tenure deploy/helm/tenure -f values.yaml"
# Helm 4's default wait can end before its caches have synced, and then fails or returns early (helm/helm#32608). This one polls.
UNINSTALL = "helm uninstall tenure --wait=legacy --cascade foreground"
WAIT_FOR_BACKUPS = "kubectl wait job -l app.kubernetes.io/component=backup --for condition=complete --timeout 10m"
# With files of the normal size, each member would first write 256 MiB of zeros.
SMALL_FILES = ["--wal-segment-bytes=8388608", "--ballast-bytes=0"]


def blocks(heading: str, page: Path = PAGE) -> list[str]:
    """The code blocks of a page between this heading and the next."""
    section = re.split(r"^##+ ", re.split(f"^##+ {heading}\n", page.read_text(), flags=re.M)[1], flags=re.M)[0]
    return re.findall(r"^```\w+\n(.*?)^```$", section, re.M | re.S)


def full_values() -> Any:
    return yaml.safe_load(blocks("Install")[1])


def write_values(plane: ControlPlane, **changes: Any) -> None:
    """Writes the values of the page. Restarts do not pause, and sizes only warn, unless a test asks for that."""
    values = {**full_values(), "extraArgs": SMALL_FILES, "dnsCacheSeconds": 0, "strictSizes": False, **changes}
    (plane.directory / "values.yaml").write_text(json.dumps(values))


def prepare(plane: ControlPlane) -> None:
    plane.sh(blocks("Install")[0] + "kubectl label namespace tenure pod-security.kubernetes.io/enforce=restricted")


def install(plane: ControlPlane, **changes: Any) -> None:
    """Installs the release of the page, with TLS and authentication."""
    prepare(plane)
    write_values(plane, **changes)
    plane.sh(blocks("Install")[2] + "".join(blocks("Authentication")))


def reissue(plane: ControlPlane, name: str, hosts: Iterable[str]) -> None:
    """Gives the secret tenure-NAME a certificate with only these names, as cert-manager would. `tenure cert` adds localhost."""
    plane.sh(f"""
        openssl req -x509 -key certs/{name}.key -CA certs/ca.pem -CAkey certs/ca.key -subj /O={name} -out certs/{name}.pem \\
            -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \\
            -addext 'subjectAltName={",".join(f"DNS:{host}" for host in hosts)}'
        kubectl patch secret tenure-{name} -p '{{"data": {{"tls.crt": "'$(base64 -w 0 certs/{name}.pem)'"}}}}'""")


def asked_names(value: str, domain: str = "cluster.local") -> list[str]:
    """The names that values.yaml asks for in the comment above a value."""
    comment = re.findall(rf"^((?:  #.*\n)+)  {value}:", (CHART / "values.yaml").read_text(), re.M)[0]
    words = {"NAMESPACE": "tenure", "NAME": "tenure", "CLUSTER_DOMAIN": domain, "memberName": "member.tenure.invalid"}
    names = re.findall(r"[*.\w-]*NAME[.\w-]*\w|memberName|localhost", comment)
    return [re.sub("|".join(words), lambda found: words[found[0]], name) for name in names]


def tenure(plane: ControlPlane, command: str, pod: str = "tenure-0") -> Any:
    return json.loads(plane.sh(f"kubectl exec {pod} -- tenure -o json {command}"))


def keys(plane: ControlPlane, prefix: str) -> set[str]:
    return set(plane.sh(f"kubectl exec tenure-0 -- tenure get -p {prefix} -o name").split())


def voters(plane: ControlPlane) -> dict[str, str]:
    return {member["name"]: member["id"] for member in tenure(plane, "member list")["members"] if not member["is_learner"]}


def wait_for_refusal(kubelet: Kubelet, pod: str, message: str) -> None:
    """Waits until a member has exited with this message."""

    def refused() -> bool:
        return any(not process.running() and re.search(message, process.stderr.read_text()) for process in kubelet.pod(pod).runs)

    wait_for(f"{pod} to exit", refused)


def lose_volumes(plane: ControlPlane, *pods: str) -> None:
    """Deletes these members' pods and volumes. kubectl's own wait can mistake a new pod for the old one (kubernetes/kubernetes#135562)."""
    objects = " ".join(f"pvc/data-{pod} pod/{pod}" for pod in pods)
    plane.sh(f"kubectl delete --wait=false {objects}")
    times = f"kubectl get --ignore-not-found {objects} -o jsonpath={{..deletionTimestamp}}"
    wait_for("the pods and volumes to go", lambda: not plane.sh(times))


def evict(plane: ControlPlane, pod: str, query: str = "") -> bool:
    """Does what a node drain does. Returns whether the disruption budget allows it."""
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    try:
        return bool(plane.api.request("POST", f"/api/v1/namespaces/tenure/pods/{pod}/eviction{query}", eviction))
    except urllib.error.HTTPError as error:
        assert error.code == 429
        return False


def agent_pod(kubelet: Kubelet, role: str = "main") -> Pod:
    def ready() -> Pod | None:
        return next((pod for pod in kubelet.pods("tenure-agent", role) if pod.ready and not pod.deleted.is_set()), None)

    return wait_for(f"the {role} agent", ready)


def curl(plane: ControlPlane, address: str | None, path: str, *options: str, host: str = "tenure-agent.tenure.svc") -> str:
    trust = ["--cacert", f"{plane.directory}/certs/ca.pem", "--resolve", f"{host}:8500:{address}"]
    return run("curl", "--silent", "--show-error", "--fail", *trust, *options, f"https://{host}:8500{path}")


def start_client(plane: ControlPlane, kubelet: Kubelet, name: str, script: str) -> Process:
    """Runs a script in a pod that logs in as the backups do."""
    cron_job = plane.api.request("GET", "/apis/batch/v1/namespaces/tenure/cronjobs/tenure-backup")
    spec = cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    spec["containers"][0]["command"] = ["sh", "-c", script]
    plane.api.request("POST", "/api/v1/namespaces/tenure/pods", {"metadata": {"name": name}, "spec": spec})
    plane.sh(f"kubectl wait pod/{name} --for condition=ready --timeout 3m")
    return kubelet.pod(name).runs[0]


class Load:
    """Two pods. One writes keys with leases, and one renews the lease of a lock."""

    def __init__(self, plane: ControlPlane, kubelet: Kubelet) -> None:
        self.plane = plane
        write = """
            trap 'exit 0' TERM
            for n in $(seq 1000000); do
                id=$(tenure lease grant 1h -o name) && tenure put load/$n x --lease $id >&2 && echo load/$n $id
                sleep 0.05
            done"""
        self.writer = start_client(plane, kubelet, "writer", write)
        self.holder = start_client(
            plane, kubelet, "holder", "exec tenure lease keepalive $(tenure lease grant 30s --on locks/load -o name)"
        )
        self.wait_for_progress()

    def wait_for_progress(self) -> None:
        for process in (self.writer, self.holder):
            count = len(process.lines())
            process.wait_for("the load to continue", lambda: len(process.lines()) > count)

    def assert_nothing_is_lost(self) -> None:
        self.wait_for_progress()
        self.plane.sh("kubectl delete pod writer")
        written = dict(line.split() for line in self.writer.lines())
        print(f"{len(written)} acknowledged writes, {len(self.holder.lines())} renewals")
        for pod in MEMBERS:
            alone = f"kubectl exec {pod} -- tenure --endpoints=$(kubectl exec {pod} -- printenv TENURE_ADVERTISE_CLIENT_URLS) -o name"
            assert written.keys() <= set(self.plane.sh(f"{alone} get -p load/").split())
            assert set(written.values()) <= set(self.plane.sh(f"{alone} lease ls").split())
            assert len(self.plane.sh(f"{alone} get -p locks/load/").split()) == 1
        assert self.holder.running()
