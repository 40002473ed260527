"""Operator commands for corporate actions and busts."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from replicated_exchange.matching.types import Side
from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_DECIMALS,
    ActionKind,
    ratio_text,
)
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind, ExecutedSide
from replicated_exchange.oms.events import OrderExecuted
from replicated_exchange.oms.handlers import busts, corporate_action_rights, corporate_actions
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.clearing import corrects_shares_of
from replicated_exchange.oms.operators.declaration import UNITS_OF_A_LOOK, OperatorCommand, Sender
from replicated_exchange.oms.operators.indices import counts_shares_of
from replicated_exchange.oms.operators.lost_payments import LostPayment
from replicated_exchange.oms.operators.payout_survey import after_survey, survey_payouts
from replicated_exchange.oms.price import decimal_text, money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.corporate_action_checks import (
    doubts_about,
    no_holders,
    problem_of_form,
    problem_of_terms,
)
from replicated_exchange.oms.trading.corporate_action_survey import count_holders


def _action_text(
    symbol: str, action: int, into: str, new: int, old: int, cash: int, force: bool
) -> str:
    ratio, amount = ratio_text(new, old), decimal_text(cash, CASH_DECIMALS)
    paid = f" --cash {amount}" if cash else ""
    texts: dict[int, str] = {
        ActionKind.SPLIT: f"market split {symbol} {ratio}",
        ActionKind.DIVIDEND: f"instruments dividend {symbol} {amount}",
        ActionKind.SPIN_OFF: f"instruments convert {symbol} {into} {ratio}{paid} --keep",
        ActionKind.MERGER: f"instruments convert {symbol} {into} {ratio}{paid}",
        ActionKind.EXPIRY: f"instruments expire {symbol}{paid}",
        ActionKind.RIGHTS: f"instruments rights {symbol} {into} {ratio} --price {amount}",
    }
    return texts.get(action, f"corporate action {action} of {symbol}") + " --force" * bool(force)


def _conversion_text(symbol: str, into: str, new: int, old: int, cash: int, keeps: bool) -> str:
    if not new and keeps:
        return f"instruments dividend {symbol} {money_text(cash)}"
    paid = f" --cash {money_text(cash)}" if cash else ""
    if not new:
        return f"instruments expire {symbol}{paid}"
    return f"instruments convert {symbol} {into} {new} {old}{paid}{' --keep' if keeps else ''}"


def _busts_text(sides: Sequence[Any] | int, *_: Any) -> str:
    count = (sides if isinstance(sides, int) else len(sides)) // 2
    return f"bust {count} trade{'' if count == 1 else 's'}"


def _action_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    """With many accounts, the lines follow from the first of them. The check knows all."""
    terms, _ = corporate_actions.terms_in(command)
    if problem := problem_of_form(state, terms):
        raise RefusedError(problem)
    holders, _, _ = count_holders(state, terms, no_holders(state, terms), UNITS_OF_A_LOOK)
    if problem := problem_of_terms(state, terms, holders):
        raise RefusedError(problem)
    if not terms.ends_instrument:
        before, after, _ = map(money_text, holders.prices)
        yield f"instrument {terms.symbol}: price {before} -> {after}"
    yield from doubts_about(state, terms, holders)


def _side_text(side: ExecutedSide | OrderExecuted) -> str:
    fee = f", fee {money_text(side.fee)}" if side.fee else ""
    verb = "bought" if side.side == Side.BUY else "sold"
    return (
        f"trade {side.match_number}: {side.account} {verb} {side.last_qty:,} {side.symbol} at "
        f"{money_text(side.last_price)}{fee}"
    )


def _remembered_sides(state: ExchangeState, command: Command) -> Iterator[str]:
    for _, event in state.trades.find(command[1]):
        yield _side_text(OrderExecuted(*event))


def _busted_sides(state: ExchangeState, command: Command) -> Iterator[str]:
    _, sides, prices, *_ = command
    yield from (_side_text(ExecutedSide(*fields)) for fields in sides)
    for symbol, _, count, *ends in prices:
        if count:
            first, high, low, last = map(money_text, ends)
            yield f"{symbol} without them: open {first}, high {high}, low {low}, last {last}"


def _check_bust(state: ExchangeState, command: Command) -> None:
    """Spare the second operator a bust that can only fail. Where one operator suffices, the handler
    answers with BustRefused. The program of release 0.2 names no fees."""
    lacks_fees = command[0] == CommandKind.BUST_TRADES and any(
        len(fields) < len(ExecutedSide._fields) for fields in command[1]
    )
    if lacks_fees and state.ledger is not None and state.ledger.fees.balance:
        raise RefusedError(
            "this program is too old to return the fees of a trade: update it to the release of "
            "the nodes"
        )
    if state.proposals.approvals == 1:
        return
    if command[0] == CommandKind.BUST_TRADE:
        numbers = {command[1]}
    else:
        numbers = {ExecutedSide(*fields).match_number for fields in command[1]}
    if len(numbers) == 1 and (number := numbers.pop()) in state.trades.busted:
        raise RefusedError(f"trade {number} is already busted")
    if command[0] == CommandKind.BUST_TRADE and not state.trades.find(command[1]):
        raise RefusedError(
            f"trade {command[1]} is unknown: it does not exist, or the nodes no longer have it"
        )


def _names_shares_of(waiting: Command, symbol: str) -> bool:
    """Whether a proposal moves or locates a number of shares of the instrument."""
    match waiting:
        case CommandKind.ADJUST_POSITIONS, rows, *_:
            return any(row[1] == symbol for row in rows)
        case CommandKind.BOOK_AGAIN, rows, *_:
            return any(LostPayment(*row).symbol == symbol for row in rows)
        case (
            (CommandKind.BUY_IN | CommandKind.SELL_OUT | CommandKind.LOCATE_SHARES, _, named, *_)
            | (CommandKind.LEND_SHARES, _, _, named, *_)
            | (CommandKind.TRANSFER_ASSETS, _, _, _, named, *_)
        ):
            return bool(named == symbol)
    return False


def _outdates_shares(done: Command, waiting: Command) -> bool:
    """A split changes the shares of its instrument, and a merger those of the buyer. The
    correction of a break is outdated by each action that moves shares."""
    terms, _ = corporate_actions.terms_in(done)
    if corrects_shares_of(waiting, terms.symbol, terms.into):
        return terms.action != ActionKind.DIVIDEND
    if _names_shares_of(waiting, terms.symbol):
        return terms.action == ActionKind.SPLIT or terms.ends_instrument
    if terms.action == ActionKind.MERGER:
        return counts_shares_of(waiting, terms.into)
    return terms.action == ActionKind.SPLIT and counts_shares_of(waiting, terms.symbol)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.APPLY_CORPORATE_ACTION,
        handler=corporate_actions.apply_action,
        survey=corporate_actions.survey_holders,
        check=corporate_actions.check_action,
        text=_action_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        rows=_action_rows,
        overtakes=_outdates_shares,
        keeps_closed=lambda command: (command[1],),
    ),
    OperatorCommand(
        kind=CommandKind.EXERCISE_RIGHTS,
        handler=corporate_action_rights.exercise_rights,
        survey=survey_payouts,
        check=after_survey(corporate_action_rights.check_exercise),
        text=lambda account, symbol, count: f"instruments exercise {account} {symbol} {count}",
        alone=False,
        audience=Audience.ALL_ROLES,
    ),
    OperatorCommand(
        kind=CommandKind.SPLIT_SHARES,
        handler=corporate_actions.apply_action,
        survey=corporate_actions.survey_holders,
        check=corporate_actions.check_action,
        text=lambda symbol, new, old: f"market split {symbol} {new} {old}",
        alone=False,
        audience=Audience.ALL_ROLES,
        rows=_action_rows,
        overtakes=_outdates_shares,
        keeps_closed=lambda command: (command[1],),
    ),
    OperatorCommand(
        kind=CommandKind.CONVERT_SHARES,
        handler=corporate_actions.apply_action,
        survey=corporate_actions.survey_holders,
        check=corporate_actions.check_action,
        text=_conversion_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        rows=_action_rows,
        overtakes=_outdates_shares,
        keeps_closed=lambda command: (command[1],),
    ),
    OperatorCommand(
        kind=CommandKind.BUST_TRADE,
        handler=busts.bust_trade,
        text=lambda match_number, reason: f"bust {match_number}",
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        survey=busts.survey_prices,
        check=_check_bust,
        rows=_remembered_sides,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.BUST_TRADES,
        handler=busts.bust_trades,
        text=_busts_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        survey=busts.survey_prices,
        check=_check_bust,
        rows=_busted_sides,
        is_idempotent=True,
    ),
)
