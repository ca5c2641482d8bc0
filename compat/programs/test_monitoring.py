"""The alerts and the dashboard of deploy/monitoring, with a real Prometheus that scrapes three members and an agent.

The alerts for elections, stalls, dropped log lines, overdue leases, late expiry, slow disks and store growth are tested only with the
samples in alerts_test.yaml. The tests do not run Grafana, the Prometheus Operator, kube-state-metrics or the rule for backups.
"""

import json
import math
import re
import shutil
import socket
import subprocess
from pathlib import Path

import pytest
import requests
import yaml

from cluster import Cluster, members
from ports import free_address, free_port
from processes import run
from waiting import DEADLINE_SECONDS, wait_for

REPOSITORY = Path(__file__).parents[2]
MONITORING = REPOSITORY / "deploy/monitoring"
PAGE = "docs/operations/monitoring.md"
TEXT = (REPOSITORY / PAGE).read_text()
RULES = {rule["alert"]: rule for group in yaml.safe_load((MONITORING / "alerts.yaml").read_text())["groups"] for rule in group["rules"]}
DASHBOARD = json.loads((MONITORING / "dashboard.json").read_text())
QUOTA_BYTES = 1_000_000

# On a busy machine, the conditions of these alerts can really be true for minutes.
DEPEND_ON_THE_MACHINE = {"TenureSlowDisk", "TenureFrequentElections", "TenureLateExpiry"}


class Monitored:
    """A cluster, an agent, and a Prometheus with the configuration from the page."""

    def __init__(self, processes, server):
        self.processes, directory = processes, processes.directory
        # Only members that use TLS have the metric of certificates.
        flags = [f"--quota-backend-bytes={QUOTA_BYTES}", "--auto-tls", "--listen-client-http-urls=https://127.0.0.1:0"]
        self.cluster = Cluster(processes, server, members(3), flags).start()
        self.agent, self.dns_port, self.address = free_address(), free_port(), free_address()

        certs = directory / "certs"
        run("tenure", "cert", "init", f"--dir={certs}")
        run("tenure", "cert", "agent", "web-1=127.0.0.1", f"--dir={certs}")
        (directory / "read-token").write_text("a-token-that-only-this-test-uses\n")
        processes.start(
            "agent",
            *("tenure", "agent", f"--endpoints={self.cluster.endpoints}", f"--listen={self.agent}", f"--dns=127.0.0.1:{self.dns_port}"),
            *("--tls-cert=certs/web-1.pem", "--tls-key=certs/web-1.key", "--require-tokens", "--read-token-file=read-token"),
        )

        config = yaml.safe_load(re.search(r"```yaml\n(.*?)```", TEXT, re.DOTALL)[1])
        config["global"] = {"evaluation_interval": "1s"}
        for job, targets in zip(config["scrape_configs"], (self.cluster.addresses, [self.agent]), strict=True):
            job.update(scrape_interval="2s", static_configs=[{"targets": targets}])
        (directory / "prometheus.yaml").write_text(yaml.safe_dump(config))
        shutil.copy(MONITORING / "alerts.yaml", directory)
        prometheus = processes.start("prometheus", "prometheus", "--config.file=prometheus.yaml", f"--web.listen-address={self.address}")
        prometheus.wait_for("all targets", lambda: len(self.query("up == 1")) == 4)

    def api(self, path, params=None):
        response = requests.get(f"http://{self.address}/api/v1/{path}", params=params, timeout=DEADLINE_SECONDS)
        assert response.status_code not in (400, 422), f"{params}: {response.text}"
        response.raise_for_status()
        return response.json()["data"]

    def query(self, expression):
        return self.api("query", {"query": expression})["result"]

    def alerts(self):
        """The pending and firing alerts."""
        return [alert for alert in self.api("alerts")["alerts"] if alert["labels"]["alertname"] not in DEPEND_ON_THE_MACHINE]

    def wait_for_alerts(self, *names, ignored=()):
        """Waits until exactly these alerts are pending or firing, and returns the labels of one of each."""
        found = {}

        def matches():
            found.clear()
            found.update({alert["labels"]["alertname"]: alert["labels"] for alert in self.alerts()})
            return set(found) - set(ignored) == set(names)

        try:
            wait_for(f"the alerts {names}", matches)
        except AssertionError as error:
            error.add_note(f"found {found}")
            raise
        return found

    def tenure(self, *words):
        return run("tenure", f"--endpoints={self.cluster.endpoints}", "--command-timeout=60s", *words)

    def register(self, name):
        token = (self.processes.directory / "agent.tenure/tokens/app").read_text().strip()
        url, ca = f"https://{self.agent}/v1/agent/service/register", self.processes.directory / "certs/ca.pem"
        body = {"Name": name, "Port": 8080}
        requests.put(url, json=body, headers={"Tenure-Token": token}, verify=ca, timeout=DEADLINE_SECONDS).raise_for_status()

    def resolve(self, name):
        labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
        question = bytes.fromhex("0001 0000 0001 0000 0000 0000") + labels + bytes.fromhex("00 0001 0001")
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.sendto(question, ("127.0.0.1", self.dns_port))


