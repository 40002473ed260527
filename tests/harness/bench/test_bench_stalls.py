"""`exchange dev bench stalls` measures on a real exchange, and fails above its limit.
`make bench-smoke` runs all its scenarios."""

import json
import subprocess

import pytest

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.processes


def bench(*options: str) -> subprocess.CompletedProcess:
    line = [*run_module("replicated_exchange"), "bench", "stalls", *options]
    return subprocess.run(line, capture_output=True, text=True, timeout=scaled(120), check=False)


@pytest.mark.long
def test_a_wait_above_the_limit_fails_the_run():
    only = "--only", "mass-cancel,stop-chain"
    done = bench("--orders", "10000", *only, "--limit-ms", "0.1", "--json")
    facts = json.loads(done.stdout)
    assert (done.returncode, list(facts["scenarios"])) == (1, ["stop-chain", "mass-cancel"])
    for result in facts["scenarios"].values():
        assert result.keys() == {"seconds", "wait_ms", "wait_cpu_ms", "probes"}
    assert [each.endswith("the limit is 0.1 ms") for each in facts["problems"]] == [True, True]


def test_an_unknown_scenario_is_refused_with_the_list_of_all():
    done = bench("--only", "hash,sweep")
    assert done.returncode == 2
    assert "there is no scenario 'sweep'. --only takes: nothing, bulk-load, hash" in done.stderr
