"""A real control plane of Kubernetes: etcd, API server, scheduler and controllers, on loopback."""

from __future__ import annotations

import http.client
import json
import os
import secrets
import ssl
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives import serialization
from services import installation

from replicated_exchange.exchange.folders.certificates import issue, make_authority, save
from replicated_exchange.harness.deadlines import scaled

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy" / "helm" / "exchange"
HOST, API_PORT, ETCD_PORT = "127.0.0.1", 6443, 2379
"""The ports are free, because the lab has a network namespace of its own."""
TURN_S = 0.5
CONTROLLERS = (
    "statefulset,disruption,persistentvolume-binder,endpointslice,serviceaccount,"
    "horizontalpodautoscaling"
)
HASTY_AUTOSCALER = " ".join(
    f"--horizontal-pod-autoscaler-{each}=1s"
    for each in ("sync-period", "downscale-stabilization", "cpu-initialization-period")
)


def until(fact: Callable[[], Any], what: str, explain: Callable[[], str] = str) -> Any:
    """Wait for a fact, and return it."""
    deadline_s = time.monotonic() + scaled(90.0)
    while not (found := fact()):
        assert time.monotonic() < deadline_s, f"not in time: {what}\n{explain()}"
        time.sleep(TURN_S)
    return found


def run(folder: Path, *words: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run helm, kubectl or a script. They know no cluster but that of `folder`, and no proxy."""
    programs = installation.installed(installation.KUBERNETES) / "bin"
    variables = {
        "PATH": f"{programs}:{os.defpath}",
        "HOME": str(folder),
        "KUBECONFIG": str(folder / "kubeconfig"),
    }
    return subprocess.run(
        [str(word) for word in words],
        env=variables,
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
        timeout=scaled(300.0),
    )


class ControlPlane:
    """It has machines and volumes, but no kubelet."""

    def __init__(self, folder: Path, own_address: str) -> None:
        self.folder = folder
        self._own_address = own_address
        self._token = secrets.token_hex(16)
        self._processes: list[subprocess.Popen[bytes]] = []
        authority = make_authority()
        save(authority, folder, "ca")
        save(issue(authority, "localhost", serves_members=True), folder, "server")
        tls = ssl.create_default_context(cafile=folder / "ca.pem")
        self._link = http.client.HTTPSConnection(HOST, API_PORT, context=tls)
        self._lock = threading.Lock()
        (folder / "accounts.pub").write_bytes(
            authority.private_key.public_key().public_bytes(
                serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
            )
        )
        (folder / "tokens").write_text(f"{self._token},lab,lab,system:masters\n")
        server = {"server": f"https://{HOST}:{API_PORT}", "certificate-authority": "ca.pem"}
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "lab", "cluster": server}],
            "users": [{"name": "lab", "user": {"token": self._token}}],
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
            "current-context": "lab",
        }
        (folder / "kubeconfig").write_text(json.dumps(kubeconfig))
        (folder / "kubeconfig").chmod(0o600)

    def start(self) -> None:
        etcd = f"http://{HOST}:{ETCD_PORT}"
        self._start(
            "etcd",
            f"--data-dir=etcd --listen-client-urls={etcd} --advertise-client-urls={etcd} "
            f"--listen-peer-urls=http://{HOST}:{ETCD_PORT + 1} --unsafe-no-fsync",
        )
        self._start(
            "kube-apiserver",
            f"--etcd-servers={etcd} --bind-address={HOST} --secure-port={API_PORT} "
            f"--advertise-address={self._own_address} --endpoint-reconciler-type=none "
            "--tls-cert-file=server.pem --tls-private-key-file=server.key --token-auth-file=tokens "
            "--service-account-key-file=accounts.pub --service-account-signing-key-file=ca.key "
            "--service-account-issuer=https://localhost --service-cluster-ip-range=10.96.0.0/16 "
            "--disable-admission-plugins=TaintNodesByCondition "
            "--enable-priority-and-fairness=false --watch-cache=false --profiling=false",
        )
        until(self._is_ready, "the API server is ready", self.logs)
        shared = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --kube-api-qps=500"
        self._start("kube-scheduler", shared)
        self._start(
            "kube-controller-manager",
            f"{shared} --controllers={CONTROLLERS} --pvclaimbinder-sync-period=1s "
            f"--flex-volume-plugin-dir=plugins {HASTY_AUTOSCALER}",
        )

    def close(self) -> None:
        self._link.close()
        for process in reversed(self._processes):
            process.kill()
            process.wait()

    def logs(self) -> str:
        return "\n".join(path.read_text()[-1500:] for path in self.folder.glob("*.log"))

    def request(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """The status and the JSON of an answer. PATCH is a merge patch."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        with self._lock:
            try:
                self._link.request(
                    method, path, None if body is None else json.dumps(body), headers
                )
                answer = self._link.getresponse()
                data = answer.read()
            except BaseException:
                self._link.close()  # the next request connects again
                raise
        return answer.status, json.loads(data) if data.startswith(b"{") else data

    def items(self, path: str) -> dict[str, Any]:
        """The objects of a list, by name."""
        status, found = self.request("GET", path)
        assert status == 200, found
        return {each["metadata"]["name"]: each for each in found["items"]}

    def create(self, path: str, name: str, labels: Any = None, **fields: Any) -> None:
        body = {"metadata": {"name": name, "labels": labels}, **fields}
        status, answer = self.request("POST", path, body)
        assert status == 201, answer

    def add_namespace(self, name: str, level: str = "restricted") -> None:
        """Its pods must meet this Pod Security Standard."""
        labels = {f"pod-security.kubernetes.io/{mode}": level for mode in ("enforce", "warn")}
        self.create("/api/v1/namespaces", name, labels)

    def add_machine(self, name: str) -> None:
        room = {"cpu": "16", "memory": "64Gi", "pods": "110"}
        status = {"capacity": room, "conditions": [{"type": "Ready", "status": "True"}]}
        self.create("/api/v1/nodes", name, {"kubernetes.io/hostname": name}, status=status)

    def add_volumes(self, count: int) -> None:
        for number in range(count):
            spec = {
                "capacity": {"storage": "100Gi"},
                "accessModes": ["ReadWriteOnce"],
                "hostPath": {"path": str(self.folder / "volumes" / str(number))},
            }
            self.create("/api/v1/persistentvolumes", f"volume-{number}", spec=spec)

    def output(self, *words: object, stdin: str = "") -> str:
        """The output of helm, kubectl or a script, which must succeed without a warning."""
        done = run(self.folder, *words, stdin=stdin)
        assert (done.returncode, done.stderr) == (0, ""), done.stdout[-2000:] + done.stderr
        return done.stdout

    def _start(self, program: str, options: str) -> None:
        path = installation.installed(installation.KUBERNETES) / "bin" / program
        kept = {name: os.environ[name] for name in ("EXCHANGE_TEST_OWNER",) if name in os.environ}
        with (self.folder / f"{program}.log").open("wb") as log:
            self._processes.append(
                subprocess.Popen(
                    [path, *options.split()],
                    cwd=self.folder,
                    env=kept | {"GOGC": "400"},
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
            )

    def _is_ready(self) -> bool:
        assert all(each.poll() is None for each in self._processes), self.logs()
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError:
            return False
