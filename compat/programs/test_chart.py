"""The Helm chart, and the commands of docs/operations/kubernetes.md. kubelet.py runs the pods, without a container engine.

The tests use no image, scheduler, storage driver, cluster DNS or kube-proxy. So they do not cover pod placement, resource limits, updates
of mounted secrets, or `kubectl port-forward`. They do not run cert-manager, OpenShift, a service mesh or Argo CD, or wait for the backup
schedule. `scripts/programs.sh chart` runs them, and needs root.
"""

import json
import re
import shutil
import socket
import subprocess
import urllib.error
from pathlib import Path

import pytest
import yaml

from control_plane import ControlPlane
from kubelet import Kubelet
from processes import run
from sandboxes import GATEWAY, Engine
from waiting import wait_for

ROOT = Path(__file__).parents[2]
CHART = ROOT / "deploy" / "helm" / "tenure"
PAGE = ROOT / "docs" / "operations" / "kubernetes.md"
RECOVERY = PAGE.with_name("kubernetes-recovery.md")
MEMBERS = ["tenure-0", "tenure-1", "tenure-2"]
# With files of the normal size, each member would first write 256 MiB of zeros.
SMALL_FILES = ["--wal-segment-bytes=8388608", "--ballast-bytes=0"]


def blocks(heading, page=PAGE):
    """The code blocks of a page between this heading and the next."""
    section = re.split(r"^##+ ", re.split(f"^##+ {heading}\n", page.read_text(), flags=re.M)[1], flags=re.M)[0]
    return re.findall(r"^```\w+\n(.*?)^```$", section, re.M | re.S)


def full_values():
    return yaml.safe_load(blocks("Install")[1])


REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
AFFINITY = {
    "nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [{"key": "ssd", "operator": "Exists"}]}]}},
    "podAntiAffinity": {REQUIRED: [{"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "database"}}}]},
}
FORMS = {
    "default": {"image": {"repository": "tenure"}},
    "documented": full_values(),
    "maintenance": {**full_values(), "maintenance": True},
    "other settings": {
        "image": {"repository": "tenure", "tag": "1@sha256:" + "0" * 64, "pullSecrets": ["registry"]},
        "members": 7,
        "quotaMiB": 8192,
        "retention": "1d12h",
        "resources": {"limits": {"memory": "25Gi"}},
        "storage": {"size": "32Gi", "className": "fast"},
        "tls": {"secret": "members", "requireClientCertificates": False},
        "login": {"passwordSecret": "root"},
        "backup": {"enabled": True, "existingClaim": "nfs", "schedule": "@daily"},
        "agent": {"enabled": True, "tokenSecret": "tokens", "allowPlainHttp": True, "dns": True, "extraArgs": ["--grace=1m"]},
        "podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": 1000680000},
        "affinity": AFFINITY,
        "podLabels": {"team": "shop"},
        "podAnnotations": {"example.com/team": "shop"},
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "dedicated", "operator": "Exists"}],
        "priorityClassName": "high",
    },
}


def render(values, *flags, release="tenure"):
    return run("helm", "template", release, CHART, "--values=-", *flags, stdin=json.dumps(values))


def rendered(values, *flags):
    """The objects by their kind and name."""
    return {(found["kind"], found["metadata"]["name"]): found for found in yaml.safe_load_all(render(values, *flags)) if found}


@pytest.mark.parametrize("form", FORMS)
def test_helm_lint_passes(form, tmp_path):
    (tmp_path / "values.json").write_text(json.dumps(FORMS[form]))
    run("helm", "lint", "--strict", CHART, "--values", tmp_path / "values.json")


def test_the_chart_has_the_version_of_the_program():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert f"Tenure Version: {chart['appVersion']}\n" in run("tenure", "--version")


def test_an_upgrade_without_changes_renders_the_same_objects():
    assert render(full_values()) == render(full_values(), "--is-upgrade")


