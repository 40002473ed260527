"""Operator commands for corporate actions and busts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.matching.types import Side
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_DECIMALS,
    ActionKind,
    ratio_text,
)
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    AdjustPositions,
    ApplyCorporateAction,
    BookAgain,
    BustTrade,
    BustTrades,
    BuyIn,
    CommandKind,
    ConvertShares,
    ExecutedSide,
    ExerciseRights,
    FullBustTrades,
    LendShares,
    LocateShares,
    RecordPayment,
    SellOut,
    SplitShares,
    TransferAssets,
)
from replicated_exchange.oms.events import OrderExecuted
from replicated_exchange.oms.handlers import busts, corporate_action_rights, corporate_actions
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.clearing import corrects_shares_of
from replicated_exchange.oms.operators.declaration import UNITS_OF_A_LOOK, OperatorCommand, Sender
from replicated_exchange.oms.operators.indices import counts_shares_of
from replicated_exchange.oms.operators.lost_payments import LostPayment
from replicated_exchange.oms.operators.payout_survey import after_survey, survey_payouts
from replicated_exchange.oms.operators.settings import row_count
from replicated_exchange.oms.price import decimal_text, money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.corporate_action_checks import (
    doubts_about,
    no_holders,
    problem_of_form,
    problem_of_terms,
)
from replicated_exchange.oms.trading.corporate_action_survey import count_holders
from replicated_exchange.oms.wire import Record


def _action_text(command: ApplyCorporateAction) -> str:
    symbol = command.symbol
    action = command.action
    force = command.force
    ratio, amount = (
        ratio_text(command.new_shares, command.old_shares),
        decimal_text(command.cash, CASH_DECIMALS),
    )
    paid = f" --cash {amount}" if command.cash else ""
    texts: dict[int, str] = {
        ActionKind.SPLIT: f"market split {symbol} {ratio}",
        ActionKind.DIVIDEND: f"instruments dividend {symbol} {amount}",
        ActionKind.SPIN_OFF: f"instruments convert {symbol} {command.into} {ratio}{paid} --keep",
        ActionKind.MERGER: f"instruments convert {symbol} {command.into} {ratio}{paid}",
        ActionKind.EXPIRY: f"instruments expire {symbol}{paid}",
        ActionKind.RIGHTS: f"instruments rights {symbol} {command.into} {ratio} --price {amount}",
    }
    return texts.get(action, f"corporate action {action} of {symbol}") + " --force" * bool(force)


def _conversion_text(command: ConvertShares) -> str:
    symbol = command.symbol
    into = command.into
    new = command.new_shares
    old = command.old_shares
    keeps = command.keeps
    if not new and keeps:
        return f"instruments dividend {symbol} {money_text(command.cash)}"
    paid = f" --cash {money_text(command.cash)}" if command.cash else ""
    if not new:
        return f"instruments expire {symbol}{paid}"
    return f"instruments convert {symbol} {into} {new} {old}{paid}{' --keep' if keeps else ''}"


def _busts_text(command: BustTrades) -> str:
    count = row_count(command.sides) // 2
    return f"bust {count} trade{'' if count == 1 else 's'}"


def _exercise_text(command: ExerciseRights) -> str:
    return f"instruments exercise {command.account} {command.symbol} {command.quantity}"


def _split_text(command: SplitShares) -> str:
    return f"market split {command.symbol} {command.new_shares} {command.old_shares}"


def _action_rows(state: ExchangeState, command: corporate_actions.Action) -> Iterator[str]:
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


def _remembered_sides(state: ExchangeState, command: BustTrade) -> Iterator[str]:
    for _, event in state.trades.find(command.match_number):
        yield _side_text(wire.read(OrderExecuted, event))


def _busted_sides(state: ExchangeState, command: FullBustTrades) -> Iterator[str]:
    yield from (_side_text(ExecutedSide(*fields)) for fields in command.sides)
    for symbol, _, count, *ends in command.prices:
        if count:
            first, high, low, last = map(money_text, ends)
            yield f"{symbol} without them: open {first}, high {high}, low {low}, last {last}"


def _check_bust(state: ExchangeState, command: BustTrade) -> None:
    """Spare the second operator a bust that can only fail. Where one operator suffices, the handler
    answers with BustRefused."""
    if state.proposals.approvals == 1:
        return
    number = command.match_number
    _check_standing(state, number)
    if not state.trades.find(number):
        raise RefusedError(
            f"trade {number} is unknown: it does not exist, or the nodes no longer have it"
        )


def _check_busts(state: ExchangeState, command: BustTrades) -> None:
    """As `_check_bust`. The program of release 0.2 names no fees."""
    lacks_fees = any(len(fields) < len(ExecutedSide._fields) for fields in command.sides)
    if lacks_fees and state.ledger is not None and state.ledger.fees.balance:
        raise RefusedError(
            "this program is too old to return the fees of a trade: update it to the release of "
            "the nodes"
        )
    if state.proposals.approvals == 1:
        return
    numbers = {ExecutedSide(*fields).match_number for fields in command.sides}
    if len(numbers) == 1:
        _check_standing(state, numbers.pop())


def _check_standing(state: ExchangeState, match_number: int) -> None:
    if match_number in state.trades.busted:
        raise RefusedError(f"trade {match_number} is already busted")


def _names_shares_of(waiting: Record, symbol: str) -> bool:
    """Whether a proposal moves or locates a number of shares of the instrument."""
    match waiting:
        case AdjustPositions():
            return any(named == symbol for _, named, *_ in waiting.positions)
        case BookAgain():
            return any(LostPayment(*row).symbol == symbol for row in waiting.payments)
        case RecordPayment():
            return waiting.symbol == symbol
        case BuyIn() | SellOut() | LocateShares() | LendShares() | TransferAssets():
            return waiting.symbol == symbol
    return False


def _outdates_shares(done: corporate_actions.Action, waiting: Record) -> bool:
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
        keeps_closed=lambda command: (command.symbol,),
    ),
    OperatorCommand(
        kind=CommandKind.EXERCISE_RIGHTS,
        handler=corporate_action_rights.exercise_rights,
        survey=survey_payouts,
        check=after_survey(corporate_action_rights.check_exercise),
        text=_exercise_text,
        alone=False,
        audience=Audience.ALL_ROLES,
    ),
    OperatorCommand(
        kind=CommandKind.SPLIT_SHARES,
        handler=corporate_actions.apply_action,
        survey=corporate_actions.survey_holders,
        check=corporate_actions.check_action,
        text=_split_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        rows=_action_rows,
        overtakes=_outdates_shares,
        keeps_closed=lambda command: (command.symbol,),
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
        keeps_closed=lambda command: (command.symbol,),
    ),
    OperatorCommand(
        kind=CommandKind.BUST_TRADE,
        handler=busts.bust_trade,
        text=lambda command: f"bust {command.match_number}",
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
        check=_check_busts,
        rows=_busted_sides,
        is_idempotent=True,
    ),
)
