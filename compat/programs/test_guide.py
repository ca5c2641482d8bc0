"""The commands of docs/operations/moving-from-etcd.md work, in their order."""

import re
import shutil
from pathlib import Path

import pytest

from cluster import Cluster, members
from ports import free_address
from processes import run

PAGE = Path(__file__).parents[2] / "docs" / "operations" / "moving-from-etcd.md"


@pytest.mark.parametrize("member_count", [1, 3])
def test_the_guide_moves_to_tenure_and_back(processes, member_count):
    there, rest = PAGE.read_text().split("\n## Go back\n")
    back, _, _ = rest.partition("\n## ")
    cluster = Cluster(processes, "etcd", members(member_count))
    for member in cluster.members:
        program(cluster, member).parent.mkdir()
        program(cluster, member).symlink_to(shutil.which("etcd"))
    cluster.start()

    written = write(cluster, "on-etcd")
    follow(there, cluster)
    assert "tenure" in run(cluster.program, "--version").lower()
    assert contents(cluster) == written

    written = write(cluster, "on-tenure")
    follow(back, cluster)
    assert "tenure" not in run(cluster.program, "--version").lower()
    assert contents(cluster) == written


def write(cluster, key):
    lease = cluster.etcdctl_json("lease", "grant", "3600")["ID"]
    cluster.etcdctl("put", key, "value", f"--lease={lease:x}")
    return contents(cluster)


def contents(cluster):
    return [cluster.etcdctl_json("get", "", "--prefix", at=member)["kvs"] for member in cluster.members]


def program(cluster, member):
    return cluster.directory / f"{member.name}-bin" / "etcd"


def follow(text, cluster):
    """Runs the code blocks. The members share a working directory, so no file needs to be copied."""
    blocks = re.findall(r"^```sh\n# On (one|each) member\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    assert len(blocks) * 2 == text.count("```") > 0, "each block must say where it runs"
    for where, block in blocks:
        for part in re.split(r"^(systemctl .*)\n", with_free_ports(block), flags=re.MULTILINE):
            if part == "systemctl stop etcd":
                cluster.stop()
            elif part == "systemctl start etcd":
                cluster.program = program(cluster, cluster.members[0])
                cluster.start()
            elif part:
                for member in cluster.members if where == "each" else cluster.members[:1]:
                    shell(part, cluster, member)


def with_free_ports(block):
    for address in set(re.findall(r"127\.0\.0\.1:\d+", block)):
        block = block.replace(address, free_address())
    return block


def shell(script, cluster, member):
    assert "systemctl" not in script, "the test must not touch the services of this machine"
    variables = {
        "PROGRAM": str(program(cluster, member)),
        "DATA": str(cluster.data_dir(member)),
        "NAME": member.name,
        "CLIENT_URL": member.client_url,
        "PEER_URL": member.peer_url,
        "CLUSTER": cluster.initial_cluster,
        "ETCDCTL_DIAL_TIMEOUT": "60s",
        "ETCDCTL_COMMAND_TIMEOUT": "60s",
    }
    # The trap stops a server that a failed script leaves in the background.
    script = f"trap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n{script}"
    assert cluster.processes.start("shell", "bash", "-euxc", script, env=variables).wait() == 0, script
