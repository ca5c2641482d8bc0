"""Builds a release, and installs it as docs/operations/install.md says, in a Debian system that runs systemd.

`scripts/programs.sh package` runs these tests, and needs root, debootstrap and systemd-container.
"""

import json
import os
import re
import shutil
import subprocess
import tarfile
import zipfile
from pathlib import Path

import pytest

from container import boot
from processes import run
from s3 import ACCESS_KEY_ID, BUCKET, S3, SECRET_ACCESS_KEY
from waiting import wait_for

ROOT = Path(__file__).parents[2]
BACKUPS = "backup"
JAVA_MODULES = ("client", "lock4j", "spring-boot-starter")
UNITS = ("tenure", "tenure-agent")
# The scripts need the user's cache, which the fixture `environment` removes.
ORIGINAL_ENVIRONMENT = dict(os.environ)

# The check needs a file in /tmp, as clients of databases need their sockets.
DECLARATION = """
name: db
port: 5432
checks:
  - {args: [sh, -c, 'test -e /tmp/db-is-up && id -un > /tmp/checked-by'], interval: 1s}
"""


def script(name, *arguments, through=(), **variables):
    command = (*through, ROOT / "scripts" / name, *arguments)
    return subprocess.run(command, env={**ORIGINAL_ENVIRONMENT, **variables}, capture_output=True, text=True)


def succeeded(result):
    assert result.returncode == 0, result.stderr
    return result.stdout.strip()


def one(directory, pattern):
    (file,) = directory.glob(pattern)
    return file


def commands(heading, block=0, page="install"):
    _, section = (ROOT / f"docs/operations/{page}.md").read_text().split(f"# {heading}\n")
    return re.findall(r"^```sh\n(.*?)^```$", section.partition("\n#")[0], re.MULTILINE | re.DOTALL)[block].replace("sudo ", "")


def follow(machine, heading, block=0, page="install"):
    """Runs a code block of the page in the directory with the files of the release."""
    return machine.run("cd\n" + commands(heading, block, page))


@pytest.fixture(scope="module")
def program(pytestconfig):
    return str(pytestconfig.getoption("tenure").resolve())


@pytest.fixture(scope="module")
def release(program, tmp_path_factory):
    directory = tmp_path_factory.mktemp("release")
    printed = succeeded(script("release.sh", "--out", directory, TENURE_BIN=program))
    assert sorted(printed.splitlines()) == sorted(f"{file}: {file.stat().st_size} bytes" for file in directory.iterdir())
    return directory


@pytest.fixture
def machine(processes, release):
    with boot(processes, Path(succeeded(script("debian-root.sh")))) as machine:
        for file in release.iterdir():
            machine.copy(file, f"/root/{file.name}")
        yield machine


def states(machine):
    return [machine.unit(unit, "ActiveState") for unit in UNITS]


def setting(machine, name):
    """The value of a variable in the running server."""
    variables = machine.run(f"cat /proc/{machine.unit('tenure', 'MainPID')}/environ").split("\0")
    return dict(variable.split("=", 1) for variable in variables if variable)[name]


def healthy(machine, service):
    return json.loads(machine.run(f"curl -fsS 'localhost:8500/v1/health/service/{service}?passing'"))


def backups(machine):
    return machine.run("ls /var/lib/tenure-backup").split()


def test_the_checksums_cover_all_files(release):
    version = run("tenure", "version", "-o", "name").strip()
    files = [one(release, name).name for name in (f"tenure-{version}-*.tar.gz", f"tenure_{version}-1_*.deb", f"tenure-{version}-*.whl")]
    files.append(f"tenure-client-{version}.tgz")
    files += [f"tenure-{module}-{version}{kind}.jar" for module in JAVA_MODULES for kind in ("-sources", "")]
    files += sorted(f"tenure-{module}-{version}.pom" for module in (*JAVA_MODULES, "parent"))
    checked = run("env", "--chdir", release, "LC_ALL=C", "sha256sum", "--check", "SHA256SUMS")
    assert checked.splitlines() == [f"{file}: OK" for file in files]
    assert sorted(file.name for file in release.iterdir()) == sorted([*files, "SHA256SUMS"])


