"""TLS, and a user who may use only one prefix."""

import pytest

from cluster import members
from processes import run
from servers import Servers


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
    servers.tenure("user", "add", "alice:secret", "--role=shop")
    servers.tenure("user", "add", "root:root")
    servers.tenure("auth", "enable")
    return servers


@pytest.fixture
def log_in(start, language, certificates):
    flags = ["--cacert", str(certificates / "ca.pem"), "--user", "alice", "--password"]
    return lambda password: start(language, *flags, password)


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


def test_a_wrong_password_is_refused(log_in):
    assert log_in("wrong").fails("session", ttl_ms=60_000, holder="nobody") == "permission"
