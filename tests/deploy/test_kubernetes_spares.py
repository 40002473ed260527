"""The chart with `spares` on a real control plane: where the scheduler puts the pods."""

from __future__ import annotations

import tempfile
from base64 import b64decode
from collections import defaultdict
from contextlib import closing
from pathlib import Path

import pytest
from kubernetes_lab import CHART, ControlPlane, until

from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.machines import EDGE, Machines

pytestmark = [pytest.mark.services, pytest.mark.long, pytest.mark.xdist_group("kubernetes")]

API = "/api/v1/namespaces/trading"
DROP_COPY = '[[drop_copy_sessions]]\ncomp_id = "RISK1"\nsessions = ["*"]\n'


def test_an_upgrade_to_spares_leaves_no_client_on_one_machine() -> None:
    with (
        tempfile.TemporaryDirectory() as folder,
        closing(ControlPlane(Path(folder), Machines.host(EDGE))) as plane,
    ):
        file = write_exchange_folder(plane.folder / "venue", tls=True, for_members=True)
        file.write_text(file.read_text() + DROP_COPY)
        plane.start()
        plane.add_namespace("trading")
        plane.add_volumes(25)
        for name in "abc":
            plane.add_machine(name)

        def helm(verb: str, values: str, count: int) -> dict:
            """No pod ever becomes ready here, as a waiting spare does not."""
            given = f"--set-file=configuration={file}", f"--set=fix.replicas=2,{values}"
            plane.output("helm", verb, "venue", CHART, "--namespace=trading", "--wait", *given)

            def placed() -> dict | None:
                pods = plane.items(f"{API}/pods")
                is_done = sum("nodeName" in each["spec"] for each in pods.values()) == count
                return pods if is_done else None

            return until(placed, "all pods are placed", plane.logs)

        before = helm("install", "spares=false", 14)
        pods = helm("upgrade", "spares=true", 21)
        for name, pod in before.items():
            assert pods[name]["metadata"]["uid"] == pod["metadata"]["uid"], "none has restarted"

        secret = plane.items(f"{API}/secrets")["venue-configuration"]
        (path := plane.folder / "of-pods.toml").write_bytes(
            b64decode(secret["data"]["exchange.toml"])
        )
        machines = defaultdict(set)
        for process in load(path).processes():
            pod = pods[process.http.host.partition(".")[0]]
            assert ("--spare" in pod["spec"]["containers"][0]["args"]) == process.is_spare
            group = process.kind.name, process.number if process.kind is FIX else 0
            machines[group].add(pod["spec"]["nodeName"])
        assert [group for group, found in machines.items() if len(found) < 2] == []

        services = plane.items(f"{API}/services")
        for name, wanted in (
            ("gateway-fix-2", {"gateway-fix-2", "gateway-fix-spare-2"}),
            ("gateway-drop-copy", {"gateway-drop-copy-1", "gateway-drop-copy-spare-1"}),
            ("marketdata", {"marketdata-1", "marketdata-2"}),
        ):
            selector = services[f"venue-{name}"]["spec"]["selector"].items()
            found = (
                each for each, pod in pods.items() if selector <= pod["metadata"]["labels"].items()
            )
            assert {each.removeprefix("venue-") for each in found} == wanted
        budgets = plane.items("/apis/policy/v1/namespaces/trading/poddisruptionbudgets")
        assert "venue-gateway-fix" not in budgets, "its waiting pods would block each eviction"
