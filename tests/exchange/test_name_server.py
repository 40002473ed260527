"""Processes go on when nobody can tell them where a host is."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.machines import missing

LAB = Path(__file__).with_name("name_server_lab.py")


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.skipif(missing() is not None, reason=str(missing()))
def test_trading_goes_on_when_a_node_is_gone_and_the_name_server_hangs() -> None:
    namespaces = ["unshare", "--net", "--mount"]
    done = subprocess.run(
        [*namespaces, sys.executable, str(LAB)],
        capture_output=True, text=True, timeout=scaled(180), check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
