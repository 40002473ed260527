"""The guards for a change of the waiting site's nodes. Pure.

All but one of these nodes must store an entry or grant a lease (fence.quorum_of), and a promotion
makes them the voters. So they must be as many as voters may be, and all but one must work.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.replication.node_plans import VOTERS_MAX, VOTERS_MIN
from replicated_exchange.cluster.sites.fence import quorum_of


def absence(nodes: Collection[int], faults: Mapping[int, str]) -> str:
    """Return the faults of these nodes if too few of them work; otherwise ""."""
    failing = sorted(node for node in nodes if node in faults)
    if len(nodes) - len(failing) >= quorum_of(nodes):
        return ""
    return "; ".join(f"node {node} {faults[node]}" for node in failing)


def change_problem(
    before: Collection[int], after: Collection[int], faults: Mapping[int, str], *, is_needed: bool
) -> str | None:
    """Return why the waiting site must not go from the nodes `before` to those `after`.
    `is_needed`: leases or orders depend on that site.

    A site that has too few working nodes already can be rebuilt, as long as each working node
    stays."""
    if {*before} == {*after}:
        return None
    if not after:
        return (
            "the waiting site would have no nodes, but leases or orders depend on it. First run "
            "`exchange site set --no-witness --wait-for-disk never`"
            if is_needed
            else None
        )
    if not VOTERS_MIN <= len(after) <= VOTERS_MAX:
        return (
            f"the waiting site would have {len(after)} nodes; a promotion needs {VOTERS_MIN} to "
            f"{VOTERS_MAX}: to replace a node, use `exchange cluster nodes replace`"
        )
    keeps_working_nodes = all(node in after or node in faults for node in before)
    if (reasons := absence(after, faults)) and not (
        absence(before, faults) and keeps_working_nodes
    ):
        return (
            f"the waiting site would have the nodes {listed(tuple(sorted(after)))}, of which "
            f"{quorum_of(after)} must work, but {reasons}. First repair or replace the failed nodes"
        )
    return None
