"""The order of a roll, and the steps before and after a restart. They ask the nodes as an operator,
and are the same under every service manager."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Sequence
from typing import Final

from replicated_exchange.cluster.errors import no_node_answers
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.monitoring.status import CLOSE_ENTRIES
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.checks.active_rules import OldProgram, require_known
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import (
    MARKET_DATA,
    NODE,
    POST_TRADE,
    RELAY,
    Process,
)
from replicated_exchange.exchange.config.settings import (
    has_https,
)
from replicated_exchange.exchange.connections import pairs
from replicated_exchange.exchange.connections.http_client import (
    leader_of,
    readiness,
    without_aliases,
)
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.machine.processes import find_process
from replicated_exchange.exchange.roll.platform import (
    RollStopped,
    chosen,
    obstacle_to_takeover,
    wait_until,
    waits_in_order,
)
from replicated_exchange.oms.version import SHARED_RULES_VERSION

POLL_S: Final = 0.2
_ANSWER_S: Final = 2.0
_LATE_ANSWER_S: Final = 10.0
"""If no node answers in time, this machine may be the slow one."""

Statuses = dict[int, NodeStatus]


def statuses_of(config: Config) -> Statuses:
    """The status of each node that answers. Raises Unreachable if none does."""
    for timeout_s in (_ANSWER_S, _LATE_ANSWER_S):
        asking = Nodes.for_anybody(config).call(admin.status_of_each, timeout_s)
        answers = system.run(asking)
        if found := {node: one for node, one in answers.items() if isinstance(one, dict)}:
            return without_aliases(found)
    raise admin.Unreachable(config.labelled(no_node_answers(answers.values())))


def _is_observer(status: NodeStatus) -> bool:
    return status["role"] == "observer"


def voters_of(statuses: Statuses, configured: Sequence[int]) -> Sequence[int]:
    """The nodes that vote, by the leader's knowledge."""
    leader = statuses.get(leader_of(statuses) or 0)
    return configured if leader is None else leader.get("voters", configured)


def active_rules(statuses: Statuses) -> int | None:
    """The rules in force, by the leader's knowledge; None if no node's release reports them."""
    known = {node: one["active_rules"] for node, one in statuses.items() if "active_rules" in one}
    rules: int | None = known.get(leader_of(statuses) or 0, max(known.values(), default=None))
    return rules


def obstacle_of(node: int, statuses: Statuses) -> str:
    """Why the cluster cannot count on this node; "" if it can."""
    status, leader = statuses.get(node), leader_of(statuses)
    if status is None:
        return f"node {node} does not answer"
    for peer in sorted(statuses.keys() - {node, *status["peers_connected"]}):
        if not _is_observer(statuses[peer]):
            why = status["peers_refused"].get(str(peer), "")
            return f"node {node} is not connected to node {peer}{why and ': '}{why}"
    if leader is None or status["leader_id"] != leader:
        return f"node {node} has no leader"
    if not status["may_vote"] and not _is_observer(status):
        return f"node {node} may not vote before it has caught up"
    behind = statuses[leader]["commit_index"] - status["applied_index"]
    return f"node {node} is {behind:,} log entries behind" if behind > CLOSE_ENTRIES else ""


def in_order(
    processes: Sequence[Process], statuses: Statuses, serving: Collection[str] = ()
) -> list[Process]:
    """Nodes come first, so that no process meets a leader with an older program. Among them, one
    that is down comes first, because no other may stop meanwhile. Observers follow, and the leader
    is last: it hands over only once. The gateways follow the processes that they read. The
    `serving` processes of pairs follow those that wait, so their clients move only once."""
    leader = leader_of(statuses)

    def rank(process: Process) -> tuple[int, ...]:
        if process.kind is not NODE:
            return 1 if process.kind in (MARKET_DATA, POST_TRADE) else 2, process.name in serving
        status = statuses.get(process.number)
        if status is None:
            return (0,)
        is_well = not obstacle_of(process.number, statuses)
        return 0, process.number == leader, is_well, not _is_observer(status)

    return sorted(processes, key=rank)


