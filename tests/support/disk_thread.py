"""The thread of cluster/machine/write_behind.py, which all tests of a process share."""

from __future__ import annotations

from replicated_exchange.cluster.machine import write_behind
from replicated_exchange.cluster.machine.system import real
from replicated_exchange.harness.deadlines import scaled


def wait_for_disk_jobs() -> None:
    """Return when the thread holds no descriptor of its own."""
    deadline_s = real.monotonic() + scaled(60)
    while write_behind._worker.jobs:
        assert real.monotonic() < deadline_s, "the thread write-behind does not finish its jobs"
        real.sleep(0.01)