@pytest.fixture
def monitored(processes, tenure_as_etcd):
    return Monitored(processes, tenure_as_etcd)


def test_promtool_accepts_the_alerts_and_their_tests():
    assert f"SUCCESS: {len(RULES)} rules found" in run("promtool", "check", "rules", MONITORING / "alerts.yaml")
    assert "SUCCESS" in run("promtool", "test", "rules", MONITORING / "alerts_test.yaml")


def test_each_alert_has_a_firing_and_a_quiet_case():
    tests = yaml.safe_load((MONITORING / "alerts_test.yaml").read_text())["tests"]
    cases = {(case["alertname"], bool(case["exp_alerts"])) for test in tests for case in test["alert_rule_test"]}
    assert cases == {(name, fires) for name in RULES for fires in (True, False)}


def test_the_page_lists_each_alert_and_has_its_remedy():
    rows = re.findall(r"^\| \[(Tenure\w+)\]\(#\w+\) \| (\w+) \| .+ \| ?(\w*) \|$", TEXT, re.MULTILINE)
    assert rows == [(name, rule["labels"]["severity"], rule.get("for", "")) for name, rule in RULES.items()]
    assert re.findall(r"^### (\w+)\n\n[^#\n]", TEXT, re.MULTILINE) == list(RULES)
    for name, rule in RULES.items():
        assert rule["annotations"]["remedy"] == f"{PAGE}#{name.lower()}"


def test_a_healthy_cluster_has_all_metrics_of_the_alerts_and_no_alert(monitored):
    used = {alert: re.findall(r"\b(?:tenure|etcd)_\w+", rule["expr"]) for alert, rule in RULES.items()}
    assert [alert for alert, names in used.items() if not names] == ["TenureScrapeFailing"]
    for name in sorted(set().union(*used.values())):
        wait_for(f"the metric {name}", lambda: monitored.query(name))
    monitored.wait_for_alerts()

    # Nobody renews this lease, so the cluster stays idle. The lease clock must still run on all members.
    monitored.tenure("lease", "grant", "1h")
    wait_for("ten seconds with a lease", lambda: len(monitored.query("tenure_lease_live offset 10s > 0")) == 3)
    monitored.wait_for_alerts()
    rules = [rule for group in monitored.api("rules")["groups"] for rule in group["rules"]]
    assert {rule["name"]: rule["health"] for rule in rules} == dict.fromkeys(RULES, "ok")
    assert [rule["name"] for rule in rules if rule["state"] == "firing"] == []


def test_killed_members_cause_alerts_which_end_when_they_return(monitored):
    first, second, _ = monitored.cluster.members
    monitored.tenure("lease", "grant", "1h")
    first_id = wait_for("the ID", lambda: monitored.query(f'etcd_server_id{{instance="{first.address}"}}'))[0]["metric"]["server_id"]
    # The lease clock stops during an election, which this alert remembers for two minutes.
    clock = "TenureLeaseClockStopped"

    monitored.cluster.kill(first)
    alerts = monitored.wait_for_alerts("TenureScrapeFailing", "TenureMemberDown", "TenureQuorumAtRisk", ignored=[clock])
    assert alerts["TenureScrapeFailing"]["instance"] == first.address
    assert alerts["TenureMemberDown"]["Remote"] == first_id

    monitored.cluster.kill(second)
    ignored = ["TenureMemberStalled", "TenureProblemsUnchecked"]
    monitored.wait_for_alerts("TenureScrapeFailing", "TenureNoLeader", "TenureAgentCutOff", clock, ignored=ignored)

    monitored.cluster.start()
    monitored.wait_for_alerts(ignored=[clock])


