"""/metrics of a node, in the text format of Prometheus.

Two thirds of the names follow Prometheus' conventions: seconds, bytes,
_total. The others are those that dashboards of earlier releases ask for.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, Literal

from replicated_exchange.cluster.machine.timings import Histogram
from replicated_exchange.cluster.node_status import Backlog, NodeStatus
from replicated_exchange.cluster.tools.topology import topology

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
_PREFIX: Final = "exchange_node_"

_GAUGES: Final = {
    # fact of the status: (name, help)
    "term": ("term", "Current Raft term"),
    "commit_index": ("commit_index", "Last log index known to be committed"),
    "applied_index": ("applied_index", "Last log index applied"),
    "last_log_index": ("last_log_index", "Last index in the journal"),
    "durable_index": ("durable_index", "Last index covered by a finished fdatasync"),
    "event_seq": ("event_seq", "Number of the last event"),
    "snapshot_index": ("snapshot_index", "Log index of the newest snapshot"),
    "snapshot_unloadable": (
        "snapshot_unloadable",
        "1 after a snapshot has failed to load, until the next good snapshot",
    ),
    "may_vote": ("may_vote", "1 when the node may vote"),
    "is_leader": ("is_leader", "1 on the leader"),
    "is_observer": ("is_observer", "1 on an observer"),
    "epoch": ("epoch", "Epoch of the voters that this node knows"),
    "voter_count": ("voters", "Number of voters in the node's epoch"),
    "active_rules": ("active_rules", "Rules version under which the cluster runs"),
    "newest_rules": ("newest_rules", "Newest rules version of this node's program"),
    "has_leader": ("has_leader", "1 while the node leads or follows a leader"),
    "hash_prefix": ("state_hash", "First 48 bits of the newest state hash; 0: none"),
    "hash_log_index": ("state_hash_log_index", "Log index of the newest state hash"),
    "journal_bytes": ("journal_size_bytes", "Size of the journal on disk"),
    "journal_bytes_since_snapshot": (
        "journal_growth_bytes",
        "Growth of the journal since the newest snapshot",
    ),
    "disk_free_bytes": ("disk_free_bytes", "Free space of the disk of the node"),
    "disk_reserve_bytes": ("disk_reserve_bytes", "Free space below which orders are refused"),
    "short_disk_count": ("short_disks", "Nodes whose disks are nearly full; orders are refused"),
    "replay_check_index": ("replay_check_index", "Log index of the last replay check that passed"),
    "longest_fork_s": ("longest_fork_seconds", "Most CPU time that one fork cost the event loop"),
    "uptime_s": ("uptime_seconds", "Time since the start"),
    "clock_error_s": ("clock_error_seconds", "Offset of this node's clock from the cluster's time"),
}
_COUNTERS: Final = {
    "applied_commands": ("applied_commands_total", "Commands applied"),
    "executed_commands": ("executed_commands_total", "Commands applied since this node started"),
    "python_commands": (
        "python_commands_total",
        "Executed commands that ran in Python instead of the compiled core",
    ),
    "steady_entry_count": ("steady_entries_total", "Log entries applied on the fast path, in C"),
    "duplicate_commands": ("duplicate_commands_total", "Commands dropped as duplicates"),
    "batches": ("batches_total", "Batches proposed by this node"),
    "elections": ("elections_total", "Elections that this node stood for"),
    "leader_changes": ("leader_changes_total", "Leader changes seen by this node"),
    "monitoring_answers": ("monitoring_answers_total", "Status collections for HTTP pages"),
    "monitoring_s": (
        "monitoring_seconds_total",
        "Time that the event loop spent collecting status for HTTP pages",
    ),
    "snapshots_taken": ("snapshots_total", "Snapshots taken"),
    "snapshots_failed": ("snapshot_failures_total", "Snapshots that failed"),
    "cpu_of_snapshots_s": ("snapshot_cpu_seconds_total", "CPU time of snapshots and their forks"),
    "cpu_of_hashes_s": ("hash_cpu_seconds_total", "CPU time of state hashes and their forks"),
    "forks": ("forks_total", "Children forked for snapshots and state hashes"),
    "replay_checks_passed": ("replay_checks_total", "Replay checks that passed"),
    "replay_checks_failed": ("replay_check_failures_total", "Replay checks without a result"),
    "scrub_pass_count": ("scrub_passes_total", "Passes in which the node has read all its files"),
    "confirmed_state_count": (
        "states_confirmed_total",
        "Comparisons in which a majority had this node's state",
    ),
}
_DAMAGED: Final = "exchange_copy_damaged"
_OF_ARCHIVE: Final = {
    "event_seq": ("archived_event_seq", "Last event that the archive has reported since the start"),
    "backlog_bytes": (
        "archive_backlog_bytes",
        "Size of the data that the node keeps for the archive",
    ),
    "silent_s": ("archive_silence_seconds", "Time since the archive's last report"),
    "warning": (
        "archive_warning",
        "1 while the archive is silent, or its backlog is filling the disk",
    ),
}
_OF_HOLDS: Final = {
    "event_seq": ("held_event_seq", "Last event that a reader has reported since the start"),
    "backlog_bytes": ("hold_backlog_bytes", "Size of the events that the node keeps for a reader"),
    "silent_s": ("hold_silence_seconds", "Time since a reader's last report"),
    "warning": ("hold_warning", "1 while a reader is silent or far behind, or has lost events"),
}
_OF_OBSERVER: Final[dict[Literal["connected", "lag_entries", "lag_s"], tuple[str, str]]] = {
    "connected": ("observer_connected", "1 while an observer is connected to this voter"),
    "lag_entries": ("observer_lag_entries", "Committed entries that an observer's disk lacks"),
    "lag_s": ("observer_lag_seconds", "Age of the oldest entry that an observer lacks"),
}
_OF_SITE: Final[dict[Literal["is_active", "connected", "lag_s"], tuple[str, str]]] = {
    "is_active": ("site_active", "1 for the site that takes orders, according to this node"),
    "connected": ("site_connected_nodes", "Nodes of a waiting site that reach this voter"),
    "lag_s": ("site_lag_seconds", "Age of the oldest committed entry that a waiting site lacks"),
}
_OF_WITNESS: Final[dict[Literal["reachable", "silent_s"], tuple[str, str]]] = {
    "reachable": ("witness_reachable", "1 while the witness answers this node"),
    "silent_s": ("witness_silence_seconds", "Time since the witness last answered"),
}
_HISTOGRAMS: Final = {
    "fsync": ("fsync_duration_seconds", "Time of a write to the journal"),
    "replicate": ("commit_duration_seconds", "Time from proposal to commit"),
    "apply": ("apply_duration_seconds", "Time to apply a batch"),
    "loop_delay": ("loop_delay_seconds", "Delay of the event loop"),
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


def metrics_page(status: NodeStatus, histograms: Mapping[str, Histogram]) -> bytes:
    """Return a node's metrics, from its status and the histograms named in _HISTOGRAMS."""
    lines = []
    for name, text, kind, samples in _families(status, histograms):
        lines.append(f"# HELP {_PREFIX}{name} {text}\n# TYPE {_PREFIX}{name} {kind}\n")
        # The unary plus prints a bool as a number.
        lines += [f"{_PREFIX}{name}{suffix} {+value}\n" for suffix, value in samples.items()]
    # The other processes report their own parts under the same name.
    lines.append(f"# HELP {_DAMAGED} 1 while this copy of a part is known to be damaged\n")
    lines.append(f"# TYPE {_DAMAGED} gauge\n")
    for part, sentence in status.get("damage", {}).items():
        lines.append(f'{_DAMAGED}{{part="{part}"}} {+bool(sentence)}\n')
    return "".join(lines).encode()