@pytest.mark.parametrize(
    "setting, message",
    [
        ("image.repository=", "set image.repository"),
        ("image.repository=registry/tenure:0.1.0", "to image.tag"),
        ("image.repository=tenure@sha256:00", "to image.tag"),
        ("quotaMiB=8192", "raise resources.limits.memory to 25600Mi"),
        ("resources.limits.memory=1G", "a memory limit of 1G is too low"),
        ("resources.limits.memory=2048m", "a memory limit of 2048m is too low"),
        ("storage.size=100Mi", "raise storage.size"),
        ("quotaMiB=8192,resources.limits.memory=25Gi", "a volume of 8Gi cannot hold"),
        ("backup.schedule=hourly", "/backup/schedule"),
        (r"podLabels.app\.kubernetes\.io/name=shop", "remove app.kubernetes.io/name from podLabels"),
        ("affinity.nodeAfinity.x=1", "'nodeAfinity' not allowed"),
        ("members=2", "'/members': value must be one of 1, 3, 5, 7"),
        ("members=0", "'/members': value must be one of 1, 3, 5, 7"),
        ("replicaCount=3", "'replicaCount' not allowed"),
        ("backup.kep=3", "'kep' not allowed"),
        ("backup.keep=0", "/backup/keep"),
        ("retention=0h", "/retention"),
        ("retention=null", "retention"),
        ("storage.size=8", "/storage/size"),
        ("podSecurityContext.runAsUser=0", "/podSecurityContext/runAsUser"),
        ("agent.checkNetworks={pods}", "/agent/checkNetworks/0"),
        ("agent.tokenSecret=", "set agent.tokenSecret"),
        ("agent.tlsSecret=", "set agent.tlsSecret"),
        ("agent.login.certificateSecret=", "set agent.login.certificateSecret"),
        ("login.certificateSecret=", "set login.certificateSecret"),
        ("tls.secret=", "certificateSecret needs tls.secret"),
    ],
)
def test_bad_values_are_refused(setting, message):
    with pytest.raises(subprocess.CalledProcessError) as failure:
        render(full_values(), "--set", setting)
    assert message in failure.value.stderr


@pytest.mark.parametrize("limit", ["1Gi", "1.5Gi", "1100M", "2e9", 2**31, None])
def test_memory_limits_can_have_any_form(limit):
    members = rendered({**full_values(), "resources": {"limits": {"memory": limit}}})["StatefulSet", "tenure"]
    assert members["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"].get("memory") == limit


def test_a_registry_can_have_a_port():
    assert 'image: "registry:5000/tenure:1"' in render({"image": {"repository": "registry:5000/tenure", "tag": "1"}})


@pytest.mark.parametrize("maintenance, kinds", [(False, {"StatefulSet", "CronJob", "Job"}), (True, {"StatefulSet", "Pod"})])
def test_all_pods_and_no_selectors_get_the_pod_labels(maintenance, kinds):
    objects = rendered({**full_values(), "maintenance": maintenance, "podLabels": {"team": "shop"}})
    assert {kind for (kind, _), found in objects.items() if "shop" in json.dumps(found)} == kinds
    for (kind, _), found in objects.items():
        if kind in kinds:
            spec = found["spec"].get("jobTemplate", found)["spec"]
            assert spec.get("template", found)["metadata"]["labels"]["team"] == "shop"
            assert "shop" not in json.dumps(spec.get("selector"))


def test_only_idle_members_have_the_label_for_maintenance():
    for maintenance, expected in (False, []), (True, [("StatefulSet", "tenure")]):
        objects = rendered({**full_values(), "maintenance": maintenance})
        assert [key for key, found in objects.items() if "tenure-maintenance" in json.dumps(found)] == expected


def test_an_affinity_keeps_the_rule_of_one_member_per_node():
    def affinity(**values):
        return rendered({**full_values(), **values})["StatefulSet", "tenure"]["spec"]["template"]["spec"].get("affinity")

    (own,) = affinity()["podAntiAffinity"][REQUIRED]
    assert own["topologyKey"] == "kubernetes.io/hostname" and own["labelSelector"]["matchLabels"]["app.kubernetes.io/component"] == "member"
    assert affinity(affinity=AFFINITY) == {**AFFINITY, "podAntiAffinity": {REQUIRED: [*AFFINITY["podAntiAffinity"][REQUIRED], own]}}
    assert affinity(affinity=AFFINITY, oneMemberPerNode=False) == AFFINITY
    assert affinity(oneMemberPerNode=False) is None


