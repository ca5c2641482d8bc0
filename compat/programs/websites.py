"""Web servers for tests of the agent: instances of a service, nginx and HAProxy."""

import socket
import sys
import tempfile
from pathlib import Path

from ports import free_port
from processes import Process, Processes, run
from registry import Agent
from snippets import snippet


class Website:
    """Serves its port as the main page. `/health` fails while the file `health` is missing."""

    def __init__(self, processes: Processes) -> None:
        self.port = free_port()
        directory = Path(tempfile.mkdtemp(prefix="website-", dir=processes.directory))
        (directory / "index.html").write_text(str(self.port))
        (directory / "metrics").write_text("orders_total 7\n")
        self.health = directory / "health"
        self.health.write_text("all is well")
        server = [sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={directory}", str(self.port)]
        self.process = processes.start("website", *server)
        wait_for_port(self.process, self.port)

    def register(self, agent: Agent, drop_after: str = "10m") -> Website:
        run("sh", "-ec", snippet("Register with curl", {"8500": agent.port, "8080": self.port, "10m": drop_after}))
        return self


def start_nginx(processes: Processes, http_block: str, port: int) -> None:
    directory = Path(tempfile.mkdtemp(prefix="nginx-", dir=processes.directory))
    paths = "".join(f"{kind}_temp_path {kind};\n" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    config = directory / "nginx.conf"
    # Without workers, nginx keeps our user. As root it still looks up their group, and its default may not exist.
    config.write_text(f"daemon off; master_process off; user root; pid pid; events {{}}\nhttp {{\naccess_log off;\n{paths}{http_block}}}\n")
    wait_for_port(processes.start("nginx", "nginx", "-p", directory, "-c", config, "-e", "stderr"), port)


def start_haproxy(processes: Processes, text: str, port: int) -> None:
    config = processes.directory / "haproxy.cfg"
    config.write_text(text)
    wait_for_port(processes.start("haproxy", "haproxy", "-n", "100", "-f", config), port)


def wait_for_port(process: Process, port: int) -> None:
    def accepts() -> bool:
        with socket.create_connection(("127.0.0.1", port)):
            return True

    process.wait_for(f"port {port}", accepts)