def test_a_problem_causes_an_alert_with_its_name(monitored):
    monitored.tenure("put", "/config/shop", "damaged")
    assert monitored.wait_for_alerts("TenureConfigUnreadable")["TenureConfigUnreadable"]["name"] == "shop"
    monitored.tenure("put", "/config/shop", "{}")
    monitored.wait_for_alerts()


def test_a_member_that_never_started_is_down_until_it_is_removed(monitored):
    add = ("member", "add", "n4", f"--peer-urls=http://{free_address()}", "--output=json")
    member_id = json.loads(wait_for("the new member", lambda: monitored.tenure(*add)))["member"]["id"]
    assert monitored.wait_for_alerts("TenureMemberDown", "TenureQuorumAtRisk")["TenureMemberDown"]["Remote"] == member_id.lstrip("0")
    monitored.tenure("member", "remove", member_id)
    monitored.wait_for_alerts()


def test_a_full_store_causes_alerts_which_the_remedy_ends(monitored):
    tenth, ignored = "x" * (QUOTA_BYTES // 10), ["TenureQuotaRunningOut", "TenureLeaseClockStopped"]
    for _ in range(8):
        monitored.tenure("put", "large", tenth)
    monitored.wait_for_alerts("TenureQuotaWarning", ignored=ignored)

    with pytest.raises(subprocess.CalledProcessError):
        for _ in range(3):
            monitored.tenure("put", "large", tenth)
    monitored.register("web")
    alerts = monitored.wait_for_alerts("TenureQuotaWarning", "TenureAlarm", "TenureAgentCannotRegister", ignored=ignored)
    assert alerts["TenureAlarm"]["alarm_type"] == "NOSPACE"

    revision = json.loads(monitored.tenure("endpoint", "status", "--output=json"))[0]["status"]["header"]["revision"]
    monitored.tenure("compact", "--physical", str(revision))
    wait_for("all members to compact", lambda: not monitored.query("tenure_quota_warning == 1"))
    monitored.tenure("alarm", "disarm")
    monitored.wait_for_alerts(ignored=ignored)


def test_the_panels_use_the_chosen_data_source_and_do_not_overlap():
    panels = DASHBOARD["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    assert {panel["datasource"]["uid"] for panel in panels if panel["type"] != "row"} == {"${datasource}"}
    places = [panel["gridPos"] for panel in panels]
    cells = [(place["x"] + x, place["y"] + y) for place in places for x in range(place["w"]) for y in range(place["h"])]
    assert len(set(cells)) == len(cells) and max(cells)[0] == 23


def test_each_query_of_the_dashboard_returns_data(monitored):
    values = {"__rate_interval": "1m"}
    for variable in DASHBOARD["templating"]["list"]:
        if variable["type"] == "query":
            metric, label = re.fullmatch(r"label_values\((\w+), (\w+)\)", variable["query"]).groups()
            (values[variable["name"]],) = wait_for(metric, lambda: monitored.api(f"label/{label}/values", {"match[]": metric}))
    assert (values["job"], values["agents"]) == ("tenure", "tenure-agent")

    def load():
        monitored.tenure("put", "short-lived", "value", "--ttl=200ms")
        monitored.tenure("get", "-p", "short")
        monitored.register("web")
        monitored.resolve("web.service.tenure")

    for panel in DASHBOARD["panels"]:
        for target in panel.get("targets", []):
            expression = re.sub(r"\$(\w+)", lambda found: values[found[1]], target["expr"])

            def series():
                if found := [one for one in monitored.query(expression) if math.isfinite(float(one["value"][1]))]:
                    return found
                load()

            found = wait_for(f"data for {expression}", series)
            legends = [re.sub(r"{{(\w+)}}", lambda name: one["metric"][name[1]], target["legendFormat"]) for one in found]
            assert len(set(legends)) == len(legends), f"{panel['title']} has several lines with one name"
