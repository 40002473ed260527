"""An operator's change of the nodes, as the steps that the log records. Pure.

1. `planned`: new nodes become observers, and the membership names the voters that are wanted.
2. Once they have caught up, the leader starts their epoch (leader/member_changes.py).
3. `without_leavers`: the leader removes the former voters. Until then they observe, and so can
   still give the end of their epoch to a node that lacks it.

A new node of the waiting site, or one that replaces an observer, is `joining` in step 1, and counts
from step 2 on. The nodes of the waiting site then leave one at a time, so that the nodes which hold
an entry or grant a lease always include one of each majority that a promotion could seal.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, Final

from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.members.membership import Member, Membership
from replicated_exchange.cluster.settings import Address

VOTERS_MIN: Final = 3
VOTERS_MAX: Final = 7
NODES_MAX: Final = 16
"""Voters and observers together: each node has a connection to every other one."""
_HIGHEST_PORT: Final = 65_535
_STAGED_SINCE_RULES: Final = 6
"""Under older rules, every change of the observers takes effect at once."""


def added_row(member: Member) -> tuple[int, str, int, int, int, str]:
    """Return a new node, whose ports are on one host, as an operator's command names it."""
    return member.id, *member.raft, member.client.port, member.http.port, member.site


def added_member(row: Sequence[Any]) -> Member:
    """Rebuild a node from the result of `added_row`."""
    node_id, host, raft, client, http, site = row
    return Member(node_id, Address(host, raft), Address(host, client), Address(host, http), site)


def planned(
    current: Membership,
    added: Sequence[Member],
    removed: Collection[int],
    *,
    vote: bool = True,
    rules: int = _STAGED_SINCE_RULES,
) -> Membership:
    """Return the first step of a change. The `added` nodes are going to `vote`, or stay observers.
    With nothing to add or remove, the change under way ends. Raises ValueError with the reason."""
    if not added and not removed:
        return _canceled(current)
    if current.is_changing:
        raise ValueError(
            "another change of the nodes is under way: `exchange cluster nodes list` shows "
            "what it waits for, and `exchange cluster nodes cancel` ends it"
        )
    if unknown := sorted(node for node in removed if current.find(node) is None):
        ids = tuple(member.id for member in current.nodes)
        raise ValueError(f"there is no node {unknown[0]}: the nodes are {listed(ids)}")
    _check_added(current, added)
    wanted = sorted({*current.voter_ids, *(each.id for each in added if vote)} - {*removed})
    if not VOTERS_MIN <= len(wanted) <= VOTERS_MAX:
        remedy = (
            "to replace a node, use `exchange cluster nodes replace`"
            if removed
            else "remove nodes first"
        )
        raise ValueError(
            f"{len(wanted)} nodes would vote; {VOTERS_MIN} to {VOTERS_MAX} are allowed: {remedy}"
        )
    joining, staying = tuple[int, ...](), {*current.voter_ids}
    if rules >= _STAGED_SINCE_RULES:
        current = current._replace(reading_site=_reading_site(current, added))
        joining = tuple(one.id for one in added if not vote and (removed or _waits(current, one)))
        staying |= {one.id for one in current.observers if joining or _waits(current, one)}
    gone = {*removed} - staying
    return current.changed(
        observers=(*(each for each in current.observers if each.id not in gone), *added),
        wanted=() if tuple(wanted) == current.voter_ids else tuple(wanted),
        joining=joining,
        leaving=tuple(sorted({*removed} - gone)),
    )


def _waits(current: Membership, member: Member) -> bool:
    """Whether the log places a node at the waiting site."""
    return member.site not in ("", current.site or member.site, current.reading_site)


def _reading_site(current: Membership, added: Sequence[Member]) -> str:
    """A site that joins two others only reads."""
    present = {one.site for one in current.nodes} - {""}
    if len(present) < 2 or current.reading_site in present:
        return current.reading_site
    return next((one.site for one in added if one.site not in {"", *present}), current.reading_site)


def _check_added(current: Membership, added: Sequence[Member]) -> None:
    if len(current.nodes) + len(added) > NODES_MAX:
        raise ValueError(f"an exchange has at most {NODES_MAX} nodes: remove observers first")
    used = {_normalized(address): member.id for member in current.nodes for address in member[1:4]}
    for node_id, member in enumerate(added, current.last_id + 1):
        if member.id != node_id:
            raise ValueError(f"the next node has the number {node_id}, not {member.id}")
        for address in member[1:4]:
            if not address.host or not 1 <= address.port <= _HIGHEST_PORT:
                raise ValueError(f"{address} needs a host and a port from 1 to {_HIGHEST_PORT}")
            if (owner := used.get(_normalized(address))) is not None:
                raise ValueError(f"{address} is an address of node {owner}: choose another")
            used[_normalized(address)] = member.id


def _normalized(address: Address) -> tuple[str, int]:
    """One form for the spellings of an address that are equal without asking a name server."""
    host = address.host.lower().removesuffix(".")
    return "127.0.0.1" if host == "localhost" else host, address.port


def _canceled(current: Membership) -> Membership:
    waiting = (one.id for one in current.observers if _waits(current, one))
    if not (current.wanted or current.joining or {*waiting} & {*current.leaving}):
        raise ValueError("no change of the nodes is pending, so there is nothing to cancel")
    # Observers that were there before the change, such as those of a second site, stay.
    new = {*current.wanted} - {*current.voter_ids}
    observers = tuple(
        each
        for each in current.observers
        if (each.id not in new or each.site != current.site) and each.id not in current.joining
    )
    return current.changed(observers=observers, wanted=(), joining=(), leaving=())


def without_leavers(current: Membership) -> Membership:
    """Return the last step of a change, or one of them if several nodes of the waiting site leave
    and others stay."""
    waiting = [each.id for each in current.observers if _waits(current, each)]
    later = [node for node in waiting if node in current.leaving][1:]
    if {*waiting} <= {*current.leaving}:
        later = []
    gone = {*current.leaving} - {*later}
    observers = tuple(each for each in current.observers if each.id not in gone)
    return current.changed(observers=observers, leaving=tuple(later))


def majority_problem(voters: Collection[int], faults: dict[int, str]) -> str | None:
    """Return why these voters would have no working majority; `faults` has the reason for each
    node that does not work."""
    needed, failing = len(voters) // 2 + 1, sorted(node for node in voters if node in faults)
    if len(voters) - len(failing) >= needed:
        return None
    reasons = "; ".join(f"node {node} {faults[node]}" for node in failing)
    return (
        f"nodes {listed(tuple(sorted(voters)))} would vote, of which {needed} must work, but "
        f"{reasons}"
    )