class Steps:
    """The steps of a turn, for a machine that reaches the nodes. Each waits up to `timeout_s`.
    With `is_local`, a plan has only the processes of the configuration's own site."""

    def __init__(self, config: Config, timeout_s: float, *, is_local: bool = False) -> None:
        self._is_local = is_local and bool(config.sites.of_nodes)
        self.config = config
        self.timeout_s = timeout_s

    def plan(self, names: Sequence[str], *, has_all: bool) -> list[str]:
        """As Platform.plan."""
        statuses = statuses_of(self.config)
        for node, status in statuses.items():
            if "newest_rules" not in status:
                raise RollStopped(
                    f"node {node} runs release 0.2 or an earlier one, whose nodes refuse those "
                    "of later releases. Nothing was restarted: follow the steps in CHANGELOG.md"
                )
        processes = self.config.local_processes() if self._is_local else self.config.processes()
        paired = filter(self.config.spare_of, processes if names or has_all else ())
        reasons = system.run(pairs.reasons_of(self.config, paired))
        serving = [name for name, why in reasons.items() if why.holds_name]
        if relays := [each for each in processes if each.kind is RELAY and (names or has_all)]:
            reasons = system.run(pairs.reasons_of(self.config, relays))
            serving += [name for name, why in reasons.items() if why.serves]
        if has_all and not names:
            absent = system.run(pairs.absent_among(processes))
            processes = [each for each in processes if each.name not in absent]
        ordered = in_order(processes, statuses, serving)
        if names:
            return chosen([each.name for each in ordered], names)
        return [each.name for each in ordered if has_all or each.kind is NODE]

    def check_own_program(self) -> int:
        """Fail unless this program can run under the active rules, and return them."""
        rules = active_rules(statuses_of(self.config)) or 0
        try:
            require_known(rules)
        except OldProgram as error:
            raise RollStopped(
                f"{error}. To return to older rules, you must restore a backup"
            ) from error
        if rules < SHARED_RULES_VERSION:
            raise RollStopped(
                f"this program can join only an exchange under rules {SHARED_RULES_VERSION} or "
                "later: finish the upgrade to the release before it, or see "
                "docs/operate/runbooks-nodes.md, Upgrade"
            )
        return rules

    def prepare(self, name: str) -> int | None:
        """Wait until all other voters are ready, and take the leadership from this process. A
        process that serves waits until its spare is ready, and a relay until the other one is."""
        process, new_leader = self._find(name), None

        def obstacle() -> str:
            nonlocal new_leader
            statuses = statuses_of(self.config)
            voters = voters_of(statuses, self.config.voter_ids)
            if process.number not in voters:
                return ""
            leads = leader_of(statuses) == process.number
            if not leads:  # its own faults do not count
                statuses.pop(process.number, None)
            for node in voters:
                if node != process.number and (problem := obstacle_of(node, statuses)):
                    return problem
            if not leads:
                return ""
            handing = Nodes(self.config).call(admin.transfer, None, only_from=process.number)
            _, new_leader, _ = system.run(handing)
            return obstacle()

        if process.kind is NODE:
            self._wait(obstacle, f"it was not safe to stop {name}")
        elif self.config.spare_of(process):
            self._wait(lambda: self._spare_obstacle(process), f"it was not safe to stop {name}")
        elif process.kind is RELAY:
            self._wait(lambda: self._relay_obstacle(process), f"it was not safe to stop {name}")
        return new_leader

    def _relay_obstacle(self, process: Process) -> str:
        """Without a relay, orders that need cash from another partition are rejected."""
        reasons = system.run(pairs.reasons_of(self.config, self.config.processes(RELAY)))
        own = reasons.pop(process.name)
        if not own.serves or any(other.serves for other in reasons.values()):
            return ""
        return ", and ".join(f"{name} is not ready ({why.reason})" for name, why in reasons.items())

    def _spare_obstacle(self, process: Process) -> str:
        """Why the other process of the pair cannot replace this one; "" if it can or need not."""
        pair = pairs.pair_of(self.config, process)
        reasons = system.run(pairs.reasons_of(self.config, pair))
        if not reasons[process.name].holds_name:
            return ""
        [other] = (each for each in pair if each != process)
        doubted = system.run(pairs.doubted_sessions(other))
        return obstacle_to_takeover(other.name, reasons[other.name], doubted)

    def wait_for(
        self, name: str, not_restarted: Callable[[NodeStatus | None], str] | None = None
    ) -> None:
        """Wait until a process is ready to serve, or to take over. `not_restarted` is asked first,
        with the status of a node or None; it returns why this is not the new process, or
        raises RollStopped."""
        process = self._find(name)

        def obstacle() -> str:
            statuses: Statuses = {}
            if process.kind is NODE:
                with contextlib.suppress(admin.Unreachable):
                    statuses = statuses_of(self.config)
            if not_restarted and (problem := not_restarted(statuses.get(process.number))):
                return problem
            if process.kind is NODE:
                return obstacle_of(process.number, statuses)
            why = system.run(readiness(process.http, has_https=has_https(self.config, process)))
            if waits_in_order(why) or why.needs_confirmation:  # a roll cannot confirm a loss
                return ""
            return "" if why.site == self.config.sites.here and self._site_waits() else why.reason

        self._wait(obstacle, f"{name} has not become ready")

    def _site_waits(self) -> bool:
        here = self.config.sites.here
        statuses = statuses_of(self.config)
        leader = statuses.get(leader_of(statuses) or 0)
        return leader is not None and leader.get("active_site", here) != here

    def _find(self, name: str) -> Process:
        chosen([each.name for each in self.config.processes()], [name])
        return find_process(self.config, name)

    def _wait(self, obstacle: Callable[[], str], what: str) -> None:
        def patient() -> str:
            try:
                return obstacle()
            except (admin.Unreachable, admin.NoQuorum, ValueError) as error:
                return str(error)

        wait_until(patient, what, self.timeout_s, POLL_S)