def test_the_two_steps_of_helm_template_render_each_object_once():
    first, second = (rendered(full_values(), flag) for flag in ("--no-hooks", "--show-only=templates/formed.yaml"))
    assert ("ConfigMap", "tenure-formed") in second.keys() - first.keys()
    assert first | second == rendered(full_values()) and not first.keys() & second.keys()


def test_the_examples_for_monitoring_match_the_objects():
    monitor, (rule,) = map(yaml.safe_load, blocks("On Kubernetes", PAGE.with_name("prometheus.md")))
    objects = rendered(full_values())
    pods = [found["spec"]["template"] for (kind, _), found in objects.items() if kind in ("StatefulSet", "Job")]
    (pod,) = (pod for pod in pods if monitor["spec"]["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items())
    assert {"name": monitor["spec"]["podMetricsEndpoints"][0]["port"], "containerPort": 2381} in pod["spec"]["containers"][0]["ports"]
    assert set(re.findall(r'cronjob="(.*?)"', rule["expr"])) == {name for kind, name in objects if kind == "CronJob"}


@pytest.mark.parametrize("release", ["1st", "a.b", "x" * 34])
def test_release_names_that_kubernetes_would_refuse_are_refused(release):
    with pytest.raises(subprocess.CalledProcessError) as failure:
        render(full_values(), release=release)
    assert "choose another release name" in failure.value.stderr


@pytest.mark.parametrize("name", ["locks", "no"])
def test_a_long_release_can_have_a_short_name(name):
    objects = filter(None, yaml.safe_load_all(render({**full_values(), "fullnameOverride": name}, release="x" * 53)))
    assert {found["metadata"]["name"].split("-")[0] for found in objects} == {name}


def test_two_clusters_of_a_parent_chart_share_no_names_and_no_pods(tmp_path):
    aliases = ["locks", "sessions"]
    shutil.copytree(CHART, tmp_path / "charts" / "tenure")
    dependencies = [{"name": "tenure", "version": "*", "alias": alias} for alias in aliases]
    (tmp_path / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}))
    manifests = run("helm", "template", "shop", tmp_path, "--values=-", stdin=json.dumps(dict.fromkeys(aliases, full_values())))
    objects = list(filter(None, yaml.safe_load_all(manifests)))
    assert len({(found["kind"], found["metadata"]["name"]) for found in objects}) == len(objects)
    pods = {found["metadata"]["name"]: found["spec"]["template"]["metadata"] for found in objects if found["kind"] == "StatefulSet"}
    services = {found["metadata"]["name"]: found["spec"]["selector"] for found in objects if found["kind"] == "Service"}
    for name in ("shop-locks", "shop-sessions"):
        assert [owner for owner, pod in pods.items() if services[name].items() <= pod["labels"].items()] == [name]


@pytest.fixture
def plane(processes, tenure_as_etcd):
    (processes.directory / "deploy").symlink_to(ROOT / "deploy")
    return ControlPlane(processes, tenure_as_etcd)


def test_the_api_server_accepts_all_forms_as_restricted(plane):
    def apply(manifests):
        (plane.directory / "all.yaml").write_text(manifests)
        return plane.sh("kubectl apply --dry-run=server --validate=strict --warnings-as-errors -o name -f all.yaml").split()

    plane.sh("kubectl create serviceaccount default; kubectl label namespace default pod-security.kubernetes.io/warn=restricted")
    for values in FORMS.values():
        assert f"statefulset.apps/{'x' * 33}-tenure" in apply(render(values, release="x" * 33))
    with pytest.raises(subprocess.CalledProcessError) as failure:
        apply(render(full_values()).replace("runAsNonRoot: true", "runAsNonRoot: false"))
    assert "would violate PodSecurity" in failure.value.stderr