def test_the_archive_and_the_wheel_have_their_licences(release):
    with tarfile.open(one(release, "*.tar.gz")) as archive:
        notices = archive.extractfile(f"{archive.getnames()[0]}/THIRD-PARTY-LICENSES").read().decode()
    tree = run("env", "--chdir", ROOT, "cargo", "tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=none", "--color=never")
    linked = {crate for crate in re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE) if not (ROOT / "crates" / crate[0]).exists()}
    assert set(re.findall(r"^(\S+) (\d\S*): ", notices.partition("\n=====")[0], re.MULTILINE)) == linked
    # MIT, BSD, ISC, and a C library inside a crate.
    for holder in "Tokio Contributors", "Isis Agora Lovecruft", "Brian Smith", "Microsoft Corporation, Daan Leijen":
        assert re.search(f"Copyright .*{holder}", notices)
    assert "/registry/src/" not in notices

    with zipfile.ZipFile(one(release, "*.whl")) as wheel:
        (name,) = (name for name in wheel.namelist() if name.endswith(".dist-info/licenses/LICENSE"))
        assert wheel.read(name) == (ROOT / "LICENSE").read_bytes()


def test_the_jars_have_the_licence_and_the_client_needs_no_other_jar(release, one_member, tmp_path):
    for file in release.glob("*.jar"):
        with zipfile.ZipFile(file) as jar:
            assert jar.read("META-INF/LICENSE") == (ROOT / "LICENSE").read_bytes()
    ping = "io.tenure.Tenure.builder().endpoints(args).requestTimeout(java.time.Duration.ofMinutes(1)).build().ping()"
    source = tmp_path / "Ping.java"
    source.write_text("class Ping { public static void main(String[] args) { System.out.print(" + ping + "); } }")
    assert run("java", "--class-path", one(release, "tenure-client-*[0-9].jar"), source, one_member.endpoints) == one_member.addresses[0]


def test_a_user_without_privileges_builds_the_same_bytes(release, program, tmp_path):
    # This user has no capabilities, but owns our files, so it can use the same tools.
    user = ("unshare", "--map-user=1000", "--map-group=1000", "sh", "-c", 'umask 077 && exec "$@"', "sh")
    out = tmp_path / "a new directory"
    # Java ignores HOME, so Maven would not find its downloads.
    home = f"-Duser.home={Path.home()}"
    succeeded(script("release.sh", "--out", out, through=user, TENURE_BIN=program, TZ="CST-8", MAVEN_OPTS=home))
    assert (out / "SHA256SUMS").read_text() == (release / "SHA256SUMS").read_text()


def test_missing_tools_are_named_before_the_build(tmp_path):
    for tool in "bash", "tar", "gzip":
        (tmp_path / tool).symlink_to(shutil.which(tool))
    result = script("release.sh", "--out", tmp_path / "out", PATH=str(tmp_path))
    assert result.returncode == 2 and not (tmp_path / "out").exists()
    assert "cargo is missing" in result.stderr and "dpkg-shlibdeps is missing. Install dpkg-dev." in result.stderr
    assert "mvn is missing. Install Maven 3.10." in result.stderr
    assert "gzip" not in result.stderr


