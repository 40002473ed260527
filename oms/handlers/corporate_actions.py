"""Corporate actions (splits, dividends, mergers, spin-offs, rights), and changes of instrument
parameters. See docs/rules/corporate-actions.md."""

from __future__ import annotations

from functools import partial
from math import gcd
from typing import TypeAlias

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_PER_UNIT,
    ActionKind,
    ActionPrices,
    ActionTerms,
    exact_payout,
    payout,
)
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.commands import (
    ApplyCorporateAction,
    ChangeInstruments,
    ConvertShares,
    SplitShares,
)
from replicated_exchange.oms.events import (
    CancelReason,
    CorporateActionApplied,
    Event,
    EventKind,
    SharesConverted,
)
from replicated_exchange.oms.handlers import corporate_action_old_rules
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.state.corporate_action_adjustments import Adjustment, AdjustmentKind
from replicated_exchange.oms.state.corporate_actions import AppliedAction, Rights
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import Findings
from replicated_exchange.oms.state.reference_data import instrument_problems
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.cancels import cancel_for_everybody
from replicated_exchange.oms.trading.corporate_action_checks import (
    doubts_about,
    no_holders,
    price_after,
    problem_of_form,
    problem_of_state,
    problem_of_terms,
)
from replicated_exchange.oms.trading.corporate_action_prices import change_prices
from replicated_exchange.oms.trading.corporate_action_survey import Holders, count_holders
from replicated_exchange.oms.trading.corporate_action_sweep import apply_to_accounts
from replicated_exchange.oms.trading.indices import follow_action
from replicated_exchange.oms.wire import filled

Action: TypeAlias = ApplyCorporateAction | SplitShares | ConvertShares


def terms_in(command: Action) -> tuple[ActionTerms, bool]:
    """The terms of an action, and its `force`."""
    symbol = command.symbol
    new, old = command.new_shares, command.old_shares
    if isinstance(command, SplitShares):
        return ActionTerms(symbol, int(ActionKind.SPLIT), "", new, old, 0), False
    if isinstance(command, ConvertShares):
        if command.into or new:
            action = ActionKind.SPIN_OFF if command.keeps else ActionKind.MERGER
        else:
            action = ActionKind.DIVIDEND if command.keeps else ActionKind.EXPIRY
        cash = command.cash * CASH_PER_UNIT
        return ActionTerms(symbol, int(action), command.into, new, old, cash), False
    terms = ActionTerms(symbol, int(command.action), command.into, new, old, command.cash)
    return terms, bool(command.force)


def survey_holders(
    state: ExchangeState, command: Action, findings: Findings, room: int
) -> tuple[Findings, int, bool]:
    """The survey of an action. It starts again if the instrument has traded meanwhile. The
    instrument that holders receive counts at its price at the start."""
    terms, _ = terms_in(command)
    if problem := problem_of_form(state, terms):
        raise RefusedError(problem)
    found = start = no_holders(state, terms)
    if problem_of_state(state.listings[terms.symbol]):
        return start.findings, 0, True
    if findings:
        found = Holders.of(findings)
        if (found.trade_count, found.prices.before) != (start.trade_count, start.prices.before):
            found = start
    found, units, is_done = count_holders(state, terms, found, room)
    return found.findings, units, is_done


def check_action(state: ExchangeState, command: Action) -> tuple[ActionTerms, Holders]:
    """Return the terms and the holders of an action that can be applied now. Raises
    RefusedError."""
    terms, force = terms_in(command)
    if problem := problem_of_form(state, terms):
        raise RefusedError(problem)
    holders, listing = Holders.of(state.findings), state.listings[terms.symbol]
    if problem := problem_of_terms(state, terms, holders) or problem_of_state(listing):
        raise RefusedError(problem)
    if not force and (doubts := doubts_about(state, terms, holders)):
        raise RefusedError(
            f"{'; '.join(doubts)}. Check the terms, and add --force if they are right"
        )
    return terms, holders


def apply_action(state: ExchangeState, command: Action) -> list[Event]:
    """The handler of all three commands."""
    if not state.rules.checks_corporate_actions:
        if isinstance(command, SplitShares):
            return corporate_action_old_rules.split_shares(state, command)
        if isinstance(command, ConvertShares):
            return corporate_action_old_rules.convert_shares(state, command)
    terms, holders = check_action(state, command)
    listing, prices = state.listings[terms.symbol], holders.prices
    moment = state.books_before, state.match_numbers.last, listing.day.trade_count
    action = AppliedAction(terms, prices, *moment)
    state.recent_actions.applied.append(action)
    _record_adjustments(state, terms, prices)
    _adjust_rights(state.recent_actions.rights, terms, prices)
    index_price = state.index_price(listing)
    changed = partial(price_after, listing, terms, prices.into)
    if not terms.ends_instrument:
        change_prices(state, listing, changed)
    of_indices = follow_action(state, terms, index_price, changed)
    return _reports(terms, holders) + of_indices + apply_to_accounts(state, action)


