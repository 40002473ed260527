"""How the log of a running exchange learns of the further partitions in exchange.toml."""

from __future__ import annotations

from collections.abc import Sequence

from replicated_exchange.cluster.interface import LeaderTask
from replicated_exchange.cluster.service import Command
from replicated_exchange.oms.commands import CommandKind, SetPartitions
from replicated_exchange.oms.state.exchange_state import ExchangeState

FIRST_RULES = 6


def with_partitions(number: int, count: int, scheduled: LeaderTask | None) -> LeaderTask:
    """The leader's commands of a schedule, after the one that adds the missing partitions."""

    def due_commands(
        state: ExchangeState, now_ns: int, clients: Sequence[str]
    ) -> Sequence[Command]:
        may_add = state.is_loaded and state.rules.version >= FIRST_RULES
        if may_add and len(state.partitions.peers) < count - 1:
            return (SetPartitions(CommandKind.SET_PARTITIONS, number, count, is_new=False),)
        return () if scheduled is None else scheduled(state, now_ns, clients)

    return due_commands