def _families(
    status: NodeStatus, histograms: Mapping[str, Histogram]
) -> Iterator[tuple[str, str, str, Mapping[str, float]]]:
    """Name, help and type of each metric, and its values by the text that follows the name."""
    facts: dict[str, Any] = {**status}  # the tables above choose from it by name
    facts["is_leader"] = status["role"] == "leader"
    facts["clock_error_s"] = status["clock_error_ms"] / 1000
    facts["has_leader"] = status["leader_id"] is not None
    facts["is_observer"] = status["role"] == "observer"
    facts["voter_count"] = len(status["voters"])
    facts["hash_prefix"] = int((status["state_hash"] or "0")[:12], 16)
    facts["hash_log_index"] = status["state_hash_log_index"] or 0
    facts["short_disk_count"] = len(status["short_disks"])
    facts["longest_fork_s"] = status["longest_fork_ms"] / 1000
    for kind, table in (("gauge", _GAUGES), ("counter", _COUNTERS)):
        for fact, (name, text) in table.items():
            yield name, text, kind, {"": facts[fact]}
    if archive := status.get("archive"):
        for fact, (name, text) in _OF_ARCHIVE.items():
            yield name, text, "gauge", {"": _gauges_of(archive)[fact]}
    if holds := status.get("holds"):
        for fact, (name, text) in _OF_HOLDS.items():
            by_part = {part: _gauges_of(one)[fact] for part, one in holds.items()}
            yield name, text, "gauge", _labeled("part", by_part)
    if counted := status.get("availability"):
        text = "Trading time that the leaders have counted"
        yield "trading_seconds_total", text, "counter", {"": counted["trading_s"]}
        text = "Trading time in which orders were not answered; each second has one cause"
        yield "outage_seconds_total", text, "counter", _labeled("cause", counted["outage_s"])
        text = "Trading time since this node last heard a leader's count; 0 while it hears one"
        yield "uncounted_seconds", text, "gauge", {"": counted["uncounted_s"]}
    for name, text, kind, value in status.get("service_metrics", ()):
        yield name, text, kind, {"": value}
    lags = _labeled("peer", status["peer_lag_entries"])
    yield "peer_lag_entries", "Log entries that a peer lacks, on the leader", "gauge", lags
    for name, text, values in _of_observers(status):
        if known := {labels: value for labels, value in values.items() if value is not None}:
            yield name, text, "gauge", known
    offsets = _labeled("peer", {peer: ms / 1000 for peer, ms in status["clock_offset_ms"].items()})
    text = "Offset of a peer's clock from this node's clock"
    yield "peer_clock_offset_seconds", text, "gauge", offsets
    for stage, (name, text) in _HISTOGRAMS.items():
        buckets, count, total_s = histograms[stage]
        samples = {f'_bucket{{le="{edge_s}"}}': n for edge_s, n in (*buckets, ("+Inf", count))}
        yield name, text, "histogram", {**samples, "_sum": total_s, "_count": count}
    for name, text in _OLDER_NAMES.items():
        yield name, text, "gauge", {"": facts[name]}
    stages = {
        f'{{stage="{stage}",statistic="{statistic}"}}': value
        for stage, summary in status["stages_us"].items()
        for statistic, value in summary.items()
    }
    yield "stage_us", "Microseconds per batch", "gauge", stages
    pauses = _labeled("longer_than_ms", status["pauses_longer_than_ms"])
    yield "pauses", "How often the event loop was late", "gauge", pauses


