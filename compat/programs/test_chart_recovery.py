"""The commands for backups and recovery in docs/operations/kubernetes.md. test_chart.py says what is not covered."""

import shutil
import subprocess

import pytest
import yaml

from chart import (
    MEMBERS,
    UNINSTALL,
    UPGRADE,
    WAIT_FOR_BACKUPS,
    agent_pod,
    asked_names,
    blocks,
    curl,
    install,
    keys,
    lose_volumes,
    prepare,
    reissue,
    tenure,
    voters,
    wait_for_refusal,
    write_values,
)
from kubelet import program
from ports import free_port
from processes import run
from s3 import ACCESS_KEY_ID, S3, SECRET_ACCESS_KEY
from waiting import wait_for


def backdate(backup, paths):
    """Copies a backup, as if the script of the previous chart had saved these files. It kept no list of them."""
    for path in paths:
        shutil.chown(shutil.copy(backup, path), 10001)
    backup.with_name(".tenure.list").unlink()


def test_backups_are_pruned_and_restore_a_cluster_that_lost_two_volumes(plane, kubelet):
    install(plane, backup={"enabled": True})
    plane.sh(WAIT_FOR_BACKUPS)
    volume = kubelet.volume("tenure", "tenure-backups")
    (first,) = volume.glob("*.backup")
    old = [volume / f"tenure_200001{day:02}T000000Z.backup" for day in range(1, 26)]
    foreign = volume / "tenure-2_19990101T000000Z.backup"
    backdate(first, [*old, foreign])

    tenure(plane, "put shop/before x")
    plane.sh(*blocks("Backups"))
    tenure(plane, "put shop/after x")
    *kept, newest = sorted(volume.glob("tenure_*"))
    assert kept == [*old[3:], first] and foreign.exists()
    run("tenure", "snapshot", "status", newest)
    assert (newest.stat().st_uid, newest.stat().st_mode & 0o777) == (10001, 0o600)

    # With the ConfigMap of the chart, these two do not try to form a new cluster.
    lose_volumes(plane, "tenure-1", "tenure-2")
    for name in MEMBERS[1:]:
        wait_for(f"a new pod {name}", lambda: not kubelet.pod(name).deleted.is_set())
        wait_for_refusal(kubelet, name, "--initial-cluster-state=existing|was started before")
    wait_for("tenure-0 to be unready", lambda: not kubelet.pod("tenure-0").ready)

    plane.sh("kubectl create job failing --from cronjob/tenure-backup")
    wait_for("the backup to fail", lambda: plane.sh("kubectl get job failing -o jsonpath={.status.failed}"))
    plane.sh("kubectl delete job failing --cascade=foreground")
    assert sorted(volume.glob("tenure_*")) == [*kept, newest]
    assert len(kubelet.pod("tenure-0").runs) == 1

    plane.sh("".join(blocks("Restore a backup")))
    assert sorted(voters(plane)) == MEMBERS
    assert keys(plane, "shop/") == {"shop/before"}
    wait_for("the agent to use the new cluster", lambda: curl(plane, agent_pod(kubelet).address, "/health"))


def test_a_restore_adds_tls(plane, kubelet):
    plane.sh(blocks("Install")[0])
    write_values(plane, tls={}, allowPlainHttp=True, login={}, agent={})
    plane.sh(blocks("Install")[2])
    tenure(plane, "put shop/before x")
    plane.sh(WAIT_FOR_BACKUPS)
    plane.sh(*blocks("Backups"))

    write_values(plane, agent={})
    with pytest.raises(subprocess.CalledProcessError) as failure:
        plane.sh(blocks("Upgrade and restart")[0])
    assert "#add-tls-later" in failure.value.stderr
    plane.sh("".join(blocks("Restore a backup")))
    assert plane.sh("kubectl exec tenure-0 -- tenure -o json member list").count("https://") == 2 * len(MEMBERS)
    assert keys(plane, "shop/") == {"shop/before"}


def test_backups_of_hours_days_and_weeks_are_kept(plane, kubelet):
    install(plane, members=1, agent={}, backup={"enabled": True, "keep": 1, "hours": 2, "days": 3, "weeks": 4})
    plane.sh(WAIT_FOR_BACKUPS)
    (first,) = kubelet.volume("tenure", "tenure-backups").glob("*.backup")
    # The new backup counts for each rule. 1 February 2000 was a Tuesday.
    kept = ["20000201T12", "20000131T12", "20000126T12", "20000119T12"]
    backdate(first, [first.with_name(f"tenure_{time}0000Z.backup") for time in (*kept, "20000201T11", "20000125T12", "20000112T12")])
    first.unlink()
    plane.sh(*blocks("Backups"))
    assert sorted(path.name[7:18] for path in first.parent.glob("tenure_2000*")) == sorted(kept)


