"""The status of a node: the facts that it collects, and the values derived from them.

A node matches nothing while it collects facts, and cold code takes three times as long as in a
loop. So a request for a page costs only a Progress, and at most once a second a Condition.
Derived values are computed where they are shown: in the HTTP process (cluster/node/pages.py), or in
the node for a query on the client port. cluster/node_status.py declares the keys.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from replicated_exchange.cluster.interface import NodeRole
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.timings import Pauses, Timings
from replicated_exchange.cluster.node_status import ConditionFacts, NodeStatus

CLOSE_ENTRIES: Final = 100
"""A node that lags by at most this many entries counts as level: under load some are always in
transit."""


class Progress(NamedTuple):
    """A node's position in the log and in the cluster."""

    role: str
    ready: bool
    may_vote: bool
    term: int
    leader_id: int | None
    commit_index: int
    applied_index: int
    behind_leader: int | None
    """Log entries that the leader has committed and this node has not applied; None: unknown. Not a
    fact of the status."""
    last_log_index: int
    durable_index: int
    event_seq: int
    applied_commands: int
    peers_connected: Sequence[int]


class Condition(NamedTuple):
    """The slowly changing facts of a node, as plain values and tuples. They may be sent to another
    process of the same machine, which has the same steady clock."""

    status: ConditionFacts
    """The fields of the status that are neither in Progress nor derived."""
    started_s: float
    """By system.monotonic."""
    lags: Sequence[tuple[int, int]]
    """On the leader: log entries that each connected peer lacks."""
    clock_offsets_ns: Sequence[tuple[int, int]]
    """How far the clock of each peer is ahead."""
    refusals: Sequence[tuple[int, str]]
    """Why there is no connection, by peer."""
    stages: dict[str, tuple[float, Sequence[int]]]
    """Timings.counted of each stage."""
    pauses: tuple[float, float, Sequence[int]]
    """Pauses.counted."""
    process_metrics: bytes = b""
    """The page of cluster/monitoring/process_metrics.py."""


def not_ready(progress: Progress) -> str | None:
    """Return why a node is not ready, or None."""
    if progress.leader_id is None:
        return "no leader"
    if not progress.may_vote and progress.role != NodeRole.OBSERVER:
        return "it may not vote: after a first start or a lost disk it has to catch up first"
    behind = progress.behind_leader
    if behind is None:
        return "it does not know the leader's log position yet"
    return None if behind <= CLOSE_ENTRIES else f"{behind} log entries behind the leader"


def status_of(
    progress: Progress, condition: Condition, stages: Mapping[str, Timings], pauses: Pauses
) -> NodeStatus:
    """The status, as people and tools read it. `stages` and `pauses` have the counts of the
    condition."""
    refusals = [f"node {peer} is not connected: {why}" for peer, why in condition.refusals]
    return {
        "role": progress.role,
        "ready": progress.ready,
        "may_vote": progress.may_vote,
        "term": progress.term,
        "leader_id": progress.leader_id,
        "commit_index": progress.commit_index,
        "applied_index": progress.applied_index,
        "last_log_index": progress.last_log_index,
        "durable_index": progress.durable_index,
        "event_seq": progress.event_seq,
        "applied_commands": progress.applied_commands,
        "peers_connected": progress.peers_connected,
        **condition.status,
        "peer_lag_entries": {str(peer): lag for peer, lag in condition.lags},
        "peers_refused": {str(peer): why for peer, why in condition.refusals},
        "warnings": [*condition.status["warnings"], *refusals],
        "clock_offset_ms": {
            str(peer): round(ahead_ns / 1e6, 3) for peer, ahead_ns in condition.clock_offsets_ns
        },
        "stages_us": {name: timings.summary() for name, timings in stages.items()},
        "pauses_longer_than_ms": pauses.longer_than(),
        "longest_pause_ms": round(1000 * pauses.longest_s, 1),
        "uptime_s": round(system.monotonic() - condition.started_s, 3),
    }