def _gauges_of(backlog: Backlog) -> dict[str, float]:
    return {
        "event_seq": backlog["event_seq"],
        "backlog_bytes": backlog["backlog_bytes"],
        "silent_s": backlog["silent_s"],
        "warning": backlog["warning"] is not None,
    }


def _of_observers(status: NodeStatus) -> Iterator[tuple[str, str, Mapping[str, float | None]]]:
    """Name, help and values of the gauges that exist only with observers or a second site."""
    if not status["observer_ids"]:
        return
    facts = topology([status], ())
    for of_observer, (name, text) in _OF_OBSERVER.items():
        by_peer = {each["node_id"]: each[of_observer] for each in facts["observers"]}
        yield name, text, _labeled("peer", by_peer)
    for of_site, (name, text) in _OF_SITE.items():
        yield name, text, _labeled("site", {each["name"]: each[of_site] for each in facts["sites"]})
    witness = facts["witness"]
    for of_witness, (name, text) in _OF_WITNESS.items():
        yield name, text, {"": witness.get(of_witness) if witness else None}
    yield (
        "lease_seconds",
        "Time for which this site may still take orders",
        {"": status.get("lease_s")},
    )
    obstacle = status.get("promotion_obstacle")
    yield (
        "promotion_blocked",
        "At the waiting site, with automatic promotion: 1 while the site would not promote itself",
        {"": None if obstacle is None else bool(obstacle)},
    )


def _labeled[Value](label: str, values: Mapping[Any, Value]) -> dict[str, Value]:
    return {f'{{{label}="{key}"}}': value for key, value in values.items()}