def test_upgrades_that_would_stop_the_cluster_are_refused(plane):
    def upgrade(flags):
        plane.sh(f"helm upgrade --install tenure deploy/helm/tenure --no-hooks --set image.repository=tenure {flags}")

    def refusal(flags):
        with pytest.raises(subprocess.CalledProcessError) as failure:
            upgrade(flags)
        return failure.value.stderr

    write_values(plane)
    upgrade("-f values.yaml")
    assert "peer URLs from https://" in refusal("")
    assert "changing the peer URLs" in refusal("-f values.yaml --set clusterDomain=example.com")
    assert "set shrinkFrom=3" in refusal("-f values.yaml --set members=1")
    assert "set shrinkFrom=3" in refusal("-f values.yaml --set members=1,shrinkFrom=5")
    assert plane.sh("kubectl get statefulset tenure -o jsonpath={.metadata.generation}") == "1"
    upgrade("-f values.yaml --set members=1,shrinkFrom=3")

    # The size of an existing claim counts, not storage.size.
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Gi"}}}
    plane.api.request("POST", "/api/v1/namespaces/default/persistentvolumeclaims", {"metadata": {"name": "data-tenure-0"}, "spec": spec})
    upgrade("-f values.yaml --set quotaMiB=8192,resources.limits.memory=64Gi")
    assert "expand the members' claims" in refusal("-f values.yaml --set quotaMiB=16384,resources.limits.memory=64Gi")


@pytest.fixture
def kubelet(plane):
    engine = Engine(plane.processes)
    plane.start_controllers()
    kubelet = Kubelet(plane.api, engine, plane.node)
    yield kubelet
    try:
        kubelet.close()
    finally:
        engine.close()


@pytest.fixture
def release(plane, kubelet):
    """The release that the page installs, with TLS and authentication."""
    prepare, _, install = blocks("Install")
    plane.sh(prepare + "kubectl label namespace tenure pod-security.kubernetes.io/enforce=restricted")
    write_values(plane)
    plane.sh(install)
    plane.sh(*blocks("Authentication"))


def write_values(plane, **changes):
    (plane.directory / "values.yaml").write_text(json.dumps({**full_values(), "extraArgs": SMALL_FILES, **changes}))


def tenure(plane, command, pod="tenure-0"):
    return json.loads(plane.sh(f"kubectl exec {pod} -- tenure -o json {command}"))


def keys(plane, prefix, pod="tenure-0"):
    return set(plane.sh(f"kubectl exec {pod} -- tenure get -p {prefix} -o name").split())


def voters(plane):
    return {member["name"]: member["id"] for member in tenure(plane, "member list")["members"] if not member["is_learner"]}


def wait_for_refusal(kubelet, pod, message):
    """Waits until a member has exited with this message."""

    def refused():
        return any(not process.running() and re.search(message, process.stderr.read_text()) for process in kubelet.pod(pod).runs)

    wait_for(f"{pod} to exit", refused)


class Load:
    """Two pods that log in as the backups do. One writes keys with leases, and one renews the lease of a lock."""

    def __init__(self, plane, kubelet):
        self.plane = plane
        write = """
            trap 'exit 0' TERM
            for n in $(seq 1000000); do
                id=$(tenure lease grant 1h -o name) && tenure put load/$n x --lease $id >&2 && echo load/$n $id
                sleep 0.05
            done"""
        self.writer = self.start(kubelet, "writer", write)
        self.holder = self.start(kubelet, "holder", "exec tenure lease keepalive $(tenure lease grant 30s --on locks/load -o name)")
        self.wait_for_progress()

    def start(self, kubelet, name, script):
        cron_job = self.plane.api.request("GET", "/apis/batch/v1/namespaces/tenure/cronjobs/tenure-backup")
        spec = cron_job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        spec["containers"][0]["command"] = ["sh", "-c", script]
        self.plane.api.request("POST", "/api/v1/namespaces/tenure/pods", {"metadata": {"name": name}, "spec": spec})
        self.plane.sh(f"kubectl wait pod/{name} --for condition=ready --timeout 3m")
        return kubelet.pod(name).runs[0]

    def wait_for_progress(self):
        for process in (self.writer, self.holder):
            count = len(process.lines())
            process.wait_for("the load to continue", lambda: len(process.lines()) > count)

    def assert_nothing_is_lost(self, pods):
        self.wait_for_progress()
        self.plane.sh("kubectl delete pod writer")
        written = dict(line.split() for line in self.writer.lines())
        print(f"{len(written)} acknowledged writes, {len(self.holder.lines())} renewals")
        for pod in pods:
            alone = f"kubectl exec {pod} -- tenure --endpoints=localhost:2379 -o name"
            assert written.keys() <= set(self.plane.sh(f"{alone} get -p load/").split())
            assert set(written.values()) <= set(self.plane.sh(f"{alone} lease ls").split())
            assert len(self.plane.sh(f"{alone} get -p locks/load/").split()) == 1
        assert self.holder.running()


