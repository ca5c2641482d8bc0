"""nginx and HAProxy as gRPC proxies. They choose a member for each call, so one connection leads to several members."""

import socket
import sys
from collections.abc import Sequence
from pathlib import Path

from ports import free_port
from processes import Process, Processes


def nginx(processes: Processes, targets: Sequence[str], certificates: Path | None = None) -> str:
    """Returns its address. It skips a target only if that refuses the connection."""
    port = free_port()
    file = processes.directory / f"nginx-{port}.conf"
    temporary = (f"{kind}_temp_path {file}.tmp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    tls = f"ssl; ssl_certificate {certificates}/all.pem; ssl_certificate_key {certificates}/all.key"
    file.write_text(f"""
        daemon off; master_process off; pid {file}.pid; error_log stderr crit; events {{}}
        http {{
            access_log off; {" ".join(temporary)}
            upstream members {{ {" ".join(f"server {target} max_fails=0;" for target in targets)} }}
            server {{
                listen 127.0.0.1:{port} http2 {tls if certificates else ""};
                client_body_timeout 1h; grpc_read_timeout 1h; grpc_send_timeout 1h;
                location / {{ grpc_pass grpc://members; }}
            }}
        }}
    """)
    return _address(processes.start("nginx", "nginx", "-e", "stderr", "-c", file), port)


def haproxy(processes: Processes, targets: Sequence[str]) -> str:
    """Returns its address. Its health check only connects, so a hung member passes it."""
    port = free_port()
    file = processes.directory / f"haproxy-{port}.conf"
    settings = f"""
        global
            nbthread 1
            maxconn 200
        listen members
            mode http
            bind 127.0.0.1:{port} proto h2
            balance roundrobin
            retries 10
            option redispatch 1
            timeout connect 5s
            timeout client 1h
            timeout server 1h
            default-server check inter 500ms rise 1 fall 3
    """
    file.write_text(settings + "".join(f"server n{n} {target} proto h2\n" for n, target in enumerate(targets)))
    return _address(processes.start("haproxy", "haproxy", "-db", "-f", file), port)


def relay(processes: Processes, port: int, target: str) -> None:
    """Forwards a port to one of a balancer's targets from now on."""
    _address(processes.start("relay", sys.executable, Path(__file__).with_name("relay.py"), str(port), target), port)


def _address(process: Process, port: int) -> str:
    process.wait_for("the proxy to listen", lambda: socket.create_connection(("127.0.0.1", port))).close()
    return f"127.0.0.1:{port}"
