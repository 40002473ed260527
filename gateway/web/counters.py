"""Counters of a web gateway."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class Counters:
    """Totals since the start of the process."""

    requests: int = 0
    errors: int = 0
    refused: int = 0
    batches: int = 0
    events: int = 0
    streams: int = 0
    slow_readers: int = 0
