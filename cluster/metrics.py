"""/metrics of a node, in the text format of Prometheus.

Two thirds of the names follow Prometheus' conventions: seconds, bytes,
_total. The others are those that dashboards of earlier releases ask for.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cluster.timings import Histogram

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
_PREFIX: Final = "exchange_node_"

_VALUES: Final = {
    # fact of the status: (name, kind, help)
    "term": ("term", "gauge", "Current Raft term"),
    "commit_index": ("commit_index", "gauge", "Last log index known to be committed"),
    "applied_index": ("applied_index", "gauge", "Last log index applied"),
    "last_log_index": ("last_log_index", "gauge", "Last index in the journal"),
    "durable_index": ("durable_index", "gauge", "Last index covered by a finished fdatasync"),
    "event_seq": ("event_seq", "gauge", "Number of the last event"),
    "snapshot_index": ("snapshot_index", "gauge", "Log index of the newest snapshot"),
    "may_vote": ("may_vote", "gauge", "1 when the node may vote"),
    "journal_bytes": ("journal_size_bytes", "gauge", "Size of the journal on disk"),
    "journal_bytes_since_snapshot": (
        "journal_growth_bytes",
        "gauge",
        "Growth of the journal since the newest snapshot",
    ),
    "disk_free_bytes": ("disk_free_bytes", "gauge", "Free space of the disk of the node"),
    "uptime_s": ("uptime_seconds", "gauge", "Time since the start"),
    "applied_commands": ("applied_commands_total", "counter", "Commands applied"),
    "duplicate_commands": (
        "duplicate_commands_total",
        "counter",
        "Commands dropped as duplicates",
    ),
    "batches": ("batches_total", "counter", "Batches proposed by this node"),
    "elections": ("elections_total", "counter", "Elections that this node stood for"),
    "leader_changes": ("leader_changes_total", "counter", "Leader changes seen by this node"),
    "monitoring_answers": (
        "monitoring_answers_total",
        "counter",
        "Status collections for HTTP pages",
    ),
    "snapshots_taken": ("snapshots_total", "counter", "Snapshots taken"),
    "snapshots_failed": ("snapshot_failures_total", "counter", "Snapshots that were not made"),
}
_OLDER_NAMES: Final = {
    "journal_bytes": "Same as journal_size_bytes",
    "fsyncs": "Same as fsync_duration_seconds_count",
    "applied_commands": "Same as applied_commands_total",
    "duplicate_commands": "Same as duplicate_commands_total",
    "elections": "Same as elections_total",
    "batches": "Same as batches_total",
    "snapshots_taken": "Same as snapshots_total",
    "snapshots_failed": "Same as snapshot_failures_total",
    "journal_bytes_since_snapshot": "Same as journal_growth_bytes",
    "longest_pause_ms": "Longest delay of the event loop, in milliseconds",
    "uptime_s": "Same as uptime_seconds",
}


class Page:
    """Lines of the text format."""

    def __init__(self) -> None:
        self._lines: list[str] = []

    def family(self, name: str, kind: str, text: str, samples: Mapping[str, Any]) -> None:
        """A metric with a value for each set of labels, such as `peer="2"`; "" for none."""
        self._lines.append(f"# HELP {_PREFIX}{name} {text}\n# TYPE {_PREFIX}{name} {kind}")
        for labels, value in samples.items():
            braces = f"{{{labels}}}" if labels else ""
            self._lines.append(f"{_PREFIX}{name}{braces} {value}")

    def value(self, name: str, kind: str, text: str, value: Any) -> None:
        """A metric without labels."""
        self._lines.append(
            f"# HELP {_PREFIX}{name} {text}\n# TYPE {_PREFIX}{name} {kind}\n{_PREFIX}{name} {value}"
        )

    def histogram(self, name: str, text: str, found: Histogram) -> None:
        """Durations."""
        full = f"{_PREFIX}{name}"
        self._lines.append(f"# HELP {full} {text}\n# TYPE {full} histogram")
        self._lines += [f'{full}_bucket{{le="{edge_s}"}} {n}' for edge_s, n in found.buckets]
        self._lines.append(
            f'{full}_bucket{{le="+Inf"}} {found.values}\n'
            f"{full}_sum {found.total_s}\n{full}_count {found.values}"
        )

    def encode(self) -> bytes:
        """The page."""
        return ("\n".join(self._lines) + "\n").encode()


def metrics_page(status: Mapping[str, Any], histograms: Mapping[str, Histogram]) -> bytes:
    """Return a node's metrics: its status, and the histograms `fsync`, `replicate`, `apply` and
    `loop_delay`."""
    page = Page()
    for fact, (name, kind, text) in _VALUES.items():
        page.value(name, kind, text, int(status[fact]) if kind == "counter" else +status[fact])
    page.value("is_leader", "gauge", "1 on the leader", int(status["role"] == "leader"))
    lags = {f'peer="{peer}"': lag for peer, lag in status["peer_lag_entries"].items()}
    page.family("peer_lag_entries", "gauge", "Log entries that a peer lacks, on the leader", lags)
    page.value(
        "clock_error_seconds",
        "gauge",
        "Offset of this node's clock from the cluster's time",
        status["clock_error_ms"] / 1000,
    )
    page.value(
        "monitoring_seconds_total",
        "counter",
        "Time that the event loop spent collecting status for HTTP pages",
        status["monitoring_s"],
    )
    page.family(
        "peer_clock_offset_seconds",
        "gauge",
        "Offset of a peer's clock from this node's clock",
        {f'peer="{peer}"': ms / 1000 for peer, ms in status["clock_offset_ms"].items()},
    )
    page.histogram("fsync_duration_seconds", "Writes to the journal", histograms["fsync"])
    page.histogram(
        "commit_duration_seconds", "Time from proposal to commit", histograms["replicate"]
    )
    page.histogram("apply_duration_seconds", "Batches carried out", histograms["apply"])
    page.histogram("loop_delay_seconds", "Lateness of the event loop", histograms["loop_delay"])
    _older_metrics(page, status)
    return page.encode()


def _older_metrics(page: Page, status: Mapping[str, Any]) -> None:
    for name, text in _OLDER_NAMES.items():
        page.value(name, "gauge", text, status[name])
    page.family(
        "stage_us",
        "gauge",
        "Microseconds per batch",
        {
            f'stage="{stage}",statistic="{statistic}"': value
            for stage, summary in status["stages_us"].items()
            for statistic, value in summary.items()
        },
    )
    page.family(
        "pauses",
        "gauge",
        "How often the event loop was late",
        {f'longer_than_ms="{ms}"': n for ms, n in status["pauses_longer_than_ms"].items()},
    )
