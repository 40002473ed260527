"""What the whole machine has written during a load, and the time that its host has taken away."""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.harness.bench.figures import Facts

STOLEN_SHARE_MAX: Final = 0.05
"""A run from which the host of a virtual machine has taken more does not count."""
REPEATS_MAX: Final = 2
"""Such a run is repeated so often. The last one counts, and shows its `stolen_share`."""
_STEAL: Final = 7
"""The place among the times of /proc/stat. The later ones are parts of the earlier ones."""


class MachineUse(NamedTuple):
    """Counters since the start of the machine."""

    ticks: int
    stolen_ticks: int
    written_bytes: int


def machine_use(own_bytes: int, proc: Path = Path("/proc")) -> MachineUse:
    """The present counters, without the `own_bytes` that the clients have recorded."""
    times = [int(word) for word in (proc / "stat").read_text().split()[1 : _STEAL + 2]]
    counters = dict(line.split() for line in (proc / "vmstat").read_text().splitlines())
    return MachineUse(sum(times), times[_STEAL], 1024 * int(counters["pgpgout"]) - own_bytes)


def use_between(before: MachineUse, after: MachineUse, requests: int) -> Facts:
    ticks, stolen, written = (late - early for early, late in zip(before, after, strict=True))
    return {
        "stolen_share": round(stolen / max(1, ticks), 4),
        "written_bytes_per_order": max(0, written) // max(1, requests),
    }


def is_disturbed(run: Facts) -> bool:
    return bool(run.get("stolen_share", 0) > STOLEN_SHARE_MAX)
