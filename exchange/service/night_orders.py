"""How the log of a running exchange follows trading_day.night_orders of the leader's file."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.cluster.interface import LeaderTask
from replicated_exchange.cluster.service import Command
from replicated_exchange.oms.commands import CommandKind, SetNightOrders
from replicated_exchange.oms.state.exchange_state import ExchangeState

FIRST_RULES: Final = 8


def with_night_orders(are_accepted: bool, scheduled: LeaderTask) -> LeaderTask:
    """The leader's other commands, behind the one that changes the setting if it differs."""

    def due_commands(
        state: ExchangeState, now_ns: int, clients: Sequence[str]
    ) -> Sequence[Command]:
        commands = scheduled(state, now_ns, clients)
        may_set = state.is_loaded and state.rules.version >= FIRST_RULES
        if may_set and state.night_orders.are_accepted != are_accepted:
            return SetNightOrders(CommandKind.SET_NIGHT_ORDERS, are_accepted), *commands
        return commands

    return due_commands
