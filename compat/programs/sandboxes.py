"""Runs the containers of pods in namespaces, on a bridge. They get the image's variables, but this machine's programs. Needs root."""

import contextlib
import os
import shlex
import signal
import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from image import PATH, stages
from processes import Process, Processes, run

# The address of the tests in the network of the pods.
GATEWAY = "10.244.0.1"
_BRIDGE = "pods"


@dataclass(frozen=True)
class Mount:
    source: Path
    target: str
    read_only: bool = True


@dataclass(frozen=True)
class Sandbox:
    """The network namespace of a pod. It lasts as long as the process `holder`."""

    name: str
    address: str
    holder: Process


@dataclass(frozen=True)
class Container:
    process: Process
    _as_user: Sequence[str]

    def exec_prefix(self) -> list[str] | None:
        """The words that run a command in this container, if it has started."""
        pid = self._pid()
        if not pid or not os.path.exists(f"/proc/{pid}/root/etc/shared"):
            return None
        return ["nsenter", f"--target={pid}", "--mount", "--net", "--uts", "--pid", "--root", *self._as_user]

    def terminate(self) -> None:
        if pid := self._pid():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)

    def _pid(self) -> int | None:
        """The first process of the container, which is the child of `unshare`."""
        parent = self.process.child.pid
        if self.process.running():
            with contextlib.suppress(OSError, ValueError):
                return int(Path(f"/proc/{parent}/task/{parent}/children").read_text())
        return None


class Engine:
    def __init__(self, processes: Processes) -> None:
        assert not run("ip", "route"), "the tests need a network namespace of their own; scripts/programs.sh creates one"
        run("ip", "link", "add", "name", _BRIDGE, "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/16", "dev", _BRIDGE)
        self._processes = processes
        self._lock = threading.Lock()
        self._sandbox_count = 0
        self._root = processes.directory / "root"
        self._etc = processes.directory / "etc"
        self._root.mkdir()
        self._etc.mkdir()
        (self._etc / "nsswitch.conf").write_text("hosts: files\n")
        (self._etc / "host.conf").write_text("multi on\n")
        (self._etc / "hosts").touch()
        for path in (self._etc, *self._etc.iterdir()):
            path.chmod(0o755)

    def close(self) -> None:
        run("ip", "link", "delete", _BRIDGE)

    def publish(self, hosts: Sequence[tuple[str, str]]) -> None:
        """Sets the addresses and names that containers can resolve."""
        text = "".join(f"{address} {name}\n" for address, name in [("127.0.0.1", "localhost"), *hosts])
        with (self._etc / "hosts.new").open("w") as file:
            os.fchmod(file.fileno(), 0o644)
            file.write(text)
        (self._etc / "hosts.new").replace(self._etc / "hosts")

    def sandbox(self, name: str) -> Sandbox:
        """Creates a network namespace. As on Kubernetes, a pod that is created again gets a new address."""
        with self._lock:
            self._sandbox_count += 1
            number = self._sandbox_count
            script = f"hostname {name} && echo ready && exec sleep infinity"
            holder = self._processes.start(f"{name}-sandbox", "unshare", "--net", "--uts", "sh", "-c", script)
        holder.wait_for("a network namespace", holder.lines)
        address, pid = f"10.244.1.{number}", str(holder.child.pid)
        run("ip", "link", "add", "name", f"veth{number}", "master", _BRIDGE, "up", "type", "veth", "peer", "name", "eth0", "netns", pid)
        setup = f"link set lo up\nlink set eth0 up\naddress add {address}/16 dev eth0\n"
        run("nsenter", f"--target={pid}", "--net", "ip", "-batch", "-", stdin=setup)
        return Sandbox(name, address, holder)

    def start(
        self,
        sandbox: Sandbox,
        command: Sequence[str],
        env: Mapping[str, str],
        mounts: Sequence[Mount],
        ids: Sequence[int],
        cwd: str,
        capabilities: Sequence[str] = (),
    ) -> Container:
        """Starts a command on a read-only root. `ids` are its user, its group, and a further group. Only root gets the `capabilities`."""
        user, group, further_group = ids
        variables = [word for instruction, arguments in stages()[-1] if instruction == "ENV" for word in shlex.split(arguments)]
        variables += [f"{name}={value}" for name, value in {"PATH": PATH, **env}.items()]
        as_user = ["env", "--ignore-environment", f"--chdir={cwd}", *variables, "setpriv", f"--reuid={user}", f"--regid={group}"]
        as_user += [
            f"--groups={further_group}",
            "--no-new-privs",
            "--bounding-set=-all" + "".join(f",+{name.lower()}" for name in capabilities),
        ]
        script = [*self._mount_root(mounts), ["exec", "chroot", str(self._root), *as_user, *command]]
        enter = ["nsenter", f"--target={sandbox.holder.child.pid}", "--net", "--uts"]
        isolate = ["unshare", "--mount", "--pid", "--kill-child"]
        with self._lock:
            process = self._processes.start(sandbox.name, *enter, *isolate, "sh", "-ec", "\n".join(map(shlex.join, script)))
        return Container(process, as_user)

    def _mount_root(self, mounts: Sequence[Mount]) -> list[list[str]]:
        root = str(self._root)

        def bind(mount: Mount) -> list[list[str]]:
            target = root + mount.target
            create = ["mkdir", "-p", target] if mount.source.is_dir() else ["install", "-D", "/dev/null", target]
            return [create, ["mount", "--bind", "-o", "ro" if mount.read_only else "rw", str(mount.source), target]]

        system = [Mount(Path(path), path) for path in ("/usr", "/bin", "/lib", "/lib64", "/dev/null") if Path(path).exists()]
        # The whole directory is mounted, so that `publish` can replace a file in it.
        shared = Mount(self._etc, "/etc/shared")
        return [
            ["umask", "022"],
            ["mount", "-t", "tmpfs", "-o", "mode=755", "root", root],
            *(line for mount in system for line in bind(mount)),
            ["mount", "-t", "tmpfs", "-o", "mode=755", "local", f"{root}/usr/local"],
            *(line for mount in (shared, *mounts) for line in bind(mount)),
            ["ln", "-s", "shared/hosts", "shared/host.conf", "shared/nsswitch.conf", f"{root}/etc"],
            ["mount", "--mkdir", "-t", "proc", "proc", f"{root}/proc"],
            ["mount", "-o", "remount,ro", root],
        ]
