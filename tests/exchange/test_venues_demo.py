"""`exchange demo --venues` with its three exchanges."""

import json
import subprocess

import pytest

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.harness.deadlines import scaled


@pytest.mark.long
@pytest.mark.processes
def test_an_order_is_filled_at_three_exchanges(tmp_path):
    line = [
        *run_module("replicated_exchange"),
        "demo",
        "--venues",
        "--json",
        "--dir",
        str(tmp_path),
    ]
    done = subprocess.run(line, capture_output=True, text=True, timeout=scaled(240), check=False)
    assert done.returncode == 0, done.stderr
    fills = json.loads(done.stdout)["fills"]
    assert sorted((each["venue"], each["quantity"], each["price"]) for each in fills) == [
        ("HOME", 100, "100.02"),
        ("NORTH", 200, "100.01"),
        ("SOUTH", 200, "100.03"),
    ]