def test_restarts_an_upgrade_and_a_lost_volume_lose_no_write_and_no_lease(plane, kubelet, release):
    original = voters(plane)
    assert sorted(original) == MEMBERS
    # The server would name variables that it does not know, and the directory if others could change it.
    assert not re.findall(r"WARN.*(?:TENURE_|ETCD_|/var/lib/tenure).*", kubelet.pod("tenure-0").runs[0].stderr.read_text())
    load = Load(plane, kubelet)

    upgrade, restart = blocks("Upgrade and restart")
    write_values(plane, image={"repository": "registry.example.com/tenure", "tag": "next"})
    for script in (restart, upgrade):
        old = [kubelet.pod(name) for name in MEMBERS]
        plane.sh(script)
        for name, pod in zip(MEMBERS, old, strict=True):
            assert [process.wait() for process in pod.runs] == [0]
            assert kubelet.pod(name) is not pod
        load.wait_for_progress()
    assert voters(plane) == original

    volume = kubelet.volume("tenure", "data-tenure-2")
    (volume / "data").rename(plane.directory / "lost")
    kubelet.pod("tenure-2").runs[-1].kill()
    wait_for_refusal(kubelet, "tenure-2", "was started before")
    wait_for("the budget to protect the other members", lambda: not may_evict(plane, "tenure-0"))
    assert may_evict(plane, "tenure-2")

    plane.sh(*blocks("Replace a member", RECOVERY))
    replaced = voters(plane)
    assert [name for name in MEMBERS if replaced[name] != original[name]] == ["tenure-2"] and len(replaced) == 3
    wait_for("the budget to allow an eviction", lambda: may_evict(plane, "tenure-0"))
    load.assert_nothing_is_lost(MEMBERS)


def may_evict(plane, pod):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    try:
        return bool(plane.api.request("POST", f"/api/v1/namespaces/tenure/pods/{pod}/eviction?dryRun=All", eviction))
    except urllib.error.HTTPError as error:
        assert error.code == 429
        return False


def test_the_cluster_grows_and_shrinks_under_load(plane, kubelet, release):
    load = Load(plane, kubelet)
    for count, script in zip((5, 3), blocks("Change the number of members"), strict=True):
        write_values(plane, members=count)
        plane.sh(script)
        assert sorted(voters(plane)) == [f"tenure-{n}" for n in range(count)]
    load.assert_nothing_is_lost(MEMBERS)


