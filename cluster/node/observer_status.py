"""The part of a node's status that describes voters and observers."""

from __future__ import annotations

from typing import Any

from cluster.core import NodeCore
from cluster.member_view import configured_membership


def observer_facts(core: NodeCore) -> dict[str, Any]:
    """Return the epoch and its nodes; also `source_id` on an observer, and `observers` on a voter
    whose cluster has any.

    `lag_entries` are committed here and were not on the observer's disk at its last report, and
    `lag_s` is the age of the oldest of them. Both are None until the observer has reported, and
    while it `has_other_entries`, which this node lacks and gets from no leader."""
    raft, members = core.raft, core.replica.membership or configured_membership(core.settings)
    facts = {"epoch": members.epoch, "voters": members.voter_ids}
    facts["observer_ids"] = members.observer_ids
    if raft.observer is not None:
        return {**facts, "source_id": raft.observer.source}
    feed, connected = raft.feed, raft.links.connected
    observers = {}
    for node_id in members.observer_ids:
        report, lag_s = feed.reports.get(node_id), feed.lag_s(node_id, core.clock.log_time_ns)
        has_more = report is not None and report.durable_index > raft.journal.last_index
        follows = raft.leader_id not in (None, core.node_id)
        differs = (has_more and not follows) or core.membership.has_other_history(node_id)
        observers[str(node_id)] = {
            "connected": node_id in connected,
            "durable_index": None if report is None else report.durable_index,
            "lag_entries": None if differs else feed.lag(node_id),
            "lag_s": None if differs or lag_s is None else round(lag_s, 3),
            **({"has_other_entries": True} if differs else {}),
        }
    return {**facts, "observers": observers} if observers else facts
