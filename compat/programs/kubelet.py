"""A stand-in for the kubelet, the scheduler, the storage driver and DNS. It runs the pods of an API server, and reports their status.

It implements only what the Helm chart uses: one container per pod, init containers, sidecars, HTTP probes, preStop, secrets and claims.
Services resolve to their pods. Each pod has a node of its own, unless it names one. All nodes share their hostPath volumes.
"""

import base64
import contextlib
import json
import os
import re
import shlex
import shutil
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections import deque
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from apiserver import ApiServer
from image import stages
from processes import Process
from sandboxes import Container, Engine, Mount, Sandbox

_POLL_SECONDS = 0.3
_RESTART_SECONDS = 2


class Probe:
    """An HTTP probe, with the period, timeout and threshold of its specification."""

    def __init__(self, container: Any, kind: str, address: str) -> None:
        self._spec = container.get(kind)
        self._due = time.monotonic() + (self._spec or {}).get("initialDelaySeconds", 0)
        self._failure_count = 0
        self.passed = self._spec is None
        self.failed = False
        if self._spec:
            get = self._spec["httpGet"]
            ports = {port["name"]: port["containerPort"] for port in container["ports"]}
            self._url = f"{get['scheme'].lower()}://{address}:{ports.get(get['port'], get['port'])}{get['path']}"

    def run_if_due(self) -> None:
        if not self._spec or time.monotonic() < self._due:
            return
        self._due = time.monotonic() + self._spec["periodSeconds"]
        # The kubelet does not verify certificates either.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        try:
            urllib.request.urlopen(self._url, timeout=self._spec["timeoutSeconds"], context=tls).close()
            self._failure_count, self.passed = 0, True
        except OSError:
            self._failure_count += 1
        self.failed = self._failure_count >= self._spec["failureThreshold"]
        self.passed = self.passed and not self.failed