@pytest.mark.parametrize(
    "command, variables, message",
    [
        (["release.sh", "--output"], {}, "usage: scripts/release.sh"),
        (["release.sh"], {"TENURE_BIN": "/nowhere"}, "TENURE_BIN is not a program: /nowhere"),
        (["release.sh"], {"SOURCE_DATE_EPOCH": "today"}, "SOURCE_DATE_EPOCH must be a number"),
        (["release.sh", "--out", __file__], {}, "cannot write to"),
        (["debian.sh"], {}, "usage: scripts/debian.sh"),
        (["debian.sh", "/nowhere"], {}, "/nowhere is not a file"),
        (["debian.sh", __file__], {}, "is not an archive of Tenure"),
        (["debian.sh", "--revision", "two", __file__], {}, "--revision must be a positive number"),
        (["licenses.sh", "/nowhere"], {}, "usage: scripts/licenses.sh"),
    ],
    ids=["flag", "program", "time", "directory", "no archive", "missing archive", "wrong archive", "revision", "licences"],
)
def test_wrong_usage_is_refused(command, variables, message):
    result = script(*command, **variables)
    assert result.returncode == 2 and message in result.stderr


def test_the_services_do_the_main_job(machine):
    assert "systemctl enable --now tenure tenure-agent" in follow(machine, "Debian package")
    verified = machine.attempt("systemd-analyze verify tenure.service tenure-agent.service tenure-backup.service tenure-backup.timer")
    assert (verified.returncode, verified.stdout + verified.stderr) == (0, "")
    follow(machine, "Debian package", 1)

    for unit in UNITS:
        assert machine.run(f"stat --format %U /proc/{machine.unit(unit, 'MainPID')}") == unit
        assert machine.run(f"stat --format '%U %a' /var/lib/{unit}") == f"{unit} 700"
    assert machine.run("stat --format '%U %a' /etc/tenure/agent.env") == "root 600"
    assert setting(machine, "TENURE_AUTO_COMPACTION_RETENTION") == "1h"
    listening = {line.split()[3] for line in machine.connect("ss", "--listening", "--tcp", "--numeric", "--no-header").splitlines()}
    assert {address for address in listening if not address.startswith("[::1]:")} == {
        f"127.0.0.1:{port}" for port in (2379, 2380, 8500, 8600)
    }

    lease = machine.run("tenure lease grant 1s --on locks/a --holder worker-1 -o name")
    assert machine.run("tenure lock run locks/a -- echo mine") == "mine"
    assert "of worker-1 expired" in machine.run(f"tenure lease explain {lease}")

    machine.run("touch /tmp/db-is-up; cat > /etc/tenure/services/db.yaml; systemctl reload tenure-agent", stdin=DECLARATION)
    wait_for("the check to pass", lambda: healthy(machine, "db"))
    wait_for("the check's user", lambda: machine.run("cat /tmp/checked-by") == "tenure-agent")
    machine.run("rm /tmp/db-is-up")
    wait_for("the check to fail", lambda: not healthy(machine, "db"))


def test_systemd_restarts_after_a_crash_but_not_after_a_wrong_setting(machine):
    follow(machine, "Debian package")
    follow(machine, "Debian package", 1)
    machine.run("tenure put greeting hello")
    for unit in UNITS:
        machine.run(f"systemctl kill --signal KILL {unit}")
        wait_for("the restart", lambda: machine.unit(unit, "NRestarts") == "1" and machine.unit(unit, "ActiveState") == "active")
    assert "hello" in machine.run("tenure get greeting")

    machine.run("echo TENURE_LOG_LEVEL=loud >> /etc/tenure/server.env; echo 'AGENT_FLAGS=--ttl long' >> /etc/tenure/agent.env")
    for unit in UNITS:
        assert machine.attempt(f"systemctl restart {unit}").returncode != 0
        wait_for("the failure", lambda: machine.unit(unit, "ActiveState") == "failed")
        assert (machine.unit(unit, "ExecMainStatus"), machine.unit(unit, "NRestarts")) == ("2", "0")


def test_the_services_start_when_their_address_appears_late(machine):
    follow(machine, "Debian package")
    machine.run("""
        echo TENURE_LISTEN_CLIENT_URLS=http://192.0.2.1:2379 >> /etc/tenure/server.env
        printf 'TENURE_AGENT_LISTEN=192.0.2.1:8500\\nAGENT_FLAGS=--allow-plain-http\\n' >> /etc/tenure/agent.env
        systemctl start --no-block tenure tenure-agent
    """)
    for unit in UNITS:
        # By default, systemd gives up after five starts.
        wait_for("more restarts", lambda: int(machine.unit(unit, "NRestarts")) > 6)
    machine.connect("ip", "address", "add", "192.0.2.1/32", "dev", "lo")
    wait_for("both services", lambda: states(machine) == ["active", "active"])


