"""The gauge for the SQLite files of a process that have a note of damage."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from replicated_exchange.cluster.storage.database import damage_of, part_of


class DamageGauge(Collector):
    """It reads the notes at each scrape, because another program may have written one."""

    def __init__(self, paths: Sequence[Path]) -> None:
        self._paths = paths

    def collect(self) -> Iterator[Metric]:
        text = "1 while this copy of a part is known to be damaged"
        gauge = GaugeMetricFamily("exchange_copy_damaged", text, labels=["part"])
        for path in self._paths:
            gauge.add_metric([part_of(path)], damage_of(path) is not None)
        yield gauge