class Pod:
    """Runs one pod until it is deleted."""

    def __init__(self, api: ApiServer, engine: Engine, directory: Path, images: Mapping[str, Mount], pod: Any) -> None:
        self._api, self._engine, self._directory, self._images = api, engine, directory, images
        self.metadata, self.spec = pod["metadata"], pod["spec"]
        (self._container,) = self.spec["containers"]
        self._namespace = f"/api/v1/namespaces/{self.metadata['namespace']}"
        self._path = f"{self._namespace}/pods/{self.metadata['name']}"
        self._reported: tuple[str, bool] | None = None
        self.address: str | None = None
        self.ready = False
        self.deleted = threading.Event()
        self.node = _named_node(self.spec) or f"node-{self.metadata['uid']}"
        # On a dead node, nothing restarts the pod or confirms its deletion.
        self.is_on_dead_node = False
        # One process for each start of the container.
        self.runs: list[Process] = []
        # They start once, and run until the pod ends.
        self.sidecars: list[Process] = []

    def run(self) -> None:
        assert not self.spec["enableServiceLinks"]
        if (volumes := self._wait_for_volumes()) is not None:
            binding = {"metadata": {"name": self.metadata["name"]}, "target": {"name": self.node}}
            with _ignore(404, 409):
                self._api.request("POST", f"{self._path}/binding", binding)
            sandbox = self._engine.sandbox(self.metadata["name"])
            self.address = sandbox.address
            code = 0
            for spec in (*self.spec.get("initContainers", []), self._container):
                if spec.get("restartPolicy") == "Always":
                    self.sidecars.append(self._start_container(spec, sandbox, volumes).process)
                else:
                    code = code or self._run_container(spec, sandbox, volumes)
            while self.spec["restartPolicy"] == "Always" and not self.is_on_dead_node and not self.deleted.wait(_RESTART_SECONDS):
                code = self._run_container(self._container, sandbox, volumes)
            self.address = None
            for process in (*self.sidecars, sandbox.holder):
                process.kill()
            if not self.is_on_dead_node:
                self._report("Succeeded" if code == 0 else "Failed", ready=False)

    def kill_node(self) -> None:
        self.is_on_dead_node = True
        self.runs[-1].kill()

    def remove(self) -> None:
        with _ignore(404, 409):
            self._api.request("DELETE", self._path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})

    def _start_container(self, spec: Any, sandbox: Sandbox, volumes: Mapping[str, Path]) -> Container:
        env = self._env(spec)
        entrypoint = spec.get("command") or json.loads(dict(stages()[-1])["ENTRYPOINT"])
        command = [_expand(word, env) for word in entrypoint + spec.get("args", [])]
        mounts = [Mount(volumes[mount["name"]], mount["mountPath"], mount.get("readOnly", False)) for mount in spec.get("volumeMounts", [])]
        mounts.append(self._images.get(spec["image"]) or program("tenure"))
        security = self.spec["securityContext"] | spec.get("securityContext", {})
        assert security["runAsUser"] != 0 or not security.get("runAsNonRoot")
        ids = [security["runAsUser"], security.get("runAsGroup", 0), security.get("fsGroup", 0)]
        capabilities = security.get("capabilities", {}).get("add", [])
        return self._engine.start(sandbox, command, env, mounts, ids, spec.get("workingDir", "/"), capabilities)

    def _run_container(self, spec: Any, sandbox: Sandbox, volumes: Mapping[str, Path]) -> int:
        container = self._start_container(spec, sandbox, volumes)
        self.runs.append(container.process)
        startup, readiness, liveness = (Probe(spec, f"{x}Probe", sandbox.address) for x in ("startup", "readiness", "liveness"))
        while not self.deleted.wait(_POLL_SECONDS) and container.process.running() and not (startup.failed or liveness.failed):
            for probe in (readiness, liveness) if startup.passed else (startup,):
                probe.run_if_due()
            if self._offer_exec(container):
                self._report("Running", ready=startup.passed and readiness.passed)
        deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
        with contextlib.suppress(subprocess.TimeoutExpired):
            if "lifecycle" in spec and (prefix := container.exec_prefix()):
                subprocess.run([*prefix, *spec["lifecycle"]["preStop"]["exec"]["command"]], timeout=deadline - time.monotonic())
            container.terminate()
            container.process.child.wait(deadline - time.monotonic())
        container.process.kill()
        self._report("Running", ready=False)
        return container.process.wait()

    def _offer_exec(self, container: Container) -> bool:
        """Writes the script that replaces `kubectl exec`. Returns whether the container has started."""
        if not (prefix := container.exec_prefix()):
            return False
        script = self._directory / f"exec-{self.metadata['name']}"
        draft = self._directory / f"draft-{self.metadata['uid']}"
        # On a busy machine, commands can take longer than their default timeout.
        draft.write_text(f'exec {shlex.join(prefix)} env TENURE_COMMAND_TIMEOUT=60s "$@"\n')
        draft.replace(script)
        return True

    def _report(self, phase: str, ready: bool) -> None:
        self.ready = ready
        while self._reported != (phase, ready):
            pod = self._get("pods", self.metadata["name"])
            if not pod or pod["metadata"]["uid"] != self.metadata["uid"]:
                return
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            pod["status"].update(phase=phase, conditions=[{"type": "Ready", "status": str(ready), "lastTransitionTime": now}])
            if self.address:
                pod["status"].update(podIP=self.address, podIPs=[{"ip": self.address}])
            with _ignore(404, 409):
                self._api.request("PUT", f"{self._path}/status", pod)
                self._reported = (phase, ready)

    def _env(self, spec: Any) -> dict[str, str]:
        env: dict[str, str] = {}
        for source in spec.get("envFrom", []):
            secret = self._get("secrets", source["secretRef"]["name"])
            env |= {name: base64.b64decode(value).decode() for name, value in secret["data"].items()}
        for variable in spec.get("env", []):
            name, source = variable["name"], variable.get("valueFrom", {})
            if not source:
                env[name] = _expand(variable["value"], env)
            elif field := source.get("fieldRef"):
                fields = {**self.metadata, "status.podIP": self.address, "spec.nodeName": self.node}
                env[name] = fields[field["fieldPath"].removeprefix("metadata.")]
            elif key := source.get("secretKeyRef"):
                env[name] = base64.b64decode(self._get("secrets", key["name"])["data"][key["key"]]).decode()
            elif config_map := self._get("configmaps", source["configMapKeyRef"]["name"]):
                env[name] = config_map["data"][source["configMapKeyRef"]["key"]]
            else:
                assert source["configMapKeyRef"]["optional"]
        return env

    def _wait_for_volumes(self) -> dict[str, Path] | None:
        volumes = self.spec.get("volumes", [])
        while not self.deleted.is_set():
            paths = {volume["name"]: path for volume in volumes if (path := self._volume(volume))}
            if len(paths) == len(volumes):
                return paths
            self.deleted.wait(_POLL_SECONDS)
        return None

    def _volume(self, volume: Any) -> Path | None:
        """Returns the directory of a volume, unless its claim or secret is missing."""
        if claim := volume.get("persistentVolumeClaim"):
            return self._claim(claim["claimName"])
        if host_path := volume.get("hostPath"):
            assert host_path["type"] == "DirectoryOrCreate"
            on_host = self._directory / "host" / str(host_path["path"]).lstrip("/")
            on_host.mkdir(parents=True, exist_ok=True)
            on_host.chmod(0o755)
            return on_host
        directory = self._directory / f"{self.metadata['uid']}-{volume['name']}"
        directory.mkdir(exist_ok=True)
        if "emptyDir" in volume:
            self._give_to_group(directory, 0o2777)
            return directory
        spec = volume.get("secret") or volume["projected"]
        self._give_to_group(directory, 0o755)
        for source in [source["secret"] for source in spec["sources"]] if "sources" in spec else [{"name": spec["secretName"]}]:
            if not (secret := self._get("secrets", source["name"])):
                return None
            for item in source.get("items") or [{"key": key, "path": key} for key in secret["data"]]:
                (directory / item["path"]).write_bytes(base64.b64decode(secret["data"][item["key"]]))
                self._give_to_group(directory / item["path"], spec["defaultMode"])
        return directory

    def _claim(self, name: str) -> Path | None:
        """Binds a claim when the first pod needs it, as most storage classes do."""
        claim = self._get("persistentvolumeclaims", name)
        if not claim or "deletionTimestamp" in claim["metadata"]:
            return None
        directory = self._directory / str(claim["metadata"]["uid"])
        (directory / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
        self._give_to_group(directory, 0o2775)
        with _ignore(404, 409):
            self._api.request("PUT", f"{self._namespace}/persistentvolumeclaims/{name}/status", {**claim, "status": {"phase": "Bound"}})
            return directory
        return None

    def _give_to_group(self, path: Path, mode: int) -> None:
        os.chown(path, 0, self.spec["securityContext"].get("fsGroup", 0))
        path.chmod(mode)

    def _get(self, kind: str, name: str) -> Any:
        with _ignore(404):
            return self._api.request("GET", f"{self._namespace}/{kind}/{name}")
        return None


class Kubelet:
    def __init__(self, api: ApiServer, engine: Engine, directory: Path) -> None:
        self._api, self._engine, self.directory = api, engine, directory
        directory.mkdir()
        # The programs of images. All other images have the `tenure` under test.
        self.images: dict[str, Mount] = {}
        self.domain = "cluster.local"
        # Pods see each change of DNS this much later, which is the worst that a cache can do.
        self.dns_cache_seconds = 0
        self._pods: dict[str, Pod] = {}
        self._closed = threading.Event()
        self._threads = ThreadPoolExecutor(64)
        self._tasks = [self._threads.submit(self._follow)]

    def pod(self, name: str) -> Pod:
        """The latest pod with this name."""
        return [pod for pod in list(self._pods.values()) if pod.metadata["name"] == name][-1]

    def pods(self, label: str, value: str) -> list[Pod]:
        """All pods that have had this label, oldest first."""
        return [pod for pod in list(self._pods.values()) if pod.metadata.get("labels", {}).get(label) == value]

    def volume(self, namespace: str, claim: str) -> Path:
        uid: str = self._api.request("GET", f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{claim}")["metadata"]["uid"]
        return self.directory / uid

    def close(self) -> None:
        """Stops all pods, and raises the first error of a thread."""
        self._closed.set()
        self._tasks[0].exception()
        for pod in self._pods.values():
            pod.deleted.set()
            for process in pod.runs:
                process.kill()
        self._threads.shutdown()
        for task in self._tasks:
            task.result()

    def _follow(self) -> None:
        answers: deque[tuple[float, list[tuple[str, str]]]] = deque()
        while not self._closed.wait(_POLL_SECONDS):
            listed = {pod["metadata"]["uid"]: pod for pod in self._api.items("/api/v1/pods")}
            for uid, pod in listed.items():
                if uid not in self._pods:
                    self._pods[uid] = Pod(self._api, self._engine, self.directory, self.images, pod)
                    self._tasks.append(self._threads.submit(self._run, self._pods[uid]))
            for uid, pod in self._pods.items():
                if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                    pod.deleted.set()
            answers.append((time.monotonic(), [host for service in self._api.items("/api/v1/services") for host in self._hosts(service)]))
            while answers and answers[0][0] + self.dns_cache_seconds <= time.monotonic():
                self._engine.publish(answers.popleft()[1])

    def _run(self, pod: Pod) -> None:
        pod.run()
        pod.deleted.wait()
        if not pod.is_on_dead_node:
            pod.remove()

    def _hosts(self, service: Any) -> list[tuple[str, str]]:
        name, namespace, spec = service["metadata"]["name"], service["metadata"]["namespace"], service["spec"]
        hosts = []
        for pod in self._pods.values():
            selected = "selector" in spec and spec["selector"].items() <= pod.metadata.get("labels", {}).items()
            if selected and (address := pod.address) and (pod.ready or spec.get("publishNotReadyAddresses")):
                hosts.append((address, f"{name}.{namespace}.svc"))
                if spec["clusterIP"] == "None" and pod.spec.get("subdomain") == name:
                    hosts.append((address, f"{pod.spec['hostname']}.{name}.{namespace}.svc.{self.domain}"))
        return hosts


def program(name: str, path: Path | None = None) -> Mount:
    """The program of an image. By default, it is the one on the PATH."""
    return Mount(Path(path or shutil.which(name) or name).resolve(strict=True), f"/usr/local/bin/{name}")


def _named_node(spec: Any) -> str | None:
    """The controller for DaemonSets names the node in an affinity."""
    required = spec.get("affinity", {}).get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution", {})
    names = (field["values"][0] for term in required.get("nodeSelectorTerms", []) for field in term.get("matchFields", []))
    return next(names, None)


def _expand(text: str, env: dict[str, str]) -> str:
    """Replaces $(NAME) and $$ as Kubernetes does. Unknown names stay."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda found: "$" if found[0] == "$$" else env.get(found[1], found[0]), text)


@contextlib.contextmanager
def _ignore(*statuses: int) -> Iterator[None]:
    try:
        yield
    except urllib.error.HTTPError as error:
        if error.code not in statuses:
            raise