def test_the_data_survives_an_upgrade_a_removal_and_a_purge(machine, release, tmp_path):
    succeeded(script("debian.sh", "--revision", "2", "--out", tmp_path, one(release, "*.tar.gz")))
    machine.copy(one(tmp_path, "*.deb"), "/root/newer.deb")
    follow(machine, "Debian package")
    follow(machine, "Debian package", 1)
    follow(machine, "Settings")
    backup = follow(machine, "The timer", page=BACKUPS)
    lease = machine.run("tenure lease grant 1h --on locks/a --holder worker-1 -o name")
    machine.run(f"tenure put greeting hello && tenure put leased attached --lease {lease}")
    machine.run("""curl -fsS -X PUT localhost:8500/v1/agent/service/register -d '{"Name": "web", "Port": 8080}'""")

    def check(retention):
        assert states(machine) == ["active", "active"]
        assert setting(machine, "TENURE_AUTO_COMPACTION_RETENTION") == retention
        assert "hello" in machine.run("tenure get greeting") and "attached" in machine.run("tenure get leased")
        assert machine.run("tenure lease ls --on locks/a -o name") == lease
        # Only the agent's own data has this list.
        assert "web" in json.loads(machine.run("curl -fsS localhost:8500/v1/agent/services"))
        wait_for("the instance", lambda: healthy(machine, "web"))

    check("24h")
    before = {machine.unit(unit, "MainPID") for unit in UNITS}
    machine.run("dpkg --install ~/newer.deb")
    assert machine.run("dpkg-query --show --showformat '${Version}' tenure").endswith("-2")
    assert before.isdisjoint(machine.unit(unit, "MainPID") for unit in UNITS)
    check("24h")
    assert machine.unit("tenure-backup.timer", "ActiveState") == "active"

    # An upgrade does not start a service that was stopped for maintenance.
    machine.run("systemctl stop tenure && dpkg --install ~/newer.deb")
    assert states(machine) == ["inactive", "active"]
    machine.run("systemctl start tenure")

    assert "Keeping the data in /var/lib/tenure." in machine.run("apt-get remove --yes tenure")
    assert states(machine) == ["inactive", "inactive"]
    assert machine.unit("tenure-backup.timer", "ActiveState") == "inactive"
    machine.run("test ! -e /usr/bin/tenure; dpkg --install ~/newer.deb")
    assert machine.run("systemctl is-enabled tenure tenure-agent").split() == ["enabled", "enabled"]
    machine.run("systemctl start tenure tenure-agent")
    check("24h")

    assert "Keeping the data in /var/lib/tenure-agent." in machine.run("apt-get purge --yes tenure")
    assert states(machine) == ["inactive", "inactive"]
    assert machine.run("find /etc /usr /var/lib/systemd -name '*tenure*'") == ""
    assert backup in backups(machine)
    machine.run("dpkg --install ~/newer.deb")
    follow(machine, "Debian package", 1)
    check("1h")


def test_it_does_not_disturb_etcd(machine):
    machine.run("systemctl start etcd && etcdctl put owner etcd")
    etcd = machine.unit("etcd", "MainPID")
    follow(machine, "Debian package")
    assert states(machine) == ["inactive", "inactive"]
    assert [machine.unit(unit, "UnitFileState") for unit in UNITS] == ["disabled", "disabled"]

    machine.run("sed -i 's/:2379/:2479/; s/:2380/:2480/' /etc/tenure/server.env && systemctl start tenure")
    machine.run("etcdctl --endpoints localhost:2479 put owner tenure && apt-get purge --yes tenure")
    assert machine.unit("etcd", "MainPID") == etcd
    assert machine.run("etcdctl get owner --print-value-only") == "etcd"


