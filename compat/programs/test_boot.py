"""Two instances of clients/java/shop, on Spring Boot 3 and 4, share a login, a configuration set, a lock and a scheduled task."""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import requests

from ports import free_port
from registry import Tenure
from snippets import snippet
from waiting import DEADLINE_SECONDS, wait_for
from websites import start_nginx, wait_for_port

BUILDS = Path(__file__).parents[2] / "clients/java/shop/target"


class Shop:
    def __init__(self, processes, name, cluster):
        self.port = free_port()
        settings = (f"--tenure.endpoints={cluster.endpoints}", "--tenure.request-timeout=60s")
        address = ("--server.address=127.0.0.1", f"--server.port={self.port}")
        self.process = processes.start(name, "java", "-XX:TieredStopAtLevel=1", "-jar", BUILDS / name / "shop-app.jar", *settings, *address)
        wait_for_port(self.process, self.port)

    def post(self, path, cookies=None):
        response = requests.post(f"http://127.0.0.1:{self.port}{path}", cookies=cookies, timeout=DEADLINE_SECONDS)
        response.raise_for_status()
        return response

    def banner(self):
        return requests.get(f"http://127.0.0.1:{self.port}/banner", timeout=DEADLINE_SECONDS).text


def user_at(port, cookies):
    """Returns the name of the user, or else the status."""
    response = requests.get(f"http://127.0.0.1:{port}/user", cookies=cookies, timeout=DEADLINE_SECONDS)
    return response.text if response.ok else response.status_code


def start_guard(processes, agent):
    """Returns the port of an nginx that responds with the user's name, which it gets from the agent."""
    port, site_port = free_port(), free_port()
    guard = snippet("Web sessions in nginx", {"8000": port, "8080": site_port, "8500": agent.port})
    start_nginx(processes, f"{guard}server {{ listen 127.0.0.1:{site_port}; return 200 $http_tenure_user; }}", port)
    return port


def take_turns(journal):
    return re.fullmatch(r"((\w+) starts\n\2 (ends|hangs\nkilled)\n)+(\w+ starts\n)?", journal)


def test_the_checker_finds_overlaps():
    assert take_turns("a starts\na hangs\nkilled\nb starts\nb ends\n")
    assert not take_turns("a starts\nb starts\na ends\nb ends\n")
    assert not take_turns("a starts\na hangs\nb starts\nb ends\nkilled\n")


@pytest.mark.parametrize("names", [("boot3", "boot4"), ("boot4", "boot3")], ids=["boot3 dies", "boot4 dies"])
def test_one_application_continues_without_the_other_and_the_leader(processes, tenure_as_etcd, names):
    tenure = Tenure(processes, tenure_as_etcd, member_count=3)
    orders, reports = journals = [processes.directory / name for name in ("orders", "reports")]
    for journal in journals:
        journal.touch()
    tenure.configure("shop", "shop.banner", "open")
    victim, survivor = (Shop(processes, name, tenure.cluster) for name in names)
    assert (victim.banner(), survivor.banner()) == ("open", "open")
    nginx = start_guard(processes, tenure.agent)

    cookies = victim.post("/login?user=alice").cookies
    for port in victim.port, survivor.port, nginx:
        assert (user_at(port, cookies), user_at(port, None)) == ("alice", 401)
    wait_for("reports of both", lambda: all(f"{name} ends" in reports.read_text() for name in names))

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda shop: shop.post("/order"), [victim, survivor] * 10))
        # Clients begin with the first endpoint.
        leader = tenure.cluster.members[0]
        tenure.cluster.make_leader(leader)
        victim.post("/hang")
        pool.submit(victim.post, "/order")
        wait_for("the victim to have both locks", lambda: all("hangs" in journal.read_text() for journal in journals))
        waiting = [pool.submit(survivor.post, "/order") for _ in range(5)]
        wait_for("a waiter", lambda: tenure.cluster.etcdctl_json("get", "--prefix", "locks/stock/")["count"] > 1)

        for journal in journals:
            with journal.open("a") as file:
                file.write("killed\n")
        victim.process.kill()
        tenure.cluster.kill(leader)
        for order in waiting:
            order.result()

    wait_for("further reports", lambda: reports.read_text().partition("killed")[2].count("ends") >= 3)
    assert orders.read_text().count("ends") == 25
    for journal in journals:
        assert take_turns(journal.read_text())

    tenure.configure("shop", "shop.banner", "sale")
    wait_for("the new banner", lambda: survivor.banner() == "sale")

    assert user_at(survivor.port, cookies) == "alice"
    wait_for("nginx to accept the login", lambda: user_at(nginx, cookies) == "alice")
    survivor.post("/logout", cookies)
    assert user_at(survivor.port, cookies) == 401
    wait_for("nginx to refuse the login", lambda: user_at(nginx, cookies) == 401)
