"""Percentiles, and a description of the machine."""

from __future__ import annotations

import os
import platform
import re
from array import array
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from replicated_exchange import native

Facts = dict[str, Any]
"""The result of a measurement: the JSON of docs/internals/benchmarks.md."""

NS_PER_US = 1_000
NS_PER_MS = 1_000_000
NS_PER_S = 1_000_000_000
QUANTILES = {"p50": 0.50, "p90": 0.90, "p99": 0.99, "p999": 0.999, "p9999": 0.9999, "max": 1.0}
PIECES = 50
"""over_time() cuts a measurement into this many equal intervals."""


def percentiles(values_ns: Sequence[int], ns_per_unit: int) -> dict[str, float | None]:
    """p50, p90, p99, p99.9, p99.99 (nearest rank) and max of times in ns, in the unit asked for.

    All values are None if there are no samples.
    """
    ordered = sorted(values_ns)
    if not ordered:
        return dict.fromkeys(QUANTILES)
    count = len(ordered)
    return {
        name: round(ordered[min(count - 1, int(quantile * count))] / ns_per_unit, 1)
        for name, quantile in QUANTILES.items()
    }


def over_time(offsets_ns: Sequence[int], values_ns: Sequence[int], seconds: float) -> list[Facts]:
    """For each of PIECES intervals: `at_s`, values per second, and their p50, p99 and max in us.
    `offsets_ns` has each value's time since the start."""
    pieces: list[array[int]] = [array("q") for _ in range(PIECES)]
    piece_ns = seconds * 1e9 / PIECES
    for offset_ns, value_ns in zip(offsets_ns, values_ns, strict=True):
        pieces[min(PIECES - 1, int(offset_ns / piece_ns))].append(value_ns)
    rows = []
    for number, piece in enumerate(pieces):
        found = percentiles(piece, NS_PER_US)
        per_s = round(len(piece) * PIECES / seconds)
        row: Facts = {"at_s": round(number * seconds / PIECES, 3), "per_s": per_s}
        rows.append(row | {f"{name}_us": found[name] for name in ("p50", "p99", "max")})
    return rows


def problems_of(result: Facts) -> list[str]:
    """The problems of one measurement."""
    found = list(result.get("problems", []))
    found += [f"{result[what]} {what}" for what in ("lost", "duplicated") if result.get(what)]
    return found if result.get("hash_equal", True) else [*found, "state hashes differ"]


def host_facts() -> Facts:
    """The machine and build of a measurement."""
    model = re.search(r"^model name.*?:(.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return {
        "cpus": os.cpu_count(),
        "usable_cpus": len(os.sched_getaffinity(0)),
        "cpu": model[1].strip() if model else "",
        "python": platform.python_version(),
        "compiled": native.IS_COMPILED,
        "kernel": platform.release(),
        "load_1m": round(os.getloadavg()[0], 2),
    }