def test_the_server_can_keep_its_data_elsewhere(machine):
    follow(machine, "Debian package")
    follow(machine, "Restrictions")
    machine.run("systemctl start tenure && tenure put greeting hello")
    assert machine.run("find /srv/tenure /var/lib/tenure -name identity") == "/srv/tenure/identity"


def test_the_services_use_tls(machine):
    follow(machine, "Debian package")
    machine.run("cd && tenure cert init n1=127.0.0.1 --client web-1")
    follow(machine, "TLS")
    machine.run("""
        test -e /var/lib/tenure/identity
        install --owner tenure-agent --mode 600 ~/certs/web-1.* /etc/tenure/certs/
        sed -i 's/^#TENURE_/TENURE_/' /etc/tenure/agent.env
        systemctl start tenure-agent
    """)
    wait_for("the agent to reach the server", lambda: machine.run("curl -fsS localhost:8500/health"))

    assert machine.attempt("systemctl start tenure-backup").returncode != 0
    machine.run("""
        install --owner tenure-backup --mode 600 ~/certs/root.* /etc/tenure/certs/
        sed -i 's/^#TENURE_/TENURE_/' /etc/tenure/backup.env
        systemctl start tenure-backup
    """)
    assert len(backups(machine)) == 1


def test_the_timer_rotates_backups(machine):
    follow(machine, "Debian package")
    assert machine.unit("tenure-backup.timer", "UnitFileState") == "disabled"
    machine.run("systemctl start tenure && tenure put greeting hello")
    machine.run("echo BACKUP_FLAGS=--keep 2 --hours 0 --days 0 --weeks 0 >> /etc/tenure/backup.env")
    first = follow(machine, "The timer", page=BACKUPS).split()[0]
    assert machine.run(f"cd /var/lib/tenure-backup && stat --format '%U %a' . {first} /etc/tenure/backup.env").splitlines() == [
        "tenure-backup 700",
        "tenure-backup 600",
        "root 600",
    ]
    assert "*:00:00" in machine.unit("tenure-backup.timer", "TimersCalendar")
    assert "backup written" in machine.run("exec 2>&1\n" + commands("Back up", page=BACKUPS))

    machine.run("""
        mkdir /etc/systemd/system/tenure-backup.timer.d && cd $_
        printf '[Timer]\\nOnCalendar=*:*:*\\nRandomizedDelaySec=0\\nAccuracySec=1ms\\n' > often.conf
        systemctl daemon-reload && systemctl restart tenure-backup.timer
    """)
    wait_for("the timer to replace the first backup", lambda: first not in backups(machine))
    machine.run("systemctl stop tenure-backup.timer && systemctl start tenure-backup")
    kept = backups(machine)
    assert len(kept) == 2

    assert machine.attempt("systemctl stop tenure && systemctl start tenure-backup").returncode != 0
    assert (machine.unit("tenure-backup", "ActiveState"), backups(machine)) == ("failed", kept)


