"""Fault scenarios around a stop entry, for the rules of cluster/consensus/epochs.py that single
faults hardly ever reach. fault_scenarios.py describes the form of a scenario.

Each starts with three voters and orders its own change of the nodes.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import replace

from replicated_exchange.cluster.storage.epoch_entries import open_stop, proven_commit_index
from replicated_exchange.harness.simulation.fault_scenarios import Step, Steps
from replicated_exchange.harness.simulation.faults import Nemesis
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.network import Faults
from replicated_exchange.harness.simulation.node_changes import NodeChanger
from replicated_exchange.harness.simulation.options import Options

FIRST_SEED = 2_034
EVERY = 40
_SAFETY_S = 4.0
_BUSY_S = 0.05
_TORN_BYTES_MAX = 100


def scenario_of(seed: int) -> str | None:
    """Return the scenario with which a seed starts."""
    if seed < FIRST_SEED or (seed - FIRST_SEED) % EVERY:
        return None
    return list(SCENARIOS)[seed // EVERY % len(SCENARIOS)]


def fitting(options: Options) -> Options:
    """Three voters that keep their logs, fetch them in one answer, and apply one entry a turn."""
    return replace(
        options,
        members=(1, 2, 3),
        links=Faults(),
        nodes=replace(
            options.nodes, suspect_after_ms=60, segment_bytes=32 << 10, snapshot_after_bytes=1 << 30
        ),
        safety_s=_SAFETY_S,
        slow_disks_s=0.0,
        send_bytes=1 << 20,
        apply_entries=1,
    )


def _alone_with_a_backlog(nemesis: Nemesis, changer: NodeChanger) -> Steps:
    """E4. (1) A voter misses a change; (2) it fetches the entries, and is slow to apply them;
    (3) it loses all peers before it has applied the stop entry."""
    late = yield from _returns_after_a_change(nemesis, changer)
    assert late.core is not None
    applied = late.core.raft.applied_index
    late.long_entries = dict.fromkeys(range(applied + 1, applied + 8), _BUSY_S)
    yield lambda: _has_next_epoch(late)
    _separate(nemesis, [late], nemesis.others(late))
    yield 8 * _BUSY_S
    return True


def _power_loss_while_catching_up(nemesis: Nemesis, changer: NodeChanger) -> Steps:
    """E4, after a restart. (1) A voter misses a change; (2) it fetches the entries, and loses its
    power while it writes them and their commit index; (3) it starts without any peer."""
    late = yield from _returns_after_a_change(nemesis, changer)
    late.disk_hangs = True
    yield lambda: _has_next_epoch(late)
    assert late.journal is not None
    late.disk_hangs = False
    late.disk.failing_call, late.disk.fail_in = "sync", int(late.journal.needs_sync())
    late.disk.torn_bytes = nemesis.world.rng.randint(1, _TORN_BYTES_MAX)
    yield lambda: not late.is_up
    _separate(nemesis, [late], nemesis.others(late))
    yield 0.1
    return True


def _returns_after_a_change(
    nemesis: Nemesis, changer: NodeChanger
) -> Generator[Step, None, SimulatedNode]:
    """Cut a follower off, add a voter, and let the follower return in the next epoch."""
    checks = nemesis.checks
    late = nemesis.world.rng.choice([each for each in nemesis.members if not each.is_leader])
    _separate(nemesis, [late], nemesis.others(late))
    yield lambda: changer.order(1, ())
    yield lambda: len(nemesis.members) == 4
    _separate(nemesis, [late], nemesis.others(late))
    yield lambda: _epoch(nemesis.leader) == 1
    known = checks.newest_committed
    yield lambda: checks.newest_committed > known
    nemesis.join(late)
    return late


def _one_term_in_two_epochs(nemesis: Nemesis, changer: NodeChanger) -> Steps:
    """E5. (1) Two followers have the stop entry, and never hear that it is committed; (2) one of
    them is elected again and again, and appends a void entry each time; (3) the new voters reach
    the term of the third one, and commit a batch at its index; (4) all meet."""
    fabric, leader = nemesis.fabric, nemesis.leader
    if leader is None:
        return False
    stale, removed = old = nemesis.world.rng.sample(nemesis.others(leader), 2)
    for member in nemesis.members:
        Gateway.unreachable[member.node_id] = None
    yield lambda: changer.order(2, (removed.node_id,))
    yield lambda: len(nemesis.members) == 5
    new = nemesis.others(*old)
    for member in nemesis.members:
        Gateway.unreachable[member.node_id] = None
        fabric.muted[member.node_id] = "append_entries" if member is stale else "pre_vote"

    def keep_the_commit_from_them(_: SimulatedNode) -> None:
        nemesis.world.after(0.0, lambda: nemesis.cut(new, old, both=False))

    changer.at_next_stop = keep_the_commit_from_them
    yield lambda: all(_epoch(member) == 1 for member in new)
    _separate(nemesis, new, old)
    if stale.journal is None or not (stop := open_stop(stale.journal)):
        return False
    for voids in 1, 2, 3:
        yield _reaches(stale, stop + voids)
    term = stale.journal.last_term
    fabric.muted[leader.node_id] = "request_vote"
    while leader.core is not None and (reached := leader.core.term) < term - 1:
        yield _leaves_term(leader, reached)
    del fabric.muted[leader.node_id]
    yield lambda: nemesis.checks.newest_committed >= stop + 3
    fabric.heal()
    yield 0.1
    return True


def _separate(nemesis: Nemesis, some: list[SimulatedNode], others: list[SimulatedNode]) -> None:
    """Cut the links, so that both ends notice at once."""
    nemesis.cut(some, others)
    for one in some:
        for other in others:
            nemesis.fabric.break_link(one.node_id, other.node_id)


def _epoch(member: SimulatedNode | None) -> int | None:
    return None if member is None or member.core is None else member.core.raft.epochs.current


def _has_next_epoch(member: SimulatedNode) -> bool:
    """Whether a node's log has the first entry of an epoch."""
    return member.journal is not None and proven_commit_index(member.journal, 0) > 0


def _reaches(member: SimulatedNode, index: int) -> Step:
    return lambda: member.journal is not None and member.journal.last_index >= index


def _leaves_term(member: SimulatedNode, term: int) -> Step:
    return lambda: member.core is None or member.core.term > term


SCENARIOS: dict[str, Callable[[Nemesis, NodeChanger], Steps]] = {
    "alone with a backlog": _alone_with_a_backlog,
    "power loss while catching up": _power_loss_while_catching_up,
    "one term in two epochs": _one_term_in_two_epochs,
}
"""The seeds depend on the order."""