def test_backups_are_pruned_and_restore_a_cluster_that_lost_two_volumes(plane, kubelet, release):
    plane.sh("kubectl wait job -l app.kubernetes.io/component=backup --for condition=complete --timeout 10m")
    volume = kubelet.volume("tenure", "tenure-backups")
    (first,) = volume.glob("*.backup")
    old = [volume / f"tenure_200001{day:02}T000000Z.backup" for day in range(1, 26)]
    foreign = volume / "tenure-2_19990101T000000Z.backup"
    for path in (*old, foreign, volume / "tenure.new.part"):
        path.write_text("old")

    tenure(plane, "put shop/before x")
    plane.sh(*blocks("Backups", RECOVERY))
    tenure(plane, "put shop/after x")
    *kept, newest = sorted(volume.glob("tenure_*"))
    assert kept == [*old[3:], first] and foreign.exists() and not list(volume.glob("*.new*"))
    run("tenure", "snapshot", "status", newest)
    assert (newest.stat().st_uid, newest.stat().st_mode & 0o777) == (10001, 0o600)

    # Without the ConfigMap of the chart, these two would form a new, empty cluster.
    plane.sh("kubectl delete pvc/data-tenure-1 pvc/data-tenure-2 pod/tenure-1 pod/tenure-2")
    for name in MEMBERS[1:]:
        wait_for(f"a new pod {name}", lambda: not kubelet.pod(name).deleted.is_set())
        wait_for_refusal(kubelet, name, "--initial-cluster-state=existing|was started before")
    wait_for("tenure-0 to be unready", lambda: not kubelet.pod("tenure-0").ready)

    plane.sh("kubectl create job failing --from cronjob/tenure-backup")
    wait_for("the backup to fail", lambda: plane.sh("kubectl get job failing -o jsonpath={.status.failed}"))
    plane.sh("kubectl delete job failing --cascade=foreground")
    assert sorted(volume.glob("tenure_*")) == [*kept, newest]
    assert len(kubelet.pod("tenure-0").runs) == 1

    plane.sh("".join(blocks("Restore a backup", RECOVERY)))
    assert sorted(voters(plane)) == MEMBERS
    assert keys(plane, "shop/") == {"shop/before"}
    wait_for("the agent to use the new cluster", lambda: curl(plane, kubelet, "/health"))


def test_a_restore_adds_tls(plane, kubelet):
    plane.sh(blocks("Install")[0])
    write_values(plane, tls={}, login={}, agent={})
    plane.sh(blocks("Install")[2])
    tenure(plane, "put shop/before x")
    plane.sh("kubectl wait job -l app.kubernetes.io/component=backup --for condition=complete --timeout 10m")
    plane.sh(*blocks("Backups", RECOVERY))

    write_values(plane, agent={})
    with pytest.raises(subprocess.CalledProcessError) as failure:
        plane.sh(blocks("Upgrade and restart")[0])
    assert "#add-tls-later" in failure.value.stderr
    plane.sh("".join(blocks("Restore a backup", RECOVERY)))
    assert plane.sh("kubectl exec tenure-0 -- tenure -o json member list").count("https://") == 2 * len(MEMBERS)
    assert keys(plane, "shop/") == {"shop/before"}


def curl(plane, kubelet, path, *options, host="tenure-agent.tenure.svc"):
    address = kubelet.pod("tenure-agent-0").address
    trust = ["--cacert", plane.directory / "certs" / "ca.pem", "--resolve", f"{host}:8500:{address}"]
    return run("curl", "--silent", "--show-error", "--fail", *trust, *options, f"https://{host}:8500{path}")


def test_the_agent_serves_the_console_checks_pods_and_keeps_its_instances(plane, kubelet, release):
    token = ["--header", "Tenure-Token: " + plane.sh(*blocks("The agent"))]
    for host in ("tenure-agent", "tenure-agent.tenure", "tenure-agent.tenure.svc.cluster.local"):
        assert "<html" in curl(plane, kubelet, "/ui/", host=host)
    with pytest.raises(subprocess.CalledProcessError) as failure:
        curl(plane, kubelet, "/api/v1/services")
    assert "403" in failure.value.stderr

    def healthy():
        return json.loads(curl(plane, kubelet, "/v1/health/service/web?passing", *token))

    with socket.create_server((GATEWAY, 0), backlog=1000) as web:
        port = web.getsockname()[1]
        instance = {"Name": "web", "ID": "web-1", "Address": GATEWAY, "Port": port, "Check": {"TCP": f"{GATEWAY}:{port}", "Interval": "2s"}}
        curl(plane, kubelet, "/v1/agent/service/register", *token, "--request", "PUT", "--data", json.dumps(instance))
        wait_for("the check to pass", healthy)
        assert keys(plane, "/services/") == {"/services/web/web-1@tenure-agent"}

        old = kubelet.pod("tenure-agent-0")
        plane.sh("kubectl rollout restart statefulset/tenure-agent; kubectl rollout status statefulset/tenure-agent")
        assert not old.runs[-1].running()
        assert list(json.loads(curl(plane, kubelet, "/v1/agent/services", *token))) == ["web-1"]
        wait_for("the check to pass after the restart", healthy)

    # The certificate is also valid for the service, and clients get no key of a member.
    assert "tenure-0" in plane.sh("kubectl exec tenure-agent-0 -- tenure member list --endpoints tenure.tenure.svc:2379")
    assert plane.sh("kubectl exec tenure-agent-0 -- cat /etc/tenure/client/tls.key") == (plane.directory / "certs/agent.key").read_text()


