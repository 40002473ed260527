"""Operator commands that close an account, and that allow resets of paper accounts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CloseAccount, CommandKind, SetMaxResets
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.handlers import paper_accounts as paper
from replicated_exchange.oms.handlers.accounts import RefusedError, find, ledger_of, refuse_if
from replicated_exchange.oms.operators.declaration import WARNING, OperatorCommand, is_same_kind
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.paper_accounts import RESETS_MAX


def _check_closing(state: ExchangeState, command: CloseAccount) -> None:
    name = command.account
    find("account", name, ledger_of(state).accounts)
    if name in state.competition.teams:
        raise RefusedError(f"{name} belongs to a team: `exchange competition remove` ends that")
    if state.kyc.of(name).state in (KycState.AML_REVIEW, KycState.REJECTED):
        raise RefusedError(f"{name} is restricted: see `exchange compliance kyc show {name}`")
    if state.partitions.peers and not paper.is_paper(state, name):
        raise RefusedError(
            f"{name} may have real assets in other partitions: check them, and use "
            f"`exchange compliance kyc set {name} account-closed`"
        )
    refuse_if(paper.refusal_of_closing(state, name))


def _close(state: ExchangeState, command: CloseAccount) -> list[Event]:
    _check_closing(state, command)
    return paper.close(state, command.account)


def _closing_rows(state: ExchangeState, command: CloseAccount) -> Iterator[str]:
    if paper.awaits_write_off(state, command.account):
        equity = ledger_of(state).accounts[command.account].equity
        yield f"play money and shares worth {format_exactly(equity)} are written off"


def _check_resets(state: ExchangeState, command: SetMaxResets) -> None:
    most = command.max_resets
    rules = state.signups.rules
    if not 0 <= most <= RESETS_MAX:
        raise RefusedError(f"an account may have 0 to {RESETS_MAX} resets")
    if most and (rules.allows_payouts or not rules.cash):
        raise RefusedError(
            "resets need paper accounts: set signup.cash above 0, without signup.allow_payouts"
        )
    if most and state.partitions.peers:
        raise RefusedError(
            "a reset books a whole account at one moment, which partitions do not share: allow "
            "resets on an exchange with one partition"
        )


def _set_resets(state: ExchangeState, command: SetMaxResets) -> list[Event]:
    _check_resets(state, command)
    state.paper_accounts.max_resets = command.max_resets
    return []


def _reset_rows(state: ExchangeState, command: SetMaxResets) -> Iterator[str]:
    if command.max_resets > 0:
        total = format_exactly(state.signups.rules.cash * (command.max_resets + 1))
        yield f"{WARNING}each customer can lose up to {total} of play money to other accounts"


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.CLOSE_ACCOUNT,
        handler=_close,
        text=lambda command: f"accounts close {command.account}",
        alone=False,
        audience=Audience.STAFF,
        check=_check_closing,
        rows=_closing_rows,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_MAX_RESETS,
        handler=_set_resets,
        text=lambda command: f"users signup resets {command.max_resets}",
        alone=lambda state, command: command.max_resets <= state.paper_accounts.max_resets,
        audience=Audience.ALL_ROLES,
        check=_check_resets,
        rows=_reset_rows,
        overtakes=is_same_kind,
        is_idempotent=True,
    ),
)
