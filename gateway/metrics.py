"""Prometheus metrics of a gateway."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple, get_type_hints

from prometheus_client import CollectorRegistry, Histogram
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    Metric,
    SummaryMetricFamily,
)
from prometheus_client.registry import Collector

from cluster.timings import Timings

_LATENCY_BUCKETS_S: Final = (
    0.0005, 0.001, 0.002, 0.003, 0.005, 0.0075, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10,
)  # fmt: skip


class Gauge(NamedTuple):
    """A value that is read at each scrape."""

    help: str
    value: Callable[[], int]


class GatewayMetrics(Collector):
    """Reads plain integers at each scrape, which keeps counting cheap. `prefix` starts their names,
    for example exchange_fix."""

    def __init__(self, prefix: str) -> None:
        self.registry = CollectorRegistry()
        self.latency_s = Histogram(
            f"{prefix}_answer_seconds",
            "From the bytes of a message to its answer: the slowest of a session and batch",
            registry=self.registry,
            buckets=_LATENCY_BUCKETS_S,
        )
        self.stages: dict[str, tuple[str, Timings]] = {}
        """The stages of an order: the name of a metric -> its help, its timings."""
        self._prefix = prefix

    def register(self, counters: object, gauges: Mapping[str, Gauge]) -> None:
        """Start exporting. `counters` is a dataclass of fields `Annotated[int, "help text"]`."""
        self._counters, self._gauges = counters, gauges
        self._hints = get_type_hints(type(counters), include_extras=True)
        self.registry.register(self)

    def collect(self) -> Iterator[Metric]:
        for name, hint in self._hints.items():
            value = getattr(self._counters, name)
            yield CounterMetricFamily(f"{self._prefix}_{name}", hint.__metadata__[0], value=value)
        for name, gauge in self._gauges.items():
            yield GaugeMetricFamily(f"{self._prefix}_{name}", gauge.help, value=gauge.value())
        for name, (text, stage) in self.stages.items():
            yield SummaryMetricFamily(name, text, count_value=stage.count, sum_value=stage.total_s)
