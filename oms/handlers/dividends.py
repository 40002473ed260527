"""The correction of a dividend, and the withdrawal of announced dates. See "Correct a dividend"
in docs/rules/corporate-actions.md. Each `check_...` raises RefusedError and changes nothing."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_PER_UNIT,
    ActionKind,
    ActionPrices,
    ActionTerms,
    payout,
)
from replicated_exchange.oms.accounts.limits import clamped, stored
from replicated_exchange.oms.commands import CorrectDividend, WithdrawAnnouncement
from replicated_exchange.oms.events import DividendAnnounced, DividendCorrected, Event, EventKind
from replicated_exchange.oms.handlers.accounts import RefusedError, ledger_of, refuse_if
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.state.corporate_action_adjustments import AdjustmentKind
from replicated_exchange.oms.state.corporate_actions import AppliedAction
from replicated_exchange.oms.state.dividends import Dividend
from replicated_exchange.oms.state.ex_dividend import ExDividend
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import Findings
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.corporate_action_checks import (
    TOO_MUCH_FOR_A_HOLDER,
    price_after,
    problem_of_state,
)
from replicated_exchange.oms.trading.corporate_action_prices import change_prices
from replicated_exchange.oms.trading.corporate_action_sweep import change_securities
from replicated_exchange.oms.trading.dates import current_date, refusal_of_dates
from replicated_exchange.oms.trading.dividend_orders import adjust_orders
from replicated_exchange.oms.trading.dividends import difference_for, doubts_about_dates
from replicated_exchange.oms.trading.indices import follow_action
from replicated_exchange.oms.trading.payments import refusal_by_balance, refusal_by_bounds
from replicated_exchange.oms.trading.work import begin_job

_ACCOUNT_UNITS: Final = 2


def _terms(symbol: str, cash: int) -> ActionTerms:
    return ActionTerms(symbol, int(ActionKind.DIVIDEND), "", 0, 1, cash)


def old_and_new(state: ExchangeState, command: CorrectDividend) -> tuple[Dividend, Dividend]:
    """The dividend as it is, and as the command would leave it. Raises RefusedError."""
    ledger_of(state)
    old = state.dividends.kept.get(command.number)
    if old is None or old.symbol != command.symbol:
        raise RefusedError(
            f"{command.symbol} has no dividend {command.number} that can be corrected: `exchange "
            "instruments dividends` lists those that can"
        )
    new = replace(
        old,
        cash=old.cash if command.cash is None else command.cash,
        record_date=command.record_date or old.record_date,
        payment_date=command.payment_date or old.payment_date,
    )
    if not 0 <= payout(_terms(old.symbol, new.cash), 0) < old.price_before or new.cash < 0:
        raise RefusedError(
            f"the dividend must be at least 0 and below the price that {old.symbol} had before "
            f"it, {format_price(old.price_before)}: check the amount"
        )
    if (new.record_date, new.payment_date) != (old.record_date, old.payment_date):
        _check_dates(state, old, new)
    elif new.cash == old.cash:
        raise RefusedError(f"dividend {old.number} has these terms already: nothing has changed")
    elif not new.cash and old.payment_date:  # nothing is left to wait for
        new.payment_date = min(old.payment_date, current_date(state))
    return old, new


def _check_dates(state: ExchangeState, old: Dividend, new: Dividend) -> None:
    if not old.payment_date:
        raise RefusedError(f"dividend {old.number} is paid already: only its amount can change")
    refuse_if(refusal_of_dates(*filter(None, (new.record_date, new.payment_date))))
    run_date = state.clearing.progress.run_date
    if new.record_date != old.record_date:
        if 0 < old.record_date <= run_date:
            passed = date_text(old.record_date)
            raise RefusedError(f"the holders of {passed} are recorded: keep that record date")
        if new.record_date < run_date:
            facts = f"the record date {date_text(new.record_date)} has passed"
            raise RefusedError(f"{facts}: choose {date_text(run_date)} or a later date")
    if new.payment_date <= new.record_date:
        facts = f"the payment date must be after the record date {date_text(new.record_date)}"
        raise RefusedError(facts)


def doubts_about(state: ExchangeState, command: CorrectDividend) -> list[str]:
    """The reasons for which a correction needs `force`."""
    old, new = old_and_new(state, command)
    doubts = []
    if command.record_date or command.payment_date:
        doubts += doubts_about_dates(current_date(state), new.record_date, new.payment_date)
    if new.cash and not old.cash and old.record_date and not command.payment_date:
        doubts.append(
            f"the reversal of dividend {old.number} has ended its payment date, so it is paid at "
            "once; a new dividend after `exchange clearing announce` has dates again"
        )
    if new.cash != old.cash and 4 * new.cash >= old.price_before * CASH_PER_UNIT:
        price = format_price(old.price_before)
        doubts.append(f"the dividend is a quarter or more of the price before it, {price}")
    return doubts


def _action_of(state: ExchangeState, dividend: Dividend) -> AppliedAction | None:
    """Its record for busts, while one can reach it."""
    recent = state.recent_actions.applied
    return next((each for each in recent if each.dividend == dividend.number), None)


def moves_prices(state: ExchangeState, old: Dividend, new: Dividend) -> bool:
    """Whether the prices are still those that the dividend and the later actions have set, and must
    follow its amount. Once the instrument has traded, the market has made them."""
    action, listing = _action_of(state, old), state.listings[old.symbol]
    if action is None or old.symbol in state.ended:
        return False
    trades = action.trades_before if action.last_match_number > state.trades.last_numbers[2] else 0
    price, corrected = (_price_now(state, old, _price_after(state, each)) for each in (old, new))
    has_traded = listing.day.has_lit_trades and listing.day.trade_count > trades
    return listing.mark_price == price != corrected and not has_traded


def _later_actions(state: ExchangeState, dividend: Dividend) -> list[AppliedAction]:
    """Those of its instrument. The dividend must have a record for busts."""
    own = [each for each in state.recent_actions.applied if each.terms.symbol == dividend.symbol]
    return own[[each.dividend for each in own].index(dividend.number) + 1 :]


def _price_now(state: ExchangeState, dividend: Dividend, price: int) -> int:
    """What the later actions make of a price from just after the dividend."""
    for each in _later_actions(state, dividend):
        price = price_after(state.listings[dividend.symbol], each.terms, each.prices.into, price)
    return price


def _per_present_share(state: ExchangeState, dividend: Dividend, cash: int) -> int:
    for later in state.adjustments.of(dividend.symbol)[dividend.adjustment :]:
        if later.kind == AdjustmentKind.SPLIT:
            cash = cash * later.after // later.before
    return cash


def _price_after(state: ExchangeState, dividend: Dividend) -> int:
    symbol = dividend.symbol
    terms = _terms(symbol, dividend.cash)
    return price_after(state.listings[symbol], terms, 0, dividend.price_before)


def check_correction(state: ExchangeState, command: CorrectDividend) -> None:
    old, new = old_and_new(state, command)
    _, _, paid, *overflows = map(int, state.findings or (0, 0, 0))
    refuse_if(TOO_MUCH_FOR_A_HOLDER if overflows else refusal_by_bounds(state, None, paid))
    if moves_prices(state, old, new) and (problem := problem_of_state(state.listings[old.symbol])):
        raise RefusedError(f"the correction changes the prices, so {problem}")
    if not command.force and (doubts := doubts_about(state, command)):
        raise RefusedError(
            f"{'; '.join(doubts)}. Check the terms, and add --force if they are right"
        )


def survey_differences(
    state: ExchangeState, command: CorrectDividend, findings: Findings, room: int
) -> tuple[Findings, int, bool]:
    """The findings are the next holder, the holders so far, and the sum of their differences. A 1
    follows if a holder has no room for its difference."""
    (old, new), accounts = old_and_new(state, command), ledger_of(state).accounts
    first, positions, paid, *overflows = map(int, findings or (0, 0, 0))
    end = min(first + max(room // _ACCOUNT_UNITS, 1), len(old.shares))
    for name, shares in islice(old.shares.items(), first, end):
        if shares and name in accounts:  # which wakes an idle customer for the sweep
            difference = difference_for(shares, old.cash, new.cash)
            if refusal_by_balance(state, accounts[name], "", difference):
                overflows = [1]
            positions, paid = positions + 1, paid + difference
    found = end, positions, stored(paid), *overflows
    return found, _ACCOUNT_UNITS * (end - first), end == len(old.shares)


def correct_dividend(state: ExchangeState, command: CorrectDividend) -> list[Event]:
    """Afterwards all records read as if the dividend had had its new terms from the start."""
    (old, new), (_, positions, paid) = old_and_new(state, command), map(int, state.findings)
    symbol, listing = old.symbol, state.listings[old.symbol]
    mark_before, of_indices, fall = listing.mark_price, [], 0
    if moves_prices(state, old, new):
        fall = mark_before - _price_now(state, old, _price_after(state, new))
        of_indices = _change_prices(state, old, new)
        _rebase_later_dividends(state, new)
    if (action := _action_of(state, old)) is not None:
        action.terms, action.payment_date = _terms(symbol, new.cash), new.payment_date
        action.prices = action.prices._replace(after=_price_after(state, new))
    _correct_records(state, old, new)
    state.dividends.kept[old.number], state.tasks.adjusted = new, symbol
    prices = ActionPrices(mark_before, listing.mark_price, 0)
    change_securities(state, ledger_of(state), _terms(symbol, fall * CASH_PER_UNIT), prices)
    corrected = DividendCorrected(
        EventKind.DIVIDEND_CORRECTED,
        "",
        symbol,
        old.number,
        cash_before=old.cash,
        cash=new.cash,
        record_date=new.record_date,
        payment_date_before=old.payment_date,
        payment_date=new.payment_date,
        price_before=prices.before,
        price_after=prices.after,
        positions=positions,
        paid=clamped(paid),
    )
    cursor = old.number, old.cash, old.payment_date, prices.before, prices.after
    booked = begin_job(state, JobKind.APPLY_ACTION, symbol, cursor)
    if prices.after != prices.before:
        fall = prices.before - prices.after
        change = ExDividend(fall, old.known_through, int(state.takes_night_orders))
        booked += adjust_orders(state, listing, old.number, change)
    return [wire.whole(corrected), *of_indices, *booked]


def _change_prices(state: ExchangeState, old: Dividend, new: Dividend) -> list[Event]:
    """Take the old dividend back, and apply the new one. An index may follow only one of them."""
    symbol, listing = old.symbol, state.listings[old.symbol]
    whole = _price_now(state, old, old.price_before)
    rise = whole - listing.mark_price
    fall = whole - _price_now(state, old, _price_after(state, new))
    old_cash, new_cash = (_per_present_share(state, old, each.cash) for each in (old, new))
    same_part = old_cash * listing.mark_price // whole
    events: list[Event] = []
    for cash, for_indices in ((-rise * CASH_PER_UNIT, same_part), (fall * CASH_PER_UNIT, new_cash)):
        if cash:
            index_price = state.index_price(listing)
            changed = partial(price_after, listing, _terms(symbol, cash), 0)
            change_prices(state, listing, changed)
            events += follow_action(state, _terms(symbol, for_indices), index_price, changed)
    return events


def _rebase_later_dividends(state: ExchangeState, corrected: Dividend) -> None:
    """Let them start from the corrected price, so that their own corrections still move it."""
    listing, price = state.listings[corrected.symbol], _price_after(state, corrected)
    for action in _later_actions(state, corrected):
        before, price = price, price_after(listing, action.terms, action.prices.into, price)
        if (later := state.dividends.kept.get(action.dividend)) is not None:
            later.price_before = before
            action.prices = action.prices._replace(before=before, after=price)
            _correct_ratio(state, later)


def _correct_ratio(state: ExchangeState, dividend: Dividend) -> None:
    symbol, before = dividend.symbol, dividend.price_before
    after = max(before - payout(_terms(symbol, dividend.cash), 0), 1)
    state.adjustments.correct(symbol, dividend.adjustment, after, before)


def _correct_records(state: ExchangeState, old: Dividend, new: Dividend) -> None:
    """Correct the ratio that adjusts earlier prices, and the subscription prices of rights."""
    outstanding = state.recent_actions.rights
    _correct_ratio(state, new)
    more = _per_present_share(state, old, old.cash - new.cash)
    for name in old.rights:
        if (rights := outstanding.get(name)) is not None:
            outstanding[name] = rights._replace(price=max(rights.price + more, 0))


def check_withdrawal(state: ExchangeState, command: WithdrawAnnouncement) -> None:
    symbol = command.symbol
    if symbol not in state.clearing.announced:
        raise RefusedError(
            f"no dates wait for a dividend of {symbol}: `exchange clearing rules` lists those that "
            "do, and `exchange instruments correct-dividend` changes those of an applied one"
        )


def withdraw_announcement(state: ExchangeState, command: WithdrawAnnouncement) -> list[Event]:
    del state.clearing.announced[command.symbol]
    state.dividends.record_dates.pop(command.symbol, None)
    return [
        wire.whole(
            DividendAnnounced(
                EventKind.DIVIDEND_ANNOUNCED, "", command.symbol, record_date=0, payment_date=0
            )
        )
    ]
