"""Operator commands for one of several partitions. See docs/operate/partitions.md."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.accounts.partition_limit_shares import HIGHEST_WEIGHT
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    CatchUp,
    CommandKind,
    KeepCash,
    ReleasePartition,
    SetLimitShares,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.accounts import account_of
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender
from replicated_exchange.oms.operators.settings import (
    Field,
    Setting,
    never_safer,
    row_count,
    rows_of,
    settings_of,
)
from replicated_exchange.oms.price import format_exactly, money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import RETURN_WAIT_NS, Topic
from replicated_exchange.oms.trading import lost_history
from replicated_exchange.oms.trading.partition_cash import ask_for_kept_cash

KEEPS_MAX: Final = 1_000
"""The leader looks at each of them every few seconds."""
_KEPT: Final = Field("kept cash", never_safer, format_exactly)


def _check_partitioned(state: ExchangeState) -> None:
    if not state.partitions.peers:
        raise RefusedError(
            "this exchange has one partition: `exchange partitions add` adds another"
        )


def _check_keep(state: ExchangeState, command: KeepCash) -> None:
    _check_partitioned(state)
    keeps = state.partitions.keeps
    if not 0 <= command.amount <= HIGHEST_VALUE:
        raise RefusedError(f"the amount must be 0 to {format_exactly(HIGHEST_VALUE)}")
    if command.amount and command.account not in keeps and len(keeps) >= KEEPS_MAX:
        raise RefusedError(
            f"{KEEPS_MAX:,} accounts keep cash in this partition, the most that are allowed: set "
            "the amount of another one to 0 first"
        )


def _kept(state: ExchangeState, command: KeepCash) -> Iterator[Setting]:
    name = account_of(state, command.account).name
    return settings_of(
        ["amount"], f"account {name}", [_KEPT], [state.partitions.keeps.get(name, 0)]
    )


def _keep_cash(state: ExchangeState, command: KeepCash) -> list[Event]:
    state.partitions.keeps.pop(command.account, None)
    if command.amount:
        state.partitions.keeps[command.account] = command.amount
        ask_for_kept_cash(state, account_of(state, command.account))
    return []


def _catch_up(state: ExchangeState, command: CatchUp) -> list[Event]:
    _check_partitioned(state)
    partitions = state.partitions
    partitions.returned_ns, partitions.unread = state.last_time_ns, dict.fromkeys(partitions.peers)
    partitions.queues_until_ns = state.last_time_ns + RETURN_WAIT_NS
    state.note_partitions()
    return []


def _check_release(state: ExchangeState, command: ReleasePartition) -> None:
    _check_partitioned(state)
    if not (state.partitions.comparing or state.partitions.unread):
        raise RefusedError(f"partition {state.partitions.number} takes orders already")


def _release(state: ExchangeState, command: ReleasePartition) -> list[Event]:
    partitions = state.partitions
    for number in partitions.unread | partitions.comparing if state.is_divided else ():
        if number in partitions.peers and partitions.peers[number].reports:
            partitions.ping(number, state.last_time_ns, wait_ns=0)
    partitions.unread.clear()
    return lost_history.release(state)


def _check_shares(state: ExchangeState, command: SetLimitShares) -> None:
    _check_partitioned(state)
    count = len(state.partitions.peers) + 1
    if len(command.weights) != count or not all(
        1 <= each <= HIGHEST_WEIGHT for each in command.weights
    ):
        raise RefusedError(
            f"give one weight from 1 to {HIGHEST_WEIGHT:,} for each of the {count} partitions"
        )
    if len({*state.summaries.weights.values()}) > 1:
        raise RefusedError(
            "not all partitions use the previous proportions yet: repeat the command when all have "
            "started their next day"
        )


def _set_shares(state: ExchangeState, command: SetLimitShares) -> list[Event]:
    state.summaries.next_weights = tuple(command.weights)
    state.partitions.post(Topic.SHARES)
    return []


def _shares_text(command: SetLimitShares) -> str:
    weights = rows_of(command.weights)
    if weights is None:
        return f"partitions shares ({row_count(command.weights):,} weights)"
    return " ".join(("partitions shares", *map(str, weights)))


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.CATCH_UP,
        handler=_catch_up,
        text=lambda command: "market close (no matching until a relay has brought it)",
        alone=True,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE | Sender.LEADER,
        check=lambda state, command: _check_partitioned(state),
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_LIMIT_SHARES,
        handler=_set_shares,
        text=_shares_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_shares,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.KEEP_CASH,
        handler=_keep_cash,
        text=lambda command: f"partitions keep {command.account} {money_text(command.amount)}",
        alone=True,
        audience=Audience.ALL_ROLES,
        check=_check_keep,
        settings=_kept,
    ),
    OperatorCommand(
        kind=CommandKind.RELEASE_PARTITION,
        handler=_release,
        text=lambda command: "partitions release",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_release,
        is_idempotent=True,
    ),
)
