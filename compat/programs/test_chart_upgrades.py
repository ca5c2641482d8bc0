"""The commands for upgrades in docs/operations/kubernetes.md, and upgrades from the previous chart.

test_chart.py says what is not covered.
"""

import json
import re
import subprocess
from itertools import pairwise

import pytest
import yaml

from chart import (
    MEMBERS,
    ROOT,
    SMALL_FILES,
    UNINSTALL,
    UPGRADE,
    WAIT_FOR_BACKUPS,
    Load,
    agent_pod,
    asked_names,
    blocks,
    curl,
    evict,
    full_values,
    install,
    keys,
    prepare,
    reissue,
    start_client,
    tenure,
    voters,
    wait_for_refusal,
    write_values,
)
from kubelet import program
from processes import run
from versions import CURRENT_ENTRY_FORMAT, PREVIOUS_COMMIT, PREVIOUS_ENTRY_FORMAT
from waiting import wait_for

OLD, NEXT = ({"repository": "registry.example.com/tenure", "tag": tag} for tag in ("0.1.0", "next"))


def tags(pods):
    return [pod.spec["containers"][0]["image"].partition(":")[2] for pod in pods]


def test_upgrades_that_would_stop_the_cluster_are_refused(plane):
    def upgrade(flags):
        plane.sh(f"helm upgrade --install tenure deploy/helm/tenure --no-hooks --set image.repository=tenure {flags}")

    def refusal(flags):
        with pytest.raises(subprocess.CalledProcessError) as failure:
            upgrade(flags)
        return failure.value.stderr

    write_values(plane)
    upgrade("-f values.yaml")
    assert "peer URLs from https://" in refusal("--set allowPlainHttp=true")
    assert "changing the peer URLs" in refusal("-f values.yaml --set clusterDomain=example.com")
    assert "set shrinkFrom=3" in refusal("-f values.yaml --set members=1")
    assert "set shrinkFrom=3" in refusal("-f values.yaml --set members=1,shrinkFrom=5")
    assert "unset upgrade.canary" in refusal("-f values.yaml --set members=5,upgrade.canary=true")
    assert plane.sh("kubectl get statefulset tenure -o jsonpath={.metadata.generation}") == "1"
    upgrade("-f values.yaml --set members=1,shrinkFrom=3")

    # The size of an existing claim counts, not storage.size.
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Gi"}}}
    plane.api.request("POST", "/api/v1/namespaces/default/persistentvolumeclaims", {"metadata": {"name": "data-tenure-0"}, "spec": spec})
    upgrade("-f values.yaml --set quotaMiB=8192,resources.limits.memory=64Gi")
    assert "expand the members' claims" in refusal("-f values.yaml --set quotaMiB=16384,resources.limits.memory=64Gi")

    plane.sh("kubectl create configmap tenure-formed")
    assert "members are down: tenure-0, tenure-1, tenure-2." in refusal("-f values.yaml")


def test_restarts_an_upgrade_and_a_lost_volume_lose_no_write_and_no_lease(plane, kubelet):
    install(plane)
    original = voters(plane)
    assert sorted(original) == MEMBERS
    # The server would name variables that it does not know, and the directory if others could change it.
    assert not re.findall(r"WARN.*(?:TENURE_|ETCD_|/var/lib/tenure).*", kubelet.pod("tenure-0").runs[0].stderr.read_text())
    load = Load(plane, kubelet)

    upgrade, restart = blocks("Upgrade and restart")
    write_values(plane, image=NEXT)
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
    wait_for("the budget to protect the other members", lambda: not evict(plane, "tenure-0", "?dryRun=All"))
    assert evict(plane, "tenure-2", "?dryRun=All")

    plane.sh(*blocks("Replace a member"))
    replaced = voters(plane)
    assert [name for name in MEMBERS if replaced[name] != original[name]] == ["tenure-2"] and len(replaced) == 3
    wait_for("the budget to allow an eviction", lambda: evict(plane, "tenure-0", "?dryRun=All"))
    load.assert_nothing_is_lost()