def _reports(terms: ActionTerms, holders: Holders) -> list[Event]:
    paid = clamped(holders.paid)
    applied = CorporateActionApplied(
        EventKind.CORPORATE_ACTION_APPLIED,
        "",
        terms.symbol,
        terms.action,
        terms.into,
        terms.new_shares,
        terms.old_shares,
        terms.cash,
        price_before=holders.prices.before,
        price_after=holders.prices.after,
        positions=holders.positions,
        paid=paid,
    )
    if terms.action == ActionKind.SPLIT:
        return [wire.whole(applied)]
    new, old, cash = terms.distribution
    converted = SharesConverted(
        EventKind.SHARES_CONVERTED,
        "",
        terms.symbol,
        terms.into,
        new_shares=new,
        old_shares=old,
        cash=cash // CASH_PER_UNIT,
        keeps=not terms.ends_instrument,
        positions=holders.positions,
        paid=paid,
    )
    return [wire.whole(converted), wire.whole(applied)]


def _adjust_rights(
    outstanding: dict[str, Rights], terms: ActionTerms, prices: ActionPrices
) -> None:
    """Record new rights. Others follow a split of either instrument, and a payout of the share
    lowers their price by as much, so that they keep their value."""
    symbol, action, into, new, old, cash = terms
    for name, rights in list(outstanding.items()):
        if terms.ends_instrument and symbol == name:
            del outstanding[name]
        elif action == ActionKind.SPLIT and symbol == name:
            ratio = _lowest_terms(rights.new_shares * old, rights.old_shares * new)
            outstanding[name] = Rights(rights.symbol, *ratio, rights.price)
        elif action == ActionKind.SPLIT and symbol == rights.symbol:
            ratio = _lowest_terms(rights.new_shares * new, rights.old_shares * old)
            outstanding[name] = Rights(symbol, *ratio, -(-rights.price * old // new))
        elif symbol == rights.symbol:
            paid_out = exact_payout(terms, prices.into)
            outstanding[name] = rights._replace(price=rights.price - paid_out)
    if action == ActionKind.RIGHTS:
        outstanding[into] = Rights(symbol, *_lowest_terms(new, old), cash)


def _lowest_terms(new: int, old: int) -> tuple[int, int]:
    return new // gcd(new, old), old // gcd(new, old)


def _record_adjustments(state: ExchangeState, terms: ActionTerms, prices: ActionPrices) -> None:
    """Record the ratios by which market data adjusts earlier prices."""
    if terms.ends_instrument:
        return
    ratios = [(AdjustmentKind.SPLIT, terms.old_shares, terms.new_shares)]
    if terms.action != ActionKind.SPLIT:
        without_cash = prices.before - payout(terms, 0)
        ratios = [
            (AdjustmentKind.DIVIDEND, without_cash, prices.before),
            (AdjustmentKind.SPIN_OFF, prices.before - payout(terms, prices.into), without_cash),
        ]
    moment = state.last_time_ns, state.match_numbers.last
    for kind, after, before in ratios:
        if after != before:
            state.adjustments.append(Adjustment(terms.symbol, int(kind), *moment, after, before))


def _require_closed(listing: Listing) -> None:
    if problem := problem_of_state(listing):
        raise RefusedError(problem)


def change_instruments(state: ExchangeState, command: ChangeInstruments) -> list[Event]:
    """InstrumentAdded is left out after the end of a day, because the next day announces all."""
    changed = []
    for symbol, tick_size, lot_size, price_band_bps, max_quantity in command.instruments:
        listing = find("instrument", symbol, state.listings)
        _require_closed(listing)
        instrument = listing.instrument._replace(
            tick_size=filled(tick_size),
            lot_size=filled(lot_size),
            price_band_bps=filled(price_band_bps),
            max_quantity=filled(max_quantity),
        )
        if problems := instrument_problems(instrument, instrument.stock_locate):
            raise RefusedError("; ".join(problems))
        changed.append((listing, instrument))
    events: list[Event] = []
    for listing, instrument in changed:
        has_other_ticks = instrument.tick_size != listing.tick_size
        listing.change_rules(instrument)
        if not state.system_hours_ended:
            events.append(reports.instrument_added(listing))
        if has_other_ticks:
            events += cancel_for_everybody(state, CancelReason.CORPORATE_ACTION, listing.symbol)
    return events
