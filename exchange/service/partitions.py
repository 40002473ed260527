"""How the log of a running exchange learns of the further partitions in exchange.toml, and a
partition of the names of its instruments."""

from __future__ import annotations

from collections.abc import Sequence

from replicated_exchange.cluster.interface import LeaderTask
from replicated_exchange.cluster.service import Command
from replicated_exchange.oms.commands import CommandKind, SetPartitions
from replicated_exchange.oms.commands.identifiers import SetIdentifiers
from replicated_exchange.oms.state.exchange_state import ExchangeState

FIRST_RULES = 6
_NAMES_FROM_RULES = 7


def with_partitions(number: int, count: int, scheduled: LeaderTask | None) -> LeaderTask:
    """The leader's commands of a schedule, after the one that adds the missing partitions."""

    def due_commands(
        state: ExchangeState, now_ns: int, clients: Sequence[str]
    ) -> Sequence[Command]:
        may_add = state.is_loaded and state.rules.version >= FIRST_RULES
        if may_add and len(state.partitions.peers) < count - 1:
            return (SetPartitions(CommandKind.SET_PARTITIONS, number, count, is_new=False),)
        if scheduled is None or state.partitions.unread:  # the outage lasts until it has caught up
            return ()
        return scheduled(state, now_ns, clients)

    return due_commands


def with_names(naming: Sequence[SetIdentifiers], scheduled: LeaderTask) -> LeaderTask:
    """The same, and once the names of the file for a partition that has none, as one that release
    0.4 has started. Where changes need two operators, `exchange config apply` proposes them."""
    left = list(naming)

    def due_commands(
        state: ExchangeState, now_ns: int, clients: Sequence[str]
    ) -> Sequence[Command]:
        commands = list(scheduled(state, now_ns, clients))
        if left and state.is_loaded and state.rules.version >= _NAMES_FROM_RULES:
            if not state.identifiers.checksums["name"] and state.proposals.approvals <= 1:
                for setting in left:
                    if listed := tuple(row for row in setting.rows if row[1] in state.listings):
                        commands.append(setting._replace(rows=listed))
            left.clear()
        return commands

    return due_commands