def test_backups_are_copied_to_s3_and_restore_a_release_that_lost_all_volumes(plane, kubelet):
    # Pods can reach this address of the test's own loopback interface.
    run("ip", "address", "replace", "10.244.0.2/32", "dev", "lo")
    s3 = S3(plane.processes, f"10.244.0.2:{free_port()}")
    settings, create_secret, upload, fetch = blocks("Copy backups to S3")
    settings = settings.replace("https://s3.example.com", s3.endpoint).replace("=KEY", f"={ACCESS_KEY_ID}")
    (plane.directory / "s3.env").write_text(settings.replace("=SECRET", f"={SECRET_ACCESS_KEY}"))
    backup = {"enabled": True, "keep": 1, **yaml.safe_load(upload)}
    kubelet.images[backup["upload"]["image"]] = program("rclone")

    install(plane, members=1, agent={})
    write_values(plane, members=1, agent={}, backup=backup)
    volume = kubelet.volume("tenure", "tenure-backups")
    (volume / "tenure-2_20990101T000000Z.backup").write_text("of another release")
    plane.sh(f"{create_secret}{UPGRADE} --wait; {WAIT_FOR_BACKUPS}")
    tenure(plane, "put shop/before x")
    plane.sh(*blocks("Backups"))
    assert [name.partition("_")[0] for name in s3.objects()] == ["tenure/tenure-before-upgrade", "tenure/tenure", "tenure/tenure"]

    plane.sh('kubectl patch secret tenure-s3 -p \'{"stringData": {"RCLONE_CONFIG_S3_SECRET_ACCESS_KEY": "wrong"}}\'')
    plane.sh("kubectl create job failing --from cronjob/tenure-backup; kubectl wait job/failing --for condition=failed --timeout 10m")
    assert len(s3.objects()) == 3 and len(list(volume.glob("tenure_*"))) == 1

    plane.sh(f"kubectl delete job failing --cascade=foreground; {UNINSTALL}")
    plane.sh("kubectl delete pvc,configmap -l app.kubernetes.io/instance=tenure")
    plane.sh("helm install tenure deploy/helm/tenure -f values.yaml --set maintenance=true --wait")
    _, _, restore, start = blocks("Restore a backup")
    # Other settings of this machine could lead rclone to another server.
    plane.sh("unset ${!AWS_*} ${!RCLONE_*} XDG_CONFIG_HOME\n" + fetch + restore.replace(" ".join(MEMBERS), "tenure-0") + start)
    assert keys(plane, "shop/") == {"shop/before"}


def test_one_surviving_member_restores_the_cluster_with_its_passwords(plane, kubelet):
    prepare(plane)
    reissue(plane, "members", asked_names("secret"))
    write_values(plane, agent={}, backup={})
    plane.sh(blocks("Install")[2] + "".join(blocks("Authentication")))
    plane.sh("echo secret | kubectl exec -i tenure-0 -- tenure user add alice --role root --interactive=false")
    lease = plane.sh("kubectl exec tenure-0 -- tenure lease grant 1h -o name").strip()
    own = "--endpoints $(kubectl exec tenure-0 -- printenv TENURE_ADVERTISE_CLIENT_URLS)"
    tenure(plane, f"put shop/before x --lease {lease} {own}")
    lose_volumes(plane, "tenure-1", "tenure-2")

    stop, _, restore, start = blocks("Restore a backup")
    plane.sh(stop + "".join(blocks("Recover from one member")))
    assert sorted(path.name for path in kubelet.volume("tenure", "data-tenure-0").iterdir()) == ["data", "lost+found"]
    plane.sh(restore + start)
    assert sorted(voters(plane)) == MEMBERS
    assert "shop/before" in plane.sh("kubectl exec tenure-0 -- tenure --user alice:secret get -p shop/")
    assert lease in plane.sh("kubectl exec tenure-0 -- tenure lease ls -o name").split()


def test_one_member_with_passwords_starts_from_a_backup_and_survives_a_reinstallation(plane, kubelet, one_member):
    source = ["tenure", "--endpoints", one_member.endpoints, "--command-timeout=60s"]
    run(*source, "put", "greeting", "hello")
    run(*source, "user", "add", "root", "--interactive=false", stdin="secret\n")
    run(*source, "auth", "enable")
    run(*source, "--user=root:secret", "snapshot", "save", plane.directory / "tenure.backup")

    login = {"passwordSecret": "root"}
    agent = {"enabled": True, "tokenSecret": "tokens", "allowPlainHttp": True, "dns": True, "ipv6": True, "login": login}
    write_values(plane, members=1, tls={}, allowPlainHttp=True, login=login, agent=agent)
    tokens = " ".join(f"--from-literal {name}={name * 16}" for name in ("admin", "read", "app", "sessions"))
    plane.sh(f"kubectl create secret generic tokens {tokens}")
    plane.sh("kubectl create secret generic root --from-literal username=root --from-literal password=secret")
    command = "helm install tenure deploy/helm/tenure -f values.yaml --wait"
    plane.sh(f"{command} --set maintenance=true")
    _, _, restore, start = blocks("Restore a backup")
    plane.sh(restore.replace(" ".join(MEMBERS), "tenure-0") + start)
    assert keys(plane, "greeting") == {"greeting"}

    plane.sh(UNINSTALL)
    plane.sh(command)
    assert keys(plane, "greeting") == {"greeting"}
    plane.sh(WAIT_FOR_BACKUPS)
    agent = agent_pod(kubelet)
    address, agent_name = agent.address, agent.metadata["name"]
    request = ["curl", "--silent", "--fail", "--resolve", f"tenure-agent:8500:{address}", "--header", f"Tenure-Token: {'read' * 16}"]
    assert "greeting" in wait_for("the agent to read keys", lambda: run(*request, "http://tenure-agent:8500/api/v1/keys"))
    for pod, port in ("tenure-0", 2379), ("tenure-0", 2381), (agent_name, 8500), (agent_name, 8600):
        plane.sh(f"kubectl exec {pod} -- bash -c ': < /dev/tcp/::1/{port}'")

    lose_volumes(plane, "tenure-0")
    wait_for("a new pod", lambda: not kubelet.pod("tenure-0").deleted.is_set())
    wait_for_refusal(kubelet, "tenure-0", "its data is missing")