@pytest.mark.parametrize("way", ["restart", "drain"])
def test_locks_and_writes_continue_while_dns_answers_are_cached(plane, kubelet, way):
    # null selects the chart's default.
    install(plane, agent={}, dnsCacheSeconds=None)
    holder = start_client(plane, kubelet, "holder", "exec tenure lock run orders -- sleep infinity")
    # Each put looks the members up again.
    writer = start_client(plane, kubelet, "writer", "while sleep 0.2; do tenure put k v > /dev/null && date +%s.%N; done")
    holder.wait_for("the lock", lambda: "acquired" in holder.stderr.read_text())
    writer.wait_for("a write", writer.lines)
    kubelet.dns_cache_seconds = 30

    old = [kubelet.pod(name) for name in MEMBERS]
    if way == "restart":
        plane.sh(blocks("Upgrade and restart")[1])
    for name, pod in zip(MEMBERS, old, strict=True):
        if way == "drain":
            wait_for(f"the eviction of {name}", lambda: evict(plane, name))
        wait_for(f"a new {name}", lambda: kubelet.pod(name) is not pod and kubelet.pod(name).ready)
    holder.wait_for("all names to resolve", lambda: plane.sh("kubectl exec holder -- tenure endpoint health --command-timeout 3s"))

    count = len(writer.lines())
    writer.wait_for("another write", lambda: len(writer.lines()) > count)
    pause = max(float(b) - float(a) for a, b in pairwise(writer.lines()))
    print(f"{count} writes, longest pause {pause:.1f} s, errors: {writer.stderr.read_text()}")
    assert holder.running(), holder.stderr.read_text()
    # A put that is sent while its member stops may fail. Its successor must succeed.
    assert len(writer.stderr.read_text().splitlines()) <= len(MEMBERS) and pause < 10


def test_on_older_versions_of_kubernetes_new_pods_pause_instead_of_old_ones(plane, kubelet):
    def delay():
        return plane.sh("kubectl get statefulset tenure -o jsonpath={..readinessProbe.initialDelaySeconds}")

    install(plane, agent={}, backup={})
    # This makes the version of the tests count as old.
    plane.sh('cp -r deploy/helm/tenure chart; sed -i \'s/"<1.34-0"/"<2-0"/\' chart/templates/members.yaml')
    upgrade = "helm upgrade tenure chart -f values.yaml --set dnsCacheSeconds=3 --wait"
    plane.sh(upgrade)
    assert delay() == "2"
    plane.sh(upgrade)
    assert delay() == ""


# With this gate, which Kubernetes 1.35.0 turns on, the controller does not replace broken pods.
@pytest.mark.parametrize("kubelet", [[], ["--feature-gates=MaxUnavailableStatefulSet=true"]], ids=["1.34", "1.35.0"], indirect=True)
def test_an_upgrade_takes_a_backup_first_and_is_refused_while_a_member_is_down(plane, kubelet):
    install(plane, agent={}, backup={})
    tenure(plane, "put shop/before x")
    first = kubelet.pod("tenure-0")

    # This upgrade also enables the backups, and its image cannot make any.
    kubelet.images["registry.example.com/tenure:next"] = program("tenure", "/bin/false")
    write_values(plane, agent={}, image=NEXT)
    plane.sh(UPGRADE)
    (backup,) = kubelet.volume("tenure", "tenure-backups").glob("*.backup")
    assert (
        backup.name.startswith("tenure-before-upgrade_")
        and json.loads(run("tenure", "-o", "json", "snapshot", "status", backup))["keys"] == 1
    )
    wait_for("tenure-2 to fail", lambda: len(kubelet.pod("tenure-2").runs) > 1)

    write_values(plane, agent={})
    assert "members are down: tenure-2." in plane.refusal(UPGRADE)
    plane.sh(*blocks("If a member is down"))
    assert kubelet.pod("tenure-0") is first and keys(plane, "shop/") == {"shop/before"}
    plane.sh(UPGRADE)
    assert len(list(backup.parent.glob("tenure-before-upgrade_*"))) == 2 and not backup.exists()

    # If the backup fails, nothing changes.
    write_values(
        plane, agent={}, retention="2h", backup={"enabled": True, "extraEnv": [{"name": "TENURE_COMMAND_TIMEOUT", "value": "never"}]}
    )
    assert "pre-upgrade hooks failed" in plane.refusal(UPGRADE)
    assert '"2h"' not in plane.sh("kubectl get statefulset tenure -o json")
    assert "Unset upgrade.skipBackup" in plane.sh(f"{UPGRADE} --set upgrade.skipBackup=true")


def test_a_canary_goes_first_and_the_upgrade_can_be_undone(plane, kubelet, pytestconfig):
    kubelet.images["registry.example.com/tenure:0.1.0"] = program("tenure", pytestconfig.getoption("previous"))
    install(plane)
    tenure(plane, "put shop/before x")
    hold, canary, finish = blocks("Try a new version on one member")
    upgrade, _ = blocks("Upgrade and restart")
    write_values(plane, image=NEXT, **yaml.safe_load(hold))

    plane.sh(canary)
    assert tags([*map(kubelet.pod, MEMBERS), agent_pod(kubelet)]) == ["0.1.0", "0.1.0", "next", "0.1.0"]
    assert "tenure:next" not in plane.sh("kubectl get cronjob,job,deployment -o json")
    plane.sh(upgrade)
    assert tags([*map(kubelet.pod, MEMBERS), agent_pod(kubelet)]) == ["next"] * 4
    tenure(plane, "put shop/after x")
    if pytestconfig.getoption("previous"):
        assert tenure(plane, "status")["formats_held"] == (PREVIOUS_ENTRY_FORMAT < CURRENT_ENTRY_FORMAT)

    plane.sh(blocks("Go back")[0].replace("rollback tenure", "rollback tenure 1"))
    assert tags(map(kubelet.pod, MEMBERS)) == ["0.1.0"] * 3 and keys(plane, "shop/") == {"shop/before", "shop/after"}
    plane.sh(upgrade + finish)
    assert not tenure(plane, "status")["formats_held"]


