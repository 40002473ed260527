"""Prometheus metrics of a gateway."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Final, NamedTuple, get_type_hints

from prometheus_client import CollectorRegistry, Histogram, generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
    SummaryMetricFamily,
)
from prometheus_client.registry import Collector

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.node.metrics import CONTENT_TYPE
from replicated_exchange.cluster.server.disk_reserve import RESERVE
from replicated_exchange.cluster.server.http_library import web

_LATENCY_BUCKETS_S: Final = (
    0.0005, 0.001, 0.002, 0.003, 0.005, 0.0075, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10,
)  # fmt: skip
_LEADERLESS_BUCKETS_S: Final = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 15, 60)


class Gauge(NamedTuple):
    """A value that is read at each scrape."""

    help: str
    value: Callable[[], int]


class GatewayMetrics(Collector):
    """Reads plain integers at each scrape, which keeps counting cheap. `prefix` starts their names,
    for example exchange_fix."""

    __slots__ = ("_latency_counts", "_latency_total_s")

    def __init__(self, prefix: str, is_ready: Callable[[], bool]) -> None:
        self.registry = CollectorRegistry()
        self._latency_counts = [0] * (len(_LATENCY_BUCKETS_S) + 1)
        self._latency_total_s = 0.0
        self._created_s = system.time()
        self.stages: dict[str, tuple[str, Timings]] = {}
        """The stages of an order: the name of a metric -> its help, its timings."""
        self._prefix = prefix
        self._is_ready = is_ready
        self._leaderless_counts = [0] * (len(_LEADERLESS_BUCKETS_S) + 1)
        self._leaderless_total_s = 0.0
        self._has_leader = False
        self._leader_lost_s: float | None = None

    async def serve(self, request: web.Request) -> web.Response:
        """The page /metrics, which also has the metrics of the process."""
        page = generate_latest(self.registry) + process_metrics.page()
        return web.Response(body=page, headers={"Content-Type": CONTENT_TYPE})

    def observe_leader(self, has_leader: bool, now_s: float) -> None:
        """Time each period from the loss of a leader to the next one. The wait for the first
        leader belongs to the start of the gateway, and does not count."""
        if self._has_leader and not has_leader:
            self._leader_lost_s = now_s
        elif has_leader and self._leader_lost_s is not None:
            period_s, self._leader_lost_s = now_s - self._leader_lost_s, None
            self._leaderless_total_s += period_s
            self._leaderless_counts[bisect_left(_LEADERLESS_BUCKETS_S, period_s)] += 1
        self._has_leader = has_leader

    @native.twin
    def observe_latency_s(self, latency_s: float) -> None:
        """Count an answer. The library's Histogram takes two locks for that."""
        self._latency_total_s += latency_s
        self._latency_counts[bisect_left(_LATENCY_BUCKETS_S, latency_s)] += 1

    def timer(self, name: str, text: str) -> Callable[[float], None]:
        """Add a histogram for something other than orders, and return the function that counts."""
        name = f"{self._prefix}_{name}_seconds"
        return Histogram(name, text, buckets=_LATENCY_BUCKETS_S, registry=self.registry).observe

    def register(self, counters: object, gauges: Mapping[str, Gauge]) -> None:
        """Start exporting. `counters` is a dataclass of fields `Annotated[int, "help text"]`."""
        self._counters, self._gauges = counters, gauges
        self._hints = get_type_hints(type(counters), include_extras=True)
        self.registry.register(self)

    def collect(self) -> Iterator[Metric]:
        yield self._latencies()
        yield GaugeMetricFamily("exchange_gateway_ready", "1 while it is ready", self._is_ready())
        yield GaugeMetricFamily(
            "exchange_gateway_disk_full", "1 while it writes into its reserve", RESERVE.is_in_use
        )
        yield HistogramMetricFamily(
            "exchange_gateway_leaderless_seconds",
            "Periods from the loss of a leader to the welcome of the next one",
            buckets=_buckets(_LEADERLESS_BUCKETS_S, self._leaderless_counts),
            sum_value=self._leaderless_total_s,
        )
        for name, hint in self._hints.items():
            value = getattr(self._counters, name)
            yield CounterMetricFamily(f"{self._prefix}_{name}", hint.__metadata__[0], value=value)
        for name, gauge in self._gauges.items():
            yield GaugeMetricFamily(f"{self._prefix}_{name}", gauge.help, value=gauge.value())
        for name, (text, stage) in self.stages.items():
            yield SummaryMetricFamily(name, text, count_value=stage.count, sum_value=stage.total_s)

    def _latencies(self) -> Metric:
        histogram = HistogramMetricFamily(
            f"{self._prefix}_answer_seconds",
            "From a request about an order to its answer; FIX and OUCH: the slowest of a batch",
            buckets=_buckets(_LATENCY_BUCKETS_S, self._latency_counts),
            sum_value=self._latency_total_s,
        )
        histogram.add_sample(f"{histogram.name}_created", {}, self._created_s)
        return histogram


def _buckets(edges_s: Sequence[float], counts: Sequence[int]) -> list[tuple[str, int]]:
    edges = [*(str(float(edge_s)) for edge_s in edges_s), "+Inf"]
    return list(zip(edges, accumulate(counts), strict=True))
