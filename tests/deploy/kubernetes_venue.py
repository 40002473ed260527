"""A release of the chart on the control plane, with its pods."""

from __future__ import annotations

import csv
import json
import ssl
import urllib.request
from base64 import b64decode
from typing import Any

from kubelet_stand_in import Kubelet, Pod
from kubernetes_lab import CHART, ROOT, ControlPlane, until

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.machines import EDGE, Machines

NAMESPACE = "trading"
API = f"/api/v1/namespaces/{NAMESPACE}"
MEMBER = Address(Machines.host(EDGE), 6000)
SLOW_HEARTBEATS = {"cluster.heartbeat_ms": "100", "cluster.suspect_after_ms": "1000"}
"""With the defaults, nodes that wait for the other pods take a large part of the test's CPU."""
NODES = ("node-1", "node-2", "node-3")


class Venue:
    """The release `venue`, installed as the guide does it."""

    def __init__(self, plane: ControlPlane, kubelet: Kubelet, running: set[str]) -> None:
        self.plane, self.kubelet, self.running = plane, kubelet, running
        self.file = write_exchange_folder(
            plane.folder / "venue",
            changes={
                "addresses.feed_receivers": f'["{MEMBER}"]',
                "tls.operator": '"olga"',
                **SLOW_HEARTBEATS,
            },
            tls=True,
            for_members=True,
            with_pages=True,
        )
        with (self.file.parent / "passwords.csv").open() as rows:
            self.passwords = {row["name"]: row["password"] for row in csv.DictReader(rows)}
        self.values = ["ouch.replicas=1", "operators={bob}", "postTrade.secrets={database}"]
        self.values += ["kyc.webhookSecretName=kyc", "kyc.personalData.enabled=true"]

    def helm_words(self, verb: str, *values: str) -> list[object]:
        sets = (f"--set={each}" for each in (*self.values, *values))
        given = f"--set-file=configuration={self.file}"
        return ["helm", verb, "venue", CHART, f"--namespace={NAMESPACE}", given, *sets]

    def upgrade(self, *values: str) -> None:
        self.values += values
        print(self.plane.output(*self.helm_words("upgrade")))

    def roll(self, *words: str) -> list[str]:
        verb = (
            *run_module("replicated_exchange"),
            "roll",
            "--kubernetes=venue",
            f"--namespace={NAMESPACE}",
        )
        print(text := self.plane.output("env", f"PYTHONPATH={ROOT}", *verb, "--all", *words))
        return [line.partition(":")[0] for line in text.splitlines()]

    def pod(self, name: str) -> Pod:
        return self.kubelet.pods[f"venue-{name}"]

    def until(self, fact: Any, what: str) -> Any:
        def checked() -> Any:
            assert not self.kubelet.problems, "\n".join(self.kubelet.problems)
            return fact()

        def logs() -> str:
            waiting = (pod for pod in self.kubelet.pods.values() if not pod.is_ready)
            return "\n".join(f"{pod.name}:\n{pod.log()[-1500:]}" for pod in waiting)

        return until(checked, what, logs)

    def ready(self) -> set[str]:
        pods = self.plane.items(f"{API}/pods")
        return {
            name.removeprefix("venue-")
            for name, pod in self.kubelet.pods.items()
            if pod.is_ready
            and name in pods
            and pod.uid == pods[name]["metadata"]["uid"]
            and "deletionTimestamp" not in pods[name]["metadata"]
        }

    def wait_until_whole(self) -> None:
        def is_whole() -> bool:
            started = sum(pod.is_ready for pod in self.kubelet.pods.values())
            return started == len(self.running) and self.ready() == self.running

        self.until(is_whole, "all pods are ready")

    def command(self, pod: str, *words: str, stdin: str = "") -> str:
        done = self.pod(pod).execute("exchange", *words, stdin=stdin)
        print(f"{pod}$ exchange {' '.join(words)}\n{done.stderr}{done.stdout}")
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def get(self, pod: str, port: int, path: str, **request: Any) -> Any:
        """Ports with TLS are asked for under the name of their Service."""
        scheme = "https" if port == 8080 else "http"
        tls = self.tls()
        tls.check_hostname = False
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls)
        )
        url = f"{scheme}://{self.pod(pod).address}:{port}{path}"
        return opener.open(urllib.request.Request(url, **request), timeout=scaled(10.0))

    def leader(self) -> str:
        def found() -> str | None:
            for name in set(NODES) & self.ready():
                if json.load(self.get(name, 7201, "/status"))["role"] == "leader":
                    return name
            return None

        return self.until(found, "a node leads")

    def evict(self, name: str) -> int:
        body = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": f"venue-{name}"},
        }
        return self.plane.request("POST", f"{API}/pods/venue-{name}/eviction", body)[0]

    def secrets(self) -> dict[str, Any]:
        found = self.plane.items(f"{API}/secrets")
        return {name: each["data"] for name, each in found.items() if name.startswith("venue-")}

    def tls(self) -> ssl.SSLContext:
        authority = self.secrets()["venue-authority"]["tls.crt"]
        return ssl.create_default_context(cadata=b64decode(authority).decode())

    def wait_for_equal_hashes(self) -> None:
        def are_equal() -> bool:
            return self.pod("node-1").execute("exchange", "hash").returncode == 0

        self.until(are_equal, "the nodes have one state")
