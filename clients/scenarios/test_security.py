"""TLS, passwords, and a user who may use only one prefix."""

import shutil
import urllib.request
from dataclasses import replace

import pytest

from cluster import members
from processes import run
from servers import Servers
from waiting import wait_for


@pytest.fixture(scope="module")
def certificates(program, processes):
    directory = processes.directory / "certs"
    run("tenure", "cert", "init", f"--dir={directory}")
    run("tenure", "cert", "member", "all=127.0.0.1", f"--dir={directory}")
    return directory


@pytest.fixture(scope="module")
def servers(program, processes, certificates):
    ca, cert, key = (certificates / file for file in ("ca.pem", "all.pem", "all.key"))
    flags = [f"--cert-file={cert}", f"--key-file={key}", "--bcrypt-cost=4"]
    flags += [f"--peer-cert-file={cert}", f"--peer-key-file={key}", f"--peer-trusted-ca-file={ca}"]
    servers = Servers(processes, program, members(3, "https"), flags, [f"--cacert={ca}"]).start()
    servers.tenure("role", "add", "shop")
    servers.tenure("role", "grant-permission", "shop", "readwrite", "shop/", "--prefix")
    servers.tenure("role", "allow", "shop", "--session-namespace=shop", "--config=shop")
    servers.tenure("put", "/config/shop", '{"color": "red"}')
    servers.tenure("user", "add", "alice:secret", "--role=shop")
    servers.tenure("user", "add", "root:root")
    servers.tenure("auth", "enable")
    return servers


@pytest.fixture
def log_in(start, language, certificates):
    flags = ["--cacert", str(certificates / "ca.pem"), "--user", "alice", "--password"]
    return lambda password, endpoints=(): start(language, *flags, password, endpoints=endpoints)


def leads(member):
    with urllib.request.urlopen(f"{member.metrics_url}/metrics", timeout=60) as response:
        return b"\netcd_server_is_leader 1" in response.read()


def test_a_limited_user_can_use_only_its_prefix(log_in, name):
    holder, waiter, lock = log_in("secret"), log_in("secret"), f"shop/{name}"
    holder.open()
    waiter.open()
    token = holder.call("lock", name=lock)["token"]
    waiter.send("lock", name=lock)
    holder.call("put", name=lock, key=f"{lock}-key", value="allowed")
    holder.call("cache", prefix="shop/", max_age_ms=60_000)
    assert holder.call("cached", key=f"{lock}-key")["value"] == "allowed"
    assert holder.fails("put", name=lock, key="bank/key", value="forbidden") == "permission"
    assert holder.fails("lock", name="bank/lock") == "permission"
    holder.call("unlock", name=lock)
    assert waiter.ok()["token"] > token


def test_a_limited_user_can_use_only_its_namespace(log_in):
    driver = log_in("secret")
    token = driver.call("web_create", user="admin", namespace="shop")["token"]
    driver.call("web_increment", token=token, namespace="shop")
    driver.call("web_end", token=token, namespace="shop")
    for other in ({"namespace": "shop2"}, {}):
        assert driver.fails("web_create", user="admin", **other) == "permission"


def test_a_program_with_a_password_starts_from_its_saved_configuration(log_in, new_proxy, tmp_path):
    proxy, file = new_proxy(), tmp_path / "shop.json"
    log_in("secret", proxy.addresses).call("config", set="shop", file=str(file))
    wait_for("the saved copy", file.exists)
    with proxy.down():
        driver = log_in("secret", proxy.addresses)
        saved = driver.call("config", set="shop", file=str(file))
        assert (saved["items"], saved["current"]) == ({"color": "red"}, False)
    wait_for("the login", lambda: driver.call("config", set="shop")["current"])


def test_a_wrong_password_is_refused(log_in):
    assert log_in("wrong").fails("session", ttl_ms=60_000, holder="nobody") == "permission"


def test_a_hung_member_stalls_no_handover_of_users_with_passwords(servers, start, languages, certificates, name):
    flags = ["--cacert", str(certificates / "ca.pem"), "--user", "alice", "--password", "secret"]
    drivers = []
    # One at a time: a new JVM loads TLS during its first request, and needs a core to do so within the timeout.
    for language in languages * 2:
        drivers.append(start(language, *flags))
        drivers[-1].open()
    holder, *waiters = drivers
    lock = f"shop/{name}"
    holder.call("lock", name=lock)

    def pass_on(**limit):
        nonlocal holder
        waiter = waiters.pop(0)
        waiter.send("lock", name=lock, **limit)
        holder.call("unlock", name=lock)
        waiter.ok()
        waiters.append(holder)
        holder = waiter

    # A leader that hangs would also delay the calls by an election.
    with servers.failure("hangs", next(member for member in servers.members if not leads(member))):
        # Each driver finds a member that answers.
        for driver in drivers:
            driver.call("cache", prefix=f"{lock}-cache/", max_age_ms=60_000)
        # A login at the hung member would take the whole request timeout, which is at least 5 s.
        for _ in range(4 * len(drivers)):
            pass_on(timeout_ms=4500)


def test_new_connections_use_renewed_certificate_files(program, processes, certificates, start, languages, tmp_path):
    """The member starts to trust another CA, so it refuses the old certificate."""
    authorities = [tmp_path / "old", tmp_path / "new"]
    for directory in authorities:
        run("tenure", "cert", "init", f"--dir={directory}")
        run("tenure", "cert", "client", "shop", f"--dir={directory}")
    trusted, cert, key = files = [tmp_path / file for file in ("ca.pem", "shop.pem", "shop.key")]
    flags = [f"--cert-file={certificates}/all.pem", f"--key-file={certificates}/all.key"]
    flags += ["--client-cert-auth", f"--trusted-ca-file={trusted}"]
    [member] = members(1)
    member = replace(member, client_url=f"https://{member.address}")
    server = Servers(processes, program, [member], flags)
    identity = ["--cacert", str(certificates / "ca.pem"), "--cert", str(cert), "--key", str(key)]

    def restart_with(directory):
        server.stop()
        for file in files:
            shutil.copy(directory / file.name, file)
        server.start()

    restart_with(authorities[0])
    drivers = [start(language, *identity, endpoints=server.addresses) for language in languages]
    for driver in drivers:
        driver.open()
    restart_with(authorities[1])
    for driver in drivers:
        driver.call("lock", name=driver.name)