def test_the_cluster_grows_and_shrinks_under_load_with_only_the_names_of_values_yaml(plane, kubelet):
    kubelet.domain = "example.internal"
    prepare(plane)
    reissue(plane, "members", asked_names("secret", kubelet.domain))
    write_values(plane, agent={}, clusterDomain=kubelet.domain)
    plane.sh(blocks("Install")[2] + "".join(blocks("Authentication")))
    assert "tenure-0" in plane.sh("kubectl exec tenure-0 -- tenure member list --endpoints tenure.tenure.svc:2379")
    load = Load(plane, kubelet)

    grow, shrink = blocks("Change the number of members")
    write_values(plane, agent={}, clusterDomain=kubelet.domain, members=5)
    plane.sh(grow)
    assert len(voters(plane)) == 5

    assert "tenure-rollback" in plane.refusal(*blocks("Go back"))
    assert "from 5 members" in kubelet.pods("job-name", "tenure-rollback")[0].runs[0].stderr.read_text()
    assert plane.sh("kubectl get statefulset tenure -o jsonpath={.spec.replicas}") == "5"
    history = json.loads(plane.sh("helm history tenure -o json"))
    assert history[-1]["status"] == "pending-rollback"
    (deployed,) = (entry["revision"] for entry in history if entry["status"] == "deployed")
    plane.sh(f"helm rollback tenure {deployed}")

    write_values(plane, agent={}, clusterDomain=kubelet.domain)
    plane.sh(shrink + "".join(blocks("Replace a member")))
    assert sorted(voters(plane)) == MEMBERS
    load.assert_nothing_is_lost()


@pytest.mark.parametrize("flags", ["--reuse-values", "-f values.yaml"])
def test_a_release_of_the_previous_chart_keeps_its_values_and_registrations(plane, kubelet, pytestconfig, flags):
    kubelet.images["registry.example.com/tenure:0.1.0"] = program("tenure", pytestconfig.getoption("previous"))
    plane.sh(f"mkdir old; git -C {ROOT} archive {PREVIOUS_COMMIT} deploy/helm | tar -x -C old")
    prepare(plane)
    values = {key: value for key, value in full_values().items() if key not in ("backup", "strictSizes")}
    values |= {"members": 1, "extraArgs": SMALL_FILES, "resources": {"limits": {"memory": "1Gi"}}, "storage": {"size": "768Mi"}}
    values["backup"] = {"enabled": True, "keep": 1, "storage": {"size": "1Gi"}}
    values["resources"]["requests"] = {"memory": "512Mi"}
    values |= {"allowUndersized": True, "compactWhenFull": True}
    (plane.directory / "values.yaml").write_text(json.dumps(values))
    plane.sh(f"helm install tenure old/deploy/helm/tenure -f values.yaml --wait; {WAIT_FOR_BACKUPS}")
    token = ["--header", "Tenure-Token: " + plane.sh("kubectl get secret tenure-tokens -o jsonpath={.data.app} | base64 -d")]
    instance = json.dumps({"Name": "web", "ID": "web-1", "Address": "192.0.2.1"})
    curl(plane, agent_pod(kubelet).address, "/v1/agent/service/register", *token, "--request", "PUT", "--data", instance)

    for _ in range(2):
        notes = plane.sh(f"helm upgrade tenure deploy/helm/tenure {flags} --wait")
        for warning in ("memory limit of 1Gi", "volume of 768Mi", "volume of 1Gi", "request of 512Mi"):
            assert warning in notes
    assert list(json.loads(curl(plane, agent_pod(kubelet).address, "/v1/agent/services", *token))) == ["web-1"]
    plane.sh(WAIT_FOR_BACKUPS + "\n" + "".join(blocks("Backups")))
    assert len(list(kubelet.volume("tenure", "tenure-backups").glob("tenure_*"))) == 1

    # Neither is a reinstallation on the old volumes refused.
    plane.sh(f"{UNINSTALL}; helm install tenure deploy/helm/tenure -f values.yaml --wait")
    assert list(json.loads(curl(plane, agent_pod(kubelet).address, "/v1/agent/services", *token))) == ["web-1"]