def test_backups_are_copied_to_s3_and_restored_from_there(machine, processes):
    s3 = S3(processes, through=machine.network)
    changes = {"https://s3.example.com": s3.endpoint, "YOUR_KEY_ID": ACCESS_KEY_ID, "YOUR_SECRET": SECRET_ACCESS_KEY, "my-backups": BUCKET}

    def recipe(heading, block):
        text = commands(heading, block, BACKUPS)
        for old, new in changes.items():
            text = text.replace(old, new)
        return text

    follow(machine, "Debian package")
    machine.run("systemctl start tenure && tenure put orders/17 paid && echo BACKUP_FLAGS=--keep 9 >> /etc/tenure/backup.env")
    machine.run(recipe("Copy to S3", 0) + recipe("Copy to S3", 1))
    assert s3.objects() == [f"tenure/{name}" for name in backups(machine)] != []

    # A failed upload fails the unit, and the next run makes up for it.
    machine.run(f"tenure put orders/18 open && sed -i s/{SECRET_ACCESS_KEY}/wrong/ /etc/tenure/rclone.conf")
    assert machine.attempt("systemctl start tenure-backup").returncode != 0
    machine.run(recipe("Copy to S3", 0) + "systemctl start tenure-backup")
    saved = backups(machine)
    assert len(saved) == 3 and s3.objects() == [f"tenure/{name}" for name in saved]

    # The disk is lost, and an empty cluster is backed up before somebody notices.
    machine.run("systemctl stop tenure && rm -r /var/lib/tenure /var/lib/tenure-backup")
    wait_for("a new name", lambda: machine.run("date -u +tenure_%Y%m%dT%H%M%SZ.backup") > saved[-1])
    machine.run("systemctl start tenure && systemctl start tenure-backup && systemctl stop tenure && rm -r /var/lib/tenure")
    assert len(s3.objects()) == 4

    changes["tenure_20261226T061700Z.backup"] = saved[-1]
    choose, restore = recipe("Restore from S3", 0), recipe("Restore from S3", 1)
    cut = machine.attempt(choose + restore.replace("s3 cat", "s3 cat --head 300"))
    assert cut.returncode == 65 and machine.run("find /var/lib -maxdepth 1 -name tenure -o -name 'tenure.*'") == ""
    shown = machine.run(choose + restore)
    assert all(name in shown for name in saved) and shown.splitlines()[-1].split()[3] == "2"
    assert "paid" in machine.run("tenure get orders/17") and "open" in machine.run("tenure get orders/18")


def test_the_package_installs_nothing_below_lib(release):
    assert " ./lib/" not in run("dpkg-deb", "--contents", one(release, "*.deb"))


def test_it_has_manual_pages_completions_and_licences(machine):
    follow(machine, "Debian package")
    assert machine.run("dpkg --verify tenure") == ""
    assert re.search(r"^Copyright \d{4} the Tenure", machine.run("cat /usr/share/doc/tenure/copyright"), re.MULTILINE)
    assert "OpenLDAP Public License" in machine.run("cat /usr/share/doc/tenure/copyright")
    assert "Tokio Contributors" in machine.run("cat /usr/share/doc/tenure/THIRD-PARTY-LICENSES")
    assert "--holder" in machine.run("man tenure-lease-grant")
    assert "--auto-compaction-retention" in machine.run("man tenure-serve")

    bash = """
        set +e
        source /usr/share/bash-completion/bash_completion
        __load_completion tenure
        COMP_WORDS=(tenure lease gr) COMP_CWORD=2
        _tenure tenure gr lease
        echo "${COMPREPLY[@]}"
    """
    assert machine.run(bash) == "grant"
    assert machine.run("fish -c 'complete --do-complete \"tenure lease gr\"'").split()[0] == "grant"
    assert machine.run("zsh -c 'autoload compinit && compinit -D && autoload +X _tenure && echo $_comps[tenure]'") == "_tenure"


def test_the_archive_runs_under_systemd_and_the_wheel_connects(machine, release, tmp_path):
    follow(machine, "Archive")
    follow(machine, "Archive", 1)
    assert machine.run(f"stat --format %U /proc/{machine.unit('tenure', 'MainPID')}") == "tenure"
    assert setting(machine, "TENURE_AUTO_COMPACTION_RETENTION") == "1h"

    # This Python has the wheel's dependencies, but not the library.
    python = Path(succeeded(script("install.sh", "pip", ROOT / "clients/python/requirements.txt"))) / "python3"
    run(python, "-m", "pip", "install", "--no-index", "--no-deps", "--target", tmp_path, one(release, "*.whl"))
    code = "import tenure\nwith tenure.Client('127.0.0.1:2379', timeout=60).lock('a', ttl=60): print(tenure.__file__)"
    assert machine.connect("env", f"PYTHONPATH={tmp_path}", python, "-c", code).startswith(str(tmp_path))
