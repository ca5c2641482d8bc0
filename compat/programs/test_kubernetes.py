"""A kube-apiserver moves from etcd to Tenure and back. Each cluster has three members with kubeadm's flags and TLS."""

import base64
from concurrent.futures import ThreadPoolExecutor

import pytest

from apiserver import ApiServer
from cluster import Cluster, members
from kubeadm import Kubeadm
from moves import move_back, move_in
from processes import run

CONFIG_MAPS = "/api/v1/namespaces/shop/configmaps"
POD = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "web"}]}}
# An object of each collection, without its name. The API server attaches events to leases.
SAMPLES = {
    CONFIG_MAPS: {"data": {"text": "x" * 2000}},
    "/api/v1/namespaces/shop/secrets": {"data": {"bytes": base64.b64encode(bytes(range(256))).decode()}},
    "/api/v1/namespaces/shop/events": {"involvedObject": {"kind": "Pod", "namespace": "shop", "name": "web"}},
    "/apis/coordination.k8s.io/v1/namespaces/shop/leases": {"spec": {"holderIdentity": "web"}},
    "/apis/apps/v1/namespaces/shop/deployments": {"spec": {"selector": {"matchLabels": {"app": "web"}}, "template": POD}},
}


@pytest.mark.parametrize("evicts", [False, True])
def test_kubernetes_moves_to_tenure_and_back_and_loses_nothing(processes, tenure_as_etcd, monkeypatch, evicts):
    if evicts:
        monkeypatch.setenv("TENURE_STORE_MEMORY_BYTES", "1")
        monkeypatch.setenv("TENURE_CHECKPOINT_INTERVAL", "100ms")
    kubeadm = Kubeadm(processes.directory)
    etcd, tenure, etcd_again = (
        Cluster(processes, program, members(3, "https"), kubeadm.etcd_flags(), kubeadm.etcdctl_flags())
        for program in ("etcd", tenure_as_etcd, "etcd")
    )

    api = ApiServer(etcd.start(), kubeadm.pki)
    api.request("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    create(api, "etcd", count=3000)
    old_list = api.request("GET", CONFIG_MAPS)
    change_and_watch(api, "etcd-0")
    written_on_etcd = objects(api)
    assert len(written_on_etcd) == 3000

    api = move(api, move_in, etcd, tenure, kubeadm)
    assert objects(api) == written_on_etcd
    assert_has_history(api, old_list)
    create(api, "tenure", count=500)
    change_and_watch(api, "etcd-1")
    for collection in SAMPLES:
        api.request("DELETE", f"{collection}/etcd-2")
    written_on_both = objects(api)
    assert len(written_on_both) == 3495

    api = move(api, move_back, tenure, etcd_again, kubeadm)
    assert objects(api) == written_on_both
    assert_has_history(api, old_list)
    change_and_watch(api, "tenure-0")


def move(api, copy, old, new, kubeadm):
    """Moves the data while no API server runs, and returns an API server on the new cluster."""
    api.process.stop()
    copy(old, new)
    new.start()
    print(run("tenure", "compare", old.endpoints, new.endpoints, "--command-timeout=60s", *kubeadm.etcdctl_flags()))
    old.stop()
    return ApiServer(new, kubeadm.pki)


def create(api, prefix, count):
    with ThreadPoolExecutor(8) as threads:
        requests = [
            threads.submit(api.request, "POST", collection, {"metadata": {"name": f"{prefix}-{n}"}, **sample})
            for collection, sample in SAMPLES.items()
            for n in range(count // len(SAMPLES))
        ]
    for request in requests:
        request.result()


def objects(api):
    """The whole objects, which include their UIDs and resource versions."""
    return {(path, item["metadata"]["name"]): item for path in SAMPLES for item in api.items(path)}


def change_and_watch(api, name):
    """Updates a config map, which succeeds only with its current resource version, and checks that a watch reports it."""
    before = api.request("GET", f"{CONFIG_MAPS}?limit=1")["metadata"]["resourceVersion"]
    path = f"{CONFIG_MAPS}/{name}"
    changed = api.request("PUT", path, {**api.request("GET", path), "data": {"text": "changed"}})
    assert int(changed["metadata"]["resourceVersion"]) > int(before)
    assert api.next_event(CONFIG_MAPS, after=before) == {"type": "MODIFIED", "object": changed}


def assert_has_history(api, old_list):
    version = old_list["metadata"]["resourceVersion"]
    assert api.items(CONFIG_MAPS, resourceVersion=version, resourceVersionMatch="Exact") == old_list["items"]
