"""The leader's work on a change of the nodes. node_plans.py lists the steps.

Each step is in the log, so whichever node leads next continues an interrupted change.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, Protocol

from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.errors import NOT_LEADING
from replicated_exchange.cluster.leader.leadership import Leadership
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.membership import (
    Membership,
    NodesAnswer,
    change_command,
)
from replicated_exchange.cluster.replication.member_view import MemberView
from replicated_exchange.cluster.replication.node_plans import (
    added_member,
    majority_problem,
    planned,
    without_leavers,
)
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.service import Command

"""Part of the refusal by a node that does not lead."""
_LOOK_S: Final = 0.05
_SILENCE_S: Final = 1.0
_BEHIND_S_MAX: Final = 0.3
_BEHIND_ENTRIES_MAX: Final = 100
"""A node has caught up within these limits. Orders may wait while it fetches the rest."""

logger = system.logger(__name__)


class WaitingSite(Protocol):
    """What a change needs of cluster.sites.member.SiteMember."""

    @property
    def second_site(self) -> Sequence[int]: ...
    @property
    def has_stored_members(self) -> bool: ...
    def absence(self) -> str: ...
    def lease_faults(self) -> dict[int, str]: ...
    def change_problem(self, new: Membership, faults: Mapping[int, str]) -> str | None: ...


class Core(Protocol):
    """What a change needs of cluster.core.NodeCore."""

    node_id: int
    replica: Replica
    members: MemberView
    raft: Consensus
    leadership: Leadership

    @property
    def site(self) -> WaitingSite | None: ...
    @property
    def is_ready(self) -> bool: ...
    @property
    def term(self) -> int: ...
    @property
    def cluster_id(self) -> str: ...
    def submit_own(self, command: Command, /) -> object: ...


class MemberChanges:
    """Changes the nodes while `core` leads."""

    def __init__(self, core: Core, runtime: Runtime) -> None:
        self._core, self._runtime = core, runtime
        self._timer: Timer | None = None
        self._submitted = (0, 0)
        """Term and serial of the last change that this node has submitted."""

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    # --- operators ---

    def describe(self) -> NodesAnswer:
        """Answer the query ("nodes",). Raises ValueError unless this node leads."""
        core = self._leader()
        current, recorded = core.members.current, core.replica.membership
        return {
            "cluster_id": core.cluster_id,
            "leader": core.node_id,
            "membership": current.row(),
            "recorded": None if recorded is None else recorded.row(),
            "faults": list(self.all_faults().items()),
            "waits_for": self._waits_for(current),
        }

    def answer(self, request: Sequence[Any]) -> Any:
        """Answer the query ("change_nodes", ...). Raises ValueError with the reason.

        * ("plan", added, removed, vote): the first step of that change, if it is allowed now.
        * ("record",): write the configured nodes into the log, where a change can refer to them."""
        current = self._leader().members.current
        match request:
            case ("record",):
                if not current.serial:
                    self._submit(current.changed(), "first change of the nodes")
                return None
            case ("plan", tuple(added), tuple(removed), bool(vote)):
                members, rules = [*map(added_member, added)], self._core.replica.rules
                new = planned(current, members, removed, vote=vote, rules=rules)
                if new.wanted and (problem := majority_problem(new.wanted, self.faults())):
                    raise ValueError(f"{problem}. First repair or replace the failed nodes")
                if added or removed:
                    self._check_sites(current, new)
                return new.row()
        raise ValueError("change_nodes takes record, or plan with three values")

    def _check_sites(self, current: Membership, new: Membership) -> None:
        """A new node counts as working only if the change waits for it."""
        if (site := self._core.site) is None:
            return
        counted = {each.id for each in new.observers if current.find(each.id) is None}
        unborn = dict.fromkeys(
            counted - {*new.joining, *new.wanted},
            "would count towards the majority before it has started (run `exchange cluster "
            "upgrade --finish` first)",
        )
        if problem := site.change_problem(new, self.all_faults() | unborn):
            raise ValueError(problem)

    def _leader(self) -> Core:
        if not self._core.is_ready:
            raise ValueError(f"node {self._core.node_id} {NOT_LEADING}: repeat the command")
        return self._core

    # --- the voters ---

    def begin(
        self, new: Membership, operator: str = "", reason: str = "", certificate: str = ""
    ) -> None:
        """End the epoch with a stop entry for `new`, the next value of the membership. The entry
        may be lost with the leadership. Raises ValueError with the reason."""
        core = self._leader()
        current = core.members.current
        assert new.epoch > current.epoch, f"epoch {new.epoch} does not follow {current.epoch}"
        if (problem := self._obstacle(new.voter_ids)) is not None:
            raise ValueError(problem)
        known = core.raft.epochs.tokens
        tokens = tuple(known[node] for node in new.voter_ids if known.get(node))
        logger.info("ending epoch %d: nodes %s vote next", current.epoch, list(new.voter_ids))
        core.leadership.end_epoch(new._replace(tokens=tokens), operator, reason, certificate)

    def faults(self) -> dict[int, str]:
        """Return, for each node that could not vote at once, the end of a sentence about it."""
        nodes = self._core.members.current.nodes
        return {each.id: fault for each in nodes if (fault := self._fault(each.id))}

    def all_faults(self) -> dict[int, str]:
        """Return `faults`, and those of nodes that should grant leases and do not."""
        site = self._core.site
        return ({} if site is None else site.lease_faults()) | self.faults()

    def _fault(self, node_id: int) -> str | None:
        raft = self._core.raft
        if node_id == self._core.node_id:
            return None
        if node_id not in raft.links.connected:
            why = raft.links.refusals.get(node_id)
            return "is not connected to the leader" + (f" ({why})" if why else "")
        if node_id in raft.voters:
            if not raft.has_acknowledged(node_id):
                return "is still copying the log, and may not vote"
            lag = raft.lag(node_id)
            return f"lacks {lag:,} log entries" if lag > _BEHIND_ENTRIES_MAX else None
        report = raft.feed.reports.get(node_id)
        if report is None or self._runtime.time() - report.heard_s > _SILENCE_S:
            return "does not report its position"
        if (
            report.durable_index < raft.journal.first_index
            or report.durable_index - report.applied_index > _BEHIND_ENTRIES_MAX
            or (raft.feed.lag_s(node_id, raft.clock.now_ns()) or 0.0) > _BEHIND_S_MAX
        ):
            return f"lacks {raft.commit_index - report.applied_index:,} log entries"
        return None

    def _obstacle(self, voters: Collection[int]) -> str | None:
        """Return why these nodes cannot become the voters now. Each new one must have caught up."""
        faults = self.faults()
        late = [node for node in voters if node in faults and node not in self._core.raft.voters]
        if late:
            return "; ".join(f"node {node} {faults[node]}" for node in late)
        return majority_problem(voters, faults)

    # --- the steps ---

    def look_soon(self) -> None:
        """Call when the membership or this node's role has changed."""
        current = self._core.members.current
        if self._timer is None and current.is_changing:
            self._timer = self._runtime.call_later(_LOOK_S, self._look)

    def _look(self) -> None:
        self._timer = None
        core, current = self._core, self._core.members.current
        if not core.is_ready:
            return
        if core.leadership.is_ending_epoch or self._waits_for(current) is not None:
            pass
        elif current.wanted:
            self.begin(current.with_voters(current.wanted), reason="the nodes have caught up")
        elif current.joining:
            self._submit(current.changed(joining=()), "the nodes have caught up")
        elif current.leaving:
            self._submit(without_leavers(current), "the other nodes have taken over")
        self.look_soon()

    def _waits_for(self, current: Membership) -> str | None:
        """Return what keeps the leader from the next step."""
        if current.wanted:
            return self._obstacle(current.wanted)
        faults, site = self.all_faults(), self._core.site
        if late := [f"node {node} {faults[node]}" for node in current.joining if node in faults]:
            return "; ".join(late)
        if site is None or not (current.joining or {*site.second_site} & {*current.leaving}):
            return None
        if problem := site.change_problem(current, faults):
            return problem
        if site.has_stored_members or site.absence():
            return None
        return "the waiting site has not yet stored the last step"

    def _submit(self, new: Membership, reason: str) -> None:
        if self._submitted != (attempt := (self._core.term, new.serial)):
            self._submitted = attempt
            self._core.submit_own(change_command(new, reason=reason))
