"""Measures the time from `kill -9` of an instance to Envoy's last failed request. `scripts/envoy.sh` runs it.

Three instances are registered with Tenure and with Consul. Each registration has a TTL of 1 s, is renewed after each third of it, and has
no other check. Each round kills one instance and both processes that renew for it, as a crash of its machine would. One Envoy for each
setup sees this same crash. None has retries or its own health checks.
"""

import argparse
import contextlib
import json
import random
import statistics
import sys
import tempfile
import time
from pathlib import Path

import requests

from cluster import Cluster, members
from envoy import Envoy, socket_address
from load import Load
from ports import free_address, free_port
from processes import Process, Processes, run
from registry import Consul

# Envoy reads no SRV records, so the instances share a port and differ in their addresses.
SURVIVORS = ("127.0.0.2", "127.0.0.3")
VICTIM = "127.0.0.4"
DEFAULT_REFRESH_SECONDS = 5

# Tenure's clients shorten each interval by the same random share.
RENEW = """
import random, sys, time, urllib.request
while True:
    urllib.request.urlopen(urllib.request.Request(sys.argv[1], method="PUT")).close()
    time.sleep(random.uniform(0.85, 1) / 3)
"""


class Setups:
    def __init__(self, processes: Processes, tenure: Path) -> None:
        self.processes = processes
        self.tenure = tenure
        self.instance_port = free_port()
        self.consul = Consul(processes).agent
        as_etcd = processes.directory / "etcd"
        as_etcd.symlink_to(tenure)
        self.endpoints_flag = f"--endpoints={Cluster(processes, as_etcd, members(1)).start().endpoints}"
        self.xds_flag = f"--xds={free_address()}"
        processes.start("agent", tenure, "agent", self.endpoints_flag, self.xds_flag, f"--listen={free_address()}", "--dns=off")

    def start_instance(self, address: str) -> list[Process]:
        directory = self.processes.directory / address
        directory.mkdir(exist_ok=True)
        (directory / "index.html").write_text(address)
        port = self.instance_port
        server = self.processes.start("web", sys.executable, "-m", "http.server", "-b", address, "-d", directory, str(port))
        server.wait_for("the instance", lambda: requests.get(f"http://{address}:{port}").ok)

        registration = {"Name": "web", "ID": address, "Address": address, "Port": port, "Check": {"TTL": "1s"}}
        self.consul.put("/v1/agent/service/register", registration).raise_for_status()
        flags = [self.endpoints_flag, f"--id={address}", f"--address={address}", f"--port={port}", "--ttl=1s"]
        return [
            self.processes.start("renew", sys.executable, "-c", RENEW, f"{self.consul.url}/v1/agent/check/pass/service:{address}"),
            self.processes.start("register", self.tenure, "service", "register", "web", *flags),
            server,
        ]

    def start_envoy(self, dns_refresh_seconds: float | None) -> int:
        """Returns the port of an Envoy that uses Consul's DNS, or Tenure's xDS if there is no refresh time."""
        port = free_port()
        config = json.loads(run(self.tenure, "xds", "bootstrap", "envoy", self.xds_flag, f"--proxy=127.0.0.1:{port}=web"))
        if dns_refresh_seconds is not None:
            del config["dynamic_resources"]
            config["static_resources"]["clusters"] = [self._dns_cluster(dns_refresh_seconds)]
        Envoy.start(self.processes, json.dumps(config))
        return port

    def _dns_cluster(self, refresh_seconds: float) -> dict[str, object]:
        address = {"socket_address": {"address": "web.service.consul", "port_value": self.instance_port}}
        resolver = {
            "@type": "type.googleapis.com/envoy.extensions.network.dns_resolver.cares.v3.CaresDnsResolverConfig",
            "resolvers": [socket_address(self.consul.dns_port)],
            "dns_resolver_options": {"no_default_search_domain": True},
        }
        return {
            "name": "web",
            "type": "STRICT_DNS",
            "dns_lookup_family": "V4_ONLY",
            "dns_refresh_rate": f"{refresh_seconds}s",
            "typed_dns_resolver_config": {"name": "envoy.network.dns_resolver.cares", "typed_config": resolver},
            "load_assignment": {"cluster_name": "web", "endpoints": [{"lb_endpoints": [{"endpoint": {"address": address}}]}]},
        }


def measure(setups: Setups, loads: dict[str, Load], delay: float) -> dict[str, float]:
    """Runs one round, and returns the seconds for each setup."""
    victim = setups.start_instance(VICTIM)
    for load in loads.values():
        load.wait_for_only(*SURVIVORS, VICTIM)
    time.sleep(delay)
    killed = time.monotonic()
    for process in victim:
        process.child.kill()
    for load in loads.values():
        load.wait_for_only(*SURVIVORS)
    seconds = {name: load.failures()[-1].ended - killed for name, load in loads.items()}
    assert min(seconds.values()) > 0, "the instance was unhealthy before it was killed; the machine is too busy"
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tenure", type=Path)
    parser.add_argument("--rounds", type=int, default=10)
    args = parser.parse_args()

    with contextlib.ExitStack() as stack:
        # The logs of the processes must not mix with the table.
        stack.enter_context(contextlib.redirect_stdout(sys.stderr))
        processes = Processes(Path(stack.enter_context(tempfile.TemporaryDirectory())))
        stack.callback(processes.close)
        setups = Setups(processes, args.tenure.resolve(strict=True))
        for address in SURVIVORS:
            setups.start_instance(address)
        refresh_seconds = {
            "Tenure's xDS": None,
            "Consul's DNS, every 100 ms": 0.1,
            "Consul's DNS, every 5 s (Envoy's default)": DEFAULT_REFRESH_SECONDS,
        }
        loads = {name: stack.enter_context(Load(setups.start_envoy(seconds))) for name, seconds in refresh_seconds.items()}
        # Each round kills at a random time in its own part of the refresh interval, so that a few rounds cover all of it.
        delays = [(part + random.random()) / args.rounds * DEFAULT_REFRESH_SECONDS for part in range(args.rounds)]
        rounds = [measure(setups, loads, delay) for delay in delays]

    print("| Envoy uses | shortest | median | longest |\n|---|---:|---:|---:|")
    for name in loads:
        times = [seconds[name] for seconds in rounds]
        print(f"| {name} | {min(times):.2f} s | {statistics.median(times):.2f} s | {max(times):.2f} s |")


if __name__ == "__main__":
    main()
