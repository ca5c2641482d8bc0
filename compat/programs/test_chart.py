"""The Helm chart, and the commands of docs/operations/kubernetes.md. test_chart_*.py have those of its later sections.
kubelet.py runs the pods, without a container engine.

The tests use no image, scheduler, storage driver, cluster DNS or kube-proxy. So they do not cover pod placement, resource limits, updates
of mounted secrets, or `kubectl port-forward`. They do not run cert-manager, OpenShift, a service mesh or Argo CD, or wait for the backup
schedule. `scripts/programs.sh chart` runs them, and needs root.
"""

import json
import re
import shutil
import subprocess

import pytest
import yaml

from chart import CHART, MEMBERS, PAGE, SMALL_FILES, UPGRADE, blocks, full_values, keys, prepare, tenure, voters, write_values
from processes import run
from waiting import wait_for

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
AFFINITY = {
    "nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [{"key": "ssd", "operator": "Exists"}]}]}},
    "podAntiAffinity": {REQUIRED: [{"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "database"}}}]},
}
# Argo CD passes the kinds of objects that its cluster has.
AS_ARGO_CD = "--api-versions=apps/v1/StatefulSet"
UPLOAD = {"destination": "s3:backups", "image": "rclone:1", "secret": "s3"}
EXTRAS = {
    "extraEnv": [{"name": "EXTRA", "value": "1"}],
    "extraVolumes": [{"name": "extra", "configMap": {"name": "extra"}}],
    "extraVolumeMounts": [{"name": "extra", "mountPath": "/etc/extra"}],
}
FORMS = {
    "default": {"image": {"repository": "tenure"}, "allowPlainHttp": True},
    "documented": full_values(),
    "maintenance": {**full_values(), "maintenance": True},
    "other settings": {
        "image": {"repository": "tenure", "tag": "1@sha256:" + "0" * 64, "pullSecrets": ["registry"]},
        "members": 7,
        "quotaMiB": 8192,
        "retention": "1d12h",
        "resources": {"limits": {"memory": "25Gi"}},
        "storage": {"size": "41Gi", "className": "fast"},
        "tls": {"secret": "members", "requireClientCertificates": False},
        "login": {"passwordSecret": "root"},
        "backup": {"enabled": True, "existingClaim": "nfs", "schedule": "@daily", "hours": 6, "upload": UPLOAD, **EXTRAS},
        "agent": {"enabled": True, "tokenSecret": "tokens", "allowPlainHttp": True, "dns": True, "extraArgs": ["--grace=1m"], **EXTRAS},
        **EXTRAS,
        "upgrade": {"canary": True, "holdFormats": True, "skipBackup": True, "allowDownMembers": True},
        "zoneSpread": "DoNotSchedule",
        "networkPolicy": {"allowClients": False},
        "serviceAccountName": "tenure",
        "serviceAnnotations": {"example.com/internal": "true"},
        "jobLabels": {"sidecar.istio.io/inject": "false"},
        "jobAnnotations": {"linkerd.io/inject": "disabled"},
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


@pytest.mark.parametrize(
    "settings, flags",
    [
        ([], []),
        (["--set=agent.xds=null"], []),
        (["--set=agent.xds=true"], ["--xds=0.0.0.0:8502"]),
        (["--set=agent.xds=true,agent.ipv6=true"], ["--xds=[::]:8502"]),
    ],
)
def test_both_agents_serve_xds_only_on_request(settings, flags):
    objects = rendered(full_values(), *settings)
    for name in ("tenure-agent", "tenure-agent-spare"):
        (container,) = objects["Deployment", name]["spec"]["template"]["spec"]["containers"]
        assert [flag for flag in container["args"] if flag.startswith("--xds")] == flags
    for name in ("tenure-agent", "tenure-agent-any"):
        assert ({"name": "xds", "port": 8502} in objects["Service", name]["spec"]["ports"]) == bool(flags)


def test_an_upgrade_without_changes_renders_the_same_objects():
    assert render(full_values()) == render(full_values(), "--is-upgrade")


@pytest.mark.parametrize(
    "setting, message",
    [
        ("image.repository=", "set image.repository"),
        ("image.repository=registry/tenure:0.1.0", "to image.tag"),
        ("image.repository=tenure@sha256:00", "to image.tag"),
        ("quotaMiB=4096", "raise resources.limits.memory to 10438Mi"),
        ("quotaMiB=4096,typicalValueBytes=8192,resources.limits.memory=256Mi", "raise resources.limits.memory to 321Mi"),
        ("resources.limits.memory=1G", "a memory limit of 1G is too low"),
        ("resources.limits.memory=2048m", "a memory limit of 2048m is too low"),
        ("storage.size=100Mi", "raise storage.size"),
        ("quotaMiB=8192,resources.limits.memory=25Gi", "a volume of 8Gi cannot hold"),
        ("resources.limits.memory=1377Mi", "raise resources.limits.memory to 1378Mi"),
        ("storage.size=3071Mi", "raise storage.size, or expand existing claims, to 3072Mi"),
        ("backup.hours=3", "too small for 41 backups of 512 MiB"),
        ("strictSizes=false,resources.limits.memory=1M", "a memory limit of 1M is too low"),
        ("backup.days=-1", "/backup/days"),
        ("backup.upload.destination=s3:backups", "set backup.upload.image"),
        ("backup.upload.destination=backups", "/backup/upload/destination"),
        ("zoneSpread=always", "/zoneSpread"),
        ("upgrade.force=true", "'force' not allowed"),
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
        ("agent.criticalAfter=45", "/agent/criticalAfter"),
        ("agent.criticalAfter=0s", "/agent/criticalAfter"),
        ("agent.likeConsul=yes", "/agent/likeConsul"),
        ("witness.enabled=true", "set witness.login.certificateSecret"),
        ("witness.checkNetworks={pods}", "/witness/checkNetworks/0"),
        ("witness.login.passwordSecret=root", "'passwordSecret' not allowed"),
        ("agent.tokenSecret=", "set agent.tokenSecret"),
        ("agent.tlsSecret=", "set agent.tlsSecret"),
        ("agent.login.certificateSecret=", "set agent.login.certificateSecret"),
        ("login.certificateSecret=", "set login.certificateSecret"),
        ("tls.secret=", "certificateSecret needs tls.secret"),
        ("tls.secret=,login.certificateSecret=,agent.enabled=false", "set tls.secret, or set allowPlainHttp"),
    ],
)
def test_bad_values_are_refused(setting, message):
    with pytest.raises(subprocess.CalledProcessError) as failure:
        render(full_values(), "--set", setting)
    assert message in failure.value.stderr


@pytest.mark.parametrize("limit", ["1Gi", "1.5Gi", "1100M", "2e9", 2**31, None])
def test_memory_limits_can_have_any_form(limit):
    members = rendered({**FORMS["default"], "resources": {"limits": {"memory": limit}}})["StatefulSet", "tenure"]
    assert members["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"].get("memory") == limit


@pytest.mark.parametrize("flag", ["--set=strictSizes=false", "--set=strictSizes=null,typicalValueBytes=null", "--set=allowUndersized=true"])
def test_only_strict_sizes_need_room_for_a_full_store(flag):
    render(full_values(), flag, "--set=resources.limits.memory=1Gi,storage.size=768Mi,backup.storage.size=1Gi")


@pytest.mark.parametrize(
    "setting", ["resources.limits.memory=512Mi", "quotaMiB=1024", "storage.size=2Gi", "backup.enabled=true,backup.keep=48"]
)
def test_estimates_refuse_nothing_by_default(setting):
    render(FORMS["default"], "--set", setting)


def test_compact_when_full_is_accepted_without_effect():
    assert render(full_values(), "--set=compactWhenFull=true") == render(full_values())


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("setting", ["allowClients=true", "allowClients=false", "allowClients=null"])
def test_only_members_may_connect_to_the_peer_port(form, setting):
    objects = rendered(FORMS[form], f"--set=networkPolicy.{setting}")
    policy, members = objects["NetworkPolicy", "tenure"]["spec"], objects["StatefulSet", "tenure"]["spec"]["selector"]

    def sources(port):
        rules = [rule for rule in policy["ingress"] if any(one["port"] <= port <= one.get("endPort", one["port"]) for one in rule["ports"])]
        return [source for rule in rules for source in rule.get("from", ["everyone"])]

    assert policy["podSelector"] == members and sources(2380) == [{"podSelector": members}]
    release = {"podSelector": {"matchLabels": {"app.kubernetes.io/name": "tenure", "app.kubernetes.io/instance": "tenure"}}}
    assert [sources(2379), sources(2381)] == ([[release], []] if setting.endswith("false") else [["everyone"]] * 2)


def test_backups_name_all_rules():
    job = rendered(full_values())["CronJob", "tenure-backup"]["spec"]["jobTemplate"]["spec"]
    assert job["template"]["spec"]["containers"][0]["args"] == ["--keep=24", "--hours=0", "--days=7", "--weeks=4"]


@pytest.mark.parametrize(
    "setting, request_",
    [
        ("quotaMiB=100", "300Mi"),
        ("resources.limits.memory=1Gi", "1Gi"),
        ("resources.requests.memory=64Mi", "64Mi"),
        ("resources=null", "1536Mi"),
        ("resources.requests.memory=null", "1536Mi"),
    ],
)
def test_members_request_the_memory_of_a_full_store(setting, request_):
    members = rendered(FORMS["default"], "--set", setting)["StatefulSet", "tenure"]
    assert members["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["memory"] == request_


def test_argo_cd_does_not_raise_the_memory_request():
    members = rendered(full_values(), AS_ARGO_CD)["StatefulSet", "tenure"]
    assert members["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["memory"] == "512Mi"


def test_extensions_reach_their_pods():
    objects = rendered(FORMS["other settings"])
    for (kind, name), found in objects.items():
        if pod := found.get("spec", {}).get("jobTemplate", found).get("spec", {}).get("template"):
            assert pod["spec"]["serviceAccountName"] == "tenure"
            assert ("sidecar.istio.io/inject" in pod["metadata"]["labels"]) == ("Job" in kind)
            assert ("linkerd.io/inject" in pod["metadata"]["annotations"]) == ("Job" in kind)
            if name not in ("tenure-forming", "tenure-rollback"):
                assert EXTRAS["extraVolumes"][0] in pod["spec"]["volumes"]
                for container in pod["spec"]["containers"] + pod["spec"].get("initContainers", []):
                    assert EXTRAS["extraEnv"][0] in container["env"] and EXTRAS["extraVolumeMounts"][0] in container["volumeMounts"]
    assert objects["Service", "tenure"]["metadata"]["annotations"] == {"example.com/internal": "true"}
    (spread,) = objects["StatefulSet", "tenure"]["spec"]["template"]["spec"]["topologySpreadConstraints"]
    assert spread["whenUnsatisfiable"] == "DoNotSchedule"


def agent_args(*flags):
    """Of the main agent and the spare."""
    objects = rendered(full_values(), *flags)
    return [
        objects["Deployment", name]["spec"]["template"]["spec"]["containers"][0]["args"] for name in ("tenure-agent", "tenure-agent-spare")
    ]


def test_critical_after_reaches_both_agents():
    changed = agent_args("--set=agent.criticalAfter=45s")
    main, spare = (set(new) ^ set(old) for new, old in zip(changed, agent_args(), strict=True))
    assert main == spare == {"--critical-after=45s"}


def test_reused_values_may_lack_critical_after_and_have_like_consul():
    assert render(full_values(), "--set=agent.criticalAfter=null,agent.likeConsul=true") == render(full_values())


def test_the_spare_agent_does_not_act_as_the_main_agent():
    main, spare = agent_args("--set=agent.extraArgs={--services=/etc/web,--node=n,--grace=1m}")
    assert set(main) - set(spare) == {"--node=tenure-agent", "--node=n", "--services=/etc/web"} and "--grace=1m" in spare
    assert "--leave-on-terminate" in set(spare) - set(main)


def test_the_spare_agent_does_not_get_the_node_name_from_a_variable():
    objects = rendered(full_values(), "--set=agent.extraEnv[0].name=TENURE_AGENT_NODE,agent.extraEnv[0].value=n")
    assert "TENURE_AGENT_NODE" not in json.dumps(objects["Deployment", "tenure-agent-spare"])


def test_a_toleration_of_all_taints_does_not_keep_the_agent_on_a_dead_node():
    tolerations = [{"operator": "Exists"}, {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "tolerationSeconds": 60}]
    objects = rendered({**full_values(), "tolerations": tolerations})
    assert objects["StatefulSet", "tenure"]["spec"]["template"]["spec"]["tolerations"] == tolerations
    of_agent = objects["Deployment", "tenure-agent"]["spec"]["template"]["spec"]["tolerations"]
    assert [toleration.get("tolerationSeconds") for toleration in of_agent] == [60, 20, 20, None]


def test_argo_cd_does_not_prune_claims():
    claims = [found for (kind, _), found in rendered(full_values(), AS_ARGO_CD).items() if kind == "PersistentVolumeClaim"]
    assert [claim["metadata"]["annotations"].get("argocd.argoproj.io/sync-options") for claim in claims] == ["Prune=false"] * 2


def test_the_spare_agent_is_optional():
    assert [name for kind, name in rendered(full_values(), "--set=agent.spare=false") if kind == "Deployment"] == ["tenure-agent"]


def witness_pod(values, *flags):
    return rendered(values, "--set=witness.enabled=true", *flags)["DaemonSet", "tenure-witness"]["spec"]["template"]


def test_witnesses_are_optional_and_change_no_other_object():
    without = rendered(FORMS["other settings"])
    assert rendered(FORMS["other settings"], "--set=witness=null") == without
    objects = rendered(FORMS["other settings"], "--set=witness.enabled=true")
    del objects["DaemonSet", "tenure-witness"]
    assert objects == without


def test_reused_values_may_have_only_the_switch_for_witnesses():
    witness_pod(FORMS["default"], "--set=witness.login=null,witness.checkNetworks=null,witness.nodeSelector=null,witness.resources=null")


def test_witnesses_do_not_follow_the_members_to_their_nodes():
    pod = witness_pod(FORMS["other settings"], "--set=witness.nodeSelector.pool=apps")["spec"]
    assert (pod["nodeSelector"], pod["tolerations"]) == ({"kubernetes.io/os": "linux", "pool": "apps"}, [{"operator": "Exists"}])


@pytest.mark.parametrize("setting, user", [("null", 10001), ("1000680000", 1000680000)])
def test_the_user_of_the_witness_owns_the_directory(setting, user):
    pod = witness_pod(FORMS["default"], f"--set=podSecurityContext.runAsUser={setting}")["spec"]
    assert (pod["securityContext"]["runAsUser"], pod["initContainers"][0]["command"][1]) == (user, str(user))


def test_the_witnesses_of_two_releases_share_no_directory():
    releases = [[], ["--namespace=other"]]
    paths = [witness_pod(FORMS["default"], *flags)["spec"]["volumes"][0]["hostPath"]["path"] for flags in releases]
    assert paths == ["/run/tenure-witness/default/tenure", "/run/tenure-witness/other/tenure"]
    assert "/run/tenure-witness/default/locks" in render(FORMS["default"], "--set=witness.enabled=true,fullnameOverride=locks")


def test_the_strict_network_policy_lets_witnesses_reach_the_members():
    _, clients = rendered(FORMS["other settings"])["NetworkPolicy", "tenure"]["spec"]["ingress"]
    assert clients["from"][0]["podSelector"]["matchLabels"].items() <= witness_pod(FORMS["other settings"])["metadata"]["labels"].items()


def test_a_registry_can_have_a_port():
    assert 'image: "registry:5000/tenure:1"' in render({**FORMS["default"], "image": {"repository": "registry:5000/tenure", "tag": "1"}})


@pytest.mark.parametrize("maintenance, kinds", [(False, {"CronJob"}), (True, {"Pod"})])
def test_all_pods_and_no_selectors_get_the_pod_labels(maintenance, kinds):
    kinds = {"StatefulSet", "Deployment", "Job", *kinds}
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
    all_objects = rendered(full_values())
    # Only `helm rollback` needs this hook.
    del all_objects["Job", "tenure-rollback"]
    assert first | second == all_objects and not first.keys() & second.keys()


def test_the_examples_for_monitoring_match_the_objects():
    (monitor, _), ((rule,),) = map(yaml.safe_load_all, blocks("On Kubernetes", PAGE.with_name("monitoring.md")))
    objects = rendered(full_values())
    pods = [found["spec"]["template"] for (kind, _), found in objects.items() if kind in ("StatefulSet", "Deployment", "Job")]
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
    assert {found["metadata"]["name"].removeprefix("state-").split("-")[0] for found in objects} == {name}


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


def test_the_api_server_accepts_all_forms_as_restricted(plane):
    def apply(manifests):
        (plane.directory / "all.yaml").write_text(manifests)
        return plane.sh("kubectl apply --dry-run=server --validate=strict --warnings-as-errors -o name -f all.yaml").split()

    plane.sh("kubectl create serviceaccount default; kubectl create serviceaccount tenure")
    plane.sh("kubectl label namespace default pod-security.kubernetes.io/warn=restricted")
    for values in FORMS.values():
        assert f"statefulset.apps/{'x' * 33}-tenure" in apply(render(values, release="x" * 33))
    with pytest.raises(subprocess.CalledProcessError) as failure:
        apply(render(full_values()).replace("runAsNonRoot: true", "runAsNonRoot: false"))
    assert "would violate PodSecurity" in failure.value.stderr


def test_the_trial_runs_as_a_user_and_leaves_nothing(plane, kubelet):
    start, remove = blocks("Try it")
    small = "helm install small deploy/helm/tenure -n new --create-namespace --set image.repository=tenure,storage.size=1Gi"
    assert "a full store would not fit" in plane.refusal(f"{small},strictSizes=true,allowPlainHttp=true")
    assert plane.sh(start).count("follower") == 2
    assert plane.sh("kubectl exec trial-tenure-0 -- id -u") == "10001\n"
    assert "TENURE_AUTO_COMPACTION_RETENTION=1h" in plane.sh("kubectl exec trial-tenure-0 -- env").split()
    plane.sh(remove)
    wait_for("all objects to go", lambda: "trial" not in plane.sh("kubectl get all,pvc,configmap,pdb,networkpolicy -o name"))


@pytest.mark.parametrize("members", [1, 3])
def test_a_wrong_domain_at_the_first_start_can_be_corrected(plane, kubelet, members):
    prepare(plane)
    write_values(plane, members=members, agent={}, clusterDomain="wrong.invalid")
    plane.sh("helm install tenure deploy/helm/tenure -f values.yaml --no-hooks")
    for name in MEMBERS[:members]:
        plane.sh(f"until kubectl exec {name} -- test -e /var/lib/tenure/data/identity; do sleep 1; done")

    write_values(plane, members=members, agent={})
    plane.sh(*blocks("If the installation fails"))
    tenure(plane, "put greeting hello")
    assert sorted(voters(plane)) == MEMBERS[:members]
    assert "changing the peer URLs" in plane.refusal(f"{UPGRADE} --set clusterDomain=wrong.invalid")


def test_no_page_lets_kubectl_wait_for_the_deletion_of_a_member():
    """The new pod has the same name, and kubectl can wait for its deletion too (kubernetes/kubernetes#135562)."""
    lines = [line for page in PAGE.parent.glob("*.md") for line in page.read_text().splitlines()]
    # The pods of agents get new names.
    deletions = [line for line in lines if re.match(r"kubectl delete .*\bpod\b", line) and "tenure-agent" not in line]
    assert deletions and [line for line in deletions if "--wait=false" not in line] == []


@pytest.mark.parametrize(("heading", "next_step"), [("If the installation fails", "rollout status"), ("Replace a member", "member add")])
def test_a_repair_waits_for_the_old_pod_even_if_kubectl_fails_once(tmp_path, heading, next_step):
    stand_ins = f"""
        cd {tmp_path}; touch calls; helm() {{ :; }}; sleep() {{ :; }}
        kubectl() {{
            echo "$*" >>calls
            [ "$1" = get ] || return 0
            case $(grep -c ^get calls) in 1) return 1 ;; 2) echo deletionTimestamp ;; esac
        }}
    """
    run("bash", "-euo", "pipefail", "-c", stand_ins + blocks(heading)[0])
    before, _ = (tmp_path / "calls").read_text().split(next_step)
    assert len(re.findall("^get ", before, re.M)) == 3


def test_an_extra_volume_provides_a_key_for_tokens(plane, kubelet):
    plane.sh("openssl genrsa -out key 2048; kubectl create secret generic jwt --from-file key")
    plane.sh("kubectl create secret generic root --from-literal username=root --from-literal password=secret")
    values = {
        "image": {"repository": "tenure"},
        "members": 1,
        "allowPlainHttp": True,
        "login": {"passwordSecret": "root"},
        "extraArgs": SMALL_FILES,
        "extraEnv": [{"name": "TENURE_AUTH_TOKEN", "value": "jwt,sign-method=RS256,priv-key=/etc/jwt/key"}],
        "extraVolumes": [{"name": "jwt", "secret": {"secretName": "jwt", "defaultMode": 0o440}}],
        "extraVolumeMounts": [{"name": "jwt", "mountPath": "/etc/jwt", "readOnly": True}],
    }
    (plane.directory / "values.yaml").write_text(json.dumps(values))
    plane.sh(blocks("Install")[2])
    plane.sh("echo secret | kubectl exec -i tenure-0 -- tenure user add root --interactive=false")
    plane.sh("kubectl exec tenure-0 -- tenure auth enable; kubectl exec tenure-0 -- tenure put greeting hello")
    assert keys(plane, "greeting") == {"greeting"}
    login = f"http://{kubelet.pod('tenure-0').address}:2379/v3/auth/authenticate"
    assert json.loads(run("curl", "--silent", login, "--data", '{"name": "root", "password": "secret"}'))["token"].startswith("eyJ")