def test_the_trial_runs_as_a_user_and_leaves_nothing(plane, kubelet):
    start, remove = blocks("Try it")
    assert plane.sh(start).count("follower") == 2
    assert plane.sh("kubectl exec trial-tenure-0 -- id -u") == "10001\n"
    assert "TENURE_AUTO_COMPACTION_RETENTION=1h" in plane.sh("kubectl exec trial-tenure-0 -- env").split()
    plane.sh(remove)
    wait_for("all objects to go", lambda: "trial" not in plane.sh("kubectl get all,pvc,configmap,pdb -o name"))


def test_one_member_with_passwords_starts_from_a_backup_and_survives_a_reinstallation(plane, kubelet, one_member):
    source = ["tenure", "--endpoints", one_member.endpoints, "--command-timeout=60s"]
    run(*source, "put", "greeting", "hello")
    run(*source, "user", "add", "root", "--interactive=false", stdin="secret\n")
    run(*source, "auth", "enable")
    run(*source, "--user=root:secret", "snapshot", "save", plane.directory / "tenure.backup")

    login = {"passwordSecret": "root"}
    agent = {"enabled": True, "tokenSecret": "tokens", "allowPlainHttp": True, "dns": True, "ipv6": True, "login": login}
    write_values(plane, members=1, tls={}, login=login, agent=agent)
    tokens = " ".join(f"--from-literal {name}={name * 16}" for name in ("admin", "read", "app", "sessions"))
    plane.sh(f"kubectl create secret generic tokens {tokens}")
    plane.sh("kubectl create secret generic root --from-literal username=root --from-literal password=secret")
    install = "helm install tenure deploy/helm/tenure -f values.yaml --wait"
    plane.sh(f"{install} --set maintenance=true")
    _, restore, start = blocks("Restore a backup", RECOVERY)
    plane.sh(restore.replace(" ".join(MEMBERS), "tenure-0") + start)
    assert keys(plane, "greeting") == {"greeting"}

    plane.sh("helm uninstall tenure --wait --cascade foreground")
    plane.sh(install)
    assert keys(plane, "greeting") == {"greeting"}
    plane.sh("kubectl wait job -l app.kubernetes.io/component=backup --for condition=complete --timeout 10m")
    address = kubelet.pod("tenure-agent-0").address
    request = ["curl", "--silent", "--fail", "--resolve", f"tenure-agent:8500:{address}", "--header", f"Tenure-Token: {'read' * 16}"]
    assert "greeting" in wait_for("the agent to read keys", lambda: run(*request, "http://tenure-agent:8500/api/v1/keys"))
    for pod, port in ("tenure-0", 2379), ("tenure-0", 2381), ("tenure-agent-0", 8500), ("tenure-agent-0", 8600):
        plane.sh(f"kubectl exec {pod} -- bash -c ': < /dev/tcp/::1/{port}'")

    plane.sh("kubectl delete pvc/data-tenure-0 pod/tenure-0")
    wait_for("a new pod", lambda: not kubelet.pod("tenure-0").deleted.is_set())
    wait_for_refusal(kubelet, "tenure-0", "its data is missing")
