"""The chart under automatic rollbacks, limited permissions, and changes that were made without Helm."""

import json
import re

import pytest
import yaml

from chart import MEMBERS, UPGRADE, blocks, install, tenure, voters, write_values

CORE = "/api/v1/namespaces/default"


def add_pod(plane, name, image="tenure:old", ready=True):
    """Creates the pod of a member, without running it."""
    spec = plane.api.request("GET", "/apis/apps/v1/namespaces/default/statefulsets/tenure")["spec"]["template"]["spec"]
    spec["volumes"].append({"name": "data", "emptyDir": {}})
    spec["containers"][0]["image"] = image
    pod = plane.api.request("POST", f"{CORE}/pods", {"metadata": {"name": name}, "spec": spec})
    pod["status"]["conditions"] = [{"type": "Ready", "status": str(ready)}]
    plane.api.request("PUT", f"{CORE}/pods/{name}/status", pod)


@pytest.fixture
def release(plane):
    """A release without pods."""
    write_values(plane, image={"repository": "tenure", "pullSecrets": ["old"]})
    plane.sh("kubectl create serviceaccount default; helm install tenure deploy/helm/tenure -f values.yaml --no-hooks")


def test_a_failed_growth_is_rolled_back(plane, kubelet):
    install(plane, members=1, agent={}, backup={})
    plane.sh(f"{UPGRADE} --set members=3")
    plane.sh(*blocks("Go back"))
    assert list(voters(plane)) == ["tenure-0"]
    tenure(plane, "put greeting hello")


def test_a_rollback_does_not_return_a_running_cluster_to_maintenance(plane, kubelet):
    install(plane, members=1, agent={}, backup={})
    plane.sh(f"{UPGRADE} --set maintenance=true --wait; {UPGRADE} --wait")
    assert "tenure-rollback" in plane.refusal(*blocks("Go back"))
    tenure(plane, "put greeting hello")


def test_the_backup_before_an_upgrade_can_pull_an_image_that_works(plane, release):
    add_pod(plane, "tenure-0", "tenure:broken", ready=False)
    for name in MEMBERS[1:]:
        add_pod(plane, name)
    settings = "upgrade.allowDownMembers=true,image.pullSecrets={new}"
    hooks = json.loads(plane.sh(f"{UPGRADE} --set {settings} --dry-run=server -o json"))["hooks"]
    (pod,) = (yaml.safe_load(hook["manifest"])["spec"]["template"]["spec"] for hook in hooks if hook["name"] == "tenure-before-upgrade")
    assert (pod["containers"][0]["image"], pod["imagePullSecrets"]) == ("tenure:old", [{"name": "new"}, {"name": "old"}])


def test_an_upgrade_needs_no_permission_to_list_stateful_sets(plane, release):
    def lists():
        return re.findall(r'apiserver_request_total.*"statefulsets".*"LIST".*', plane.sh("kubectl get --raw /metrics"))

    before = lists()
    plane.sh(f"{UPGRADE} --no-hooks")
    assert before and lists() == before


def test_an_upgrade_keeps_the_size_of_expanded_claims(plane):
    default = {"name": "disk", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    storage_class = {"metadata": default, "provisioner": "example.com/disk", "allowVolumeExpansion": True}
    plane.api.request("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)
    write_values(plane)
    plane.sh("helm install tenure deploy/helm/tenure -f values.yaml --no-hooks")
    for claim in ("state-tenure-agent-0", "tenure-backups"):
        plane.sh(f"""
            kubectl patch pvc {claim} --subresource status -p '{{"status": {{"phase": "Bound", "capacity": {{"storage": "50Gi"}}}}}}'
            kubectl patch pvc {claim} -p '{{"spec": {{"resources": {{"requests": {{"storage": "50Gi"}}}}}}}}'""")
    sizes = "kubectl get pvc -o jsonpath={..requests.storage}"
    plane.sh(f"{UPGRADE} --no-hooks")
    assert plane.sh(sizes) == "50Gi 50Gi"
    notes = plane.sh(f"{UPGRADE} --no-hooks --force-conflicts --set backup.keep=120,backup.storage.size=80Gi")
    assert plane.sh(sizes) == "50Gi 80Gi" and "too small" not in notes


def test_warnings_of_an_upgrade_give_advice_that_works(plane, release):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    plane.api.request("POST", f"{CORE}/persistentvolumeclaims", {"metadata": {"name": "data-tenure-0"}, "spec": spec})
    upgrade = f"{UPGRADE} --no-hooks --set quotaMiB=2048,resources.limits.memory=8Gi"
    assert "Forbidden" in plane.refusal(f"{upgrade},storage.size=11Gi")
    # With --reuse-values, a release of the previous chart keeps this TTL.
    notes = plane.sh(f"{upgrade},agent.ttl=1m")
    assert "expand the members' claims to 10752Mi" in notes and "raise storage.size" not in notes and "Raise agent.ttl" in notes
    for ttl in ("15m", "720s", "1h30s", "1d"):
        assert "agent.ttl" not in plane.sh(f"{upgrade},agent.ttl={ttl} --dry-run=server").partition("NOTES:")[2]


def test_an_upgrade_without_hooks_says_how_to_get_the_claim_for_backups(plane):
    write_values(plane, members=1)
    plane.sh("kubectl create serviceaccount default")
    plane.sh("helm install tenure deploy/helm/tenure -f values.yaml --no-hooks --set backup.enabled=false")
    add_pod(plane, "tenure-0")
    notes = plane.sh(f"{UPGRADE} --no-hooks")
    assert "not found" in plane.refusal("kubectl get pvc tenure-backups") and "upgrade.skipBackup" in notes
    plane.sh(f"{UPGRADE} --no-hooks --set upgrade.skipBackup=true; kubectl get pvc tenure-backups")
