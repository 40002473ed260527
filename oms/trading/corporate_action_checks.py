"""The checks of a corporate action, and its effect as an operator sees it beforehand.

An impossible action has a problem, and is always refused. An implausible or repeated one raises
doubts, and needs `force`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_PER_UNIT,
    ActionKind,
    ActionPrices,
    ActionTerms,
    exact_payout,
    payout,
)
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, Scope, Status, clamped
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.price import HIGHEST_PRICE, format_price
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.trading_state import CLOSED_STATES, Listing
from replicated_exchange.oms.trading.corporate_action_survey import Holders, Totals, count_holders
from replicated_exchange.oms.trading.payments import refusal_by_bounds

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

HIGHEST_RATIO_TERM: Final = 10**13
"""The maximum on either side of a ratio: 10,000 with nine decimals."""
MOST_SHARES: Final = 10_000
"""The most new shares for an old one, and the most old shares for a new one."""
MOST_RECENT_ACTIONS: Final = 100
"""Of one instrument on the days that busts reach. Each is kept so long, and each bust reads it."""
TOO_MUCH_FOR_A_HOLDER: Final = (
    "the cash or the shares of a holder would become more than can be counted: check that the "
    "terms are those of one share"
)

_LONGEST_PROGRESS: Final = 1_000
_PLAUSIBLE_SPLIT: Final = 100
_PENNY_STOCK_BELOW: Final = 5_0000
_WITH_OTHER_SHARES: Final = (ActionKind.SPIN_OFF, ActionKind.MERGER, ActionKind.RIGHTS)


def price_after(listing: Listing, terms: ActionTerms, into_price: int, price: int) -> int:
    """What a price from before the action corresponds to afterwards. 0 (none) stays 0."""
    if terms.ends_instrument or not price:
        return price
    if terms.action == ActionKind.SPLIT:
        return listing.price_after_split(price, terms.new_shares, terms.old_shares)
    tick = listing.tick_size
    return max((price - payout(terms, into_price)) // tick * tick, tick)


def no_holders(state: ExchangeState, terms: ActionTerms) -> Holders:
    """The start of a survey at the present prices, for terms without a `problem_of_form`."""
    listing = state.listings[terms.symbol]
    before, into = listing.mark_price, state.listings[terms.into].mark_price if terms.into else 0
    prices = ActionPrices(before, price_after(listing, terms, into, before), into)
    return Holders(prices, listing.day.trade_count)


def problem_of_state(listing: Listing) -> str:
    if listing.routed:
        return (
            f"orders in {listing.symbol} have shares at other venues: `exchange market routes` "
            "lists them, and `exchange market routes resolve` ends those without an answer"
        )
    if listing.trading_state in CLOSED_STATES:
        return ""
    return (
        f"{listing.symbol} must be closed: wait for the end of the day, or type "
        f"`exchange market close {listing.symbol}` first"
    )


def problem_of_terms(state: ExchangeState, terms: ActionTerms, holders: Holders) -> str:
    """Why an action without a `problem_of_form` is impossible whenever it is applied, or ""."""
    return _problem_of_value(state, terms, holders) or _problem_of_rights(state, terms, holders)


def problem_of_form(state: ExchangeState, terms: ActionTerms) -> str:
    """Why the terms are wrong, whatever the prices and the positions are, or ""."""
    symbol, action, into, new, old, cash = terms
    if action not in tuple(ActionKind):
        return f"{action} is no kind of corporate action"
    for name in (symbol, into) if action in _WITH_OTHER_SHARES else (symbol,):
        if name not in state.listings:
            return (
                f"there is no instrument {name}: `exchange instruments list` shows those there are"
            )
    if into == symbol:
        return f"{symbol} cannot be given for itself: `exchange market split` changes its shares"
    if into and action not in _WITH_OTHER_SHARES:
        return f"this action gives no shares of {into}"
    if action in (ActionKind.DIVIDEND, ActionKind.EXPIRY):
        if (new, old) != (0, 1):
            return f"this action gives no shares: the ratio must be 0 for 1, not {new} for {old}"
    elif not (min(new, old) >= 1 and max(new, old) <= min(new, old) * MOST_SHARES):
        return (
            f"{new} for {old} shares is not between 1 for {MOST_SHARES:,} and {MOST_SHARES:,} for 1"
        )
    if max(new, old) > HIGHEST_RATIO_TERM:
        return f"{new} for {old} shares has too many digits: round the ratio to nine decimals"
    if not 0 <= cash <= HIGHEST_PRICE * CASH_PER_UNIT:
        return f"the cash for a share must be between 0 and {format_price(HIGHEST_PRICE)}"
    if action == ActionKind.DIVIDEND and not cash:
        return "holders must get cash or shares"
    if action == ActionKind.SPLIT and (cash or new == old):
        return "a split must change the number of shares, and pays no cash per share"
    return ""


def _problem_of_value(state: ExchangeState, terms: ActionTerms, holders: Holders) -> str:
    symbol, action, _, new, old, _ = terms
    listing, recent, prices = state.listings[symbol], state.recent_actions, holders.prices
    price, paid_out = format_price(prices.before), payout(terms, prices.into)
    if action == ActionKind.SPLIT:
        if not listing.tick_size * new <= prices.before * old <= HIGHEST_PRICE * new:
            lowest, highest = format_price(listing.tick_size), format_price(HIGHEST_PRICE)
            return f"a share at {price} would cost less than {lowest} or more than {highest}"
    elif not terms.ends_instrument and paid_out >= prices.before:
        return (
            f"a share cannot pay out more than it is worth: {symbol} is at {price}, and holders "
            f"would get {format_price(paid_out)} for each. Check the terms and the prices"
        )
    if sum(each.terms.symbol == symbol for each in recent.applied) >= MOST_RECENT_ACTIONS:
        found = f"{symbol} has had {MOST_RECENT_ACTIONS} actions"
        if state.rules.busts_reach_unsettled_days:
            return f"{found} on days whose trades can still be busted: wait until those are final"
        return f"{found} in two trading days: wait for a day"
    new, old, _ = terms.distribution
    most = holders.largest
    if most * new // old > HIGHEST_VALUE:
        return f"a position of {most:,} shares would become more than can be counted"
    if state.rules.guards_payments and holders.long.shares_before * new // old > HIGHEST_VALUE:
        return "the shares of all holders would become more than can be counted: check the ratio"
    if holders.overflows:
        return TOO_MUCH_FOR_A_HOLDER
    received = holders.long.shares_received + holders.short.shares_received
    return refusal_by_bounds(state, None, holders.paid, terms.into, received)


def _problem_of_rights(state: ExchangeState, terms: ActionTerms, holders: Holders) -> str:
    """Refuse what would void outstanding rights, or make more of them than their issue gave."""
    symbol, action, into = terms[:3]
    outstanding = state.recent_actions.rights
    if into in outstanding:
        return f"{into} are rights to {outstanding[into].symbol} already: list a new instrument"
    if holders.held_into:
        return f"accounts hold {into} already: list a new instrument for the rights"
    if action == ActionKind.SPLIT:
        return ""
    if symbol in outstanding and not terms.ends_instrument:
        return (
            f"{symbol} are rights, which pay nothing out: apply the action to "
            f"{outstanding[symbol].symbol}"
        )
    paid_out = exact_payout(terms, holders.prices.into)
    for name, rights in outstanding.items():
        if rights.symbol == symbol and (terms.ends_instrument or paid_out > rights.price):
            return (
                f"{name} are rights to {symbol}, and their terms cannot follow this action: let "
                f"holders exercise them, then type `exchange instruments expire {name}`, with "
                "--cash if holders are paid for them"
            )
    return ""


def doubts_about(state: ExchangeState, terms: ActionTerms, holders: Holders) -> list[str]:
    """The reasons for which a possible action is probably a mistake."""
    doubts = [_doubt_about_value(state, terms, holders)]
    latest = (each for each in state.recent_actions.applied if each.day >= state.books_before - 1)
    if any(_is_same(each.terms, terms) for each in latest):
        doubts.append(f"{terms.symbol} has had the same action on this trading day or the last")
    if terms.action == ActionKind.DIVIDEND:
        doubts.append(_doubt_about_used_dates(state, terms.symbol))
    if terms.into in state.ended:
        doubts.append(f"nobody can trade {terms.into}, which has ended")
    elif terms.into and state.statuses.of(Party(Scope.EVERYBODY, "", terms.into)) == Status.HALTED:
        doubts.append(f"nobody can trade {terms.into}")
    return [doubt for doubt in doubts if doubt]


def _doubt_about_used_dates(state: ExchangeState, symbol: str) -> str:
    """A dividend that replaces a reversed one would be paid before its payment date."""
    kept = reversed(state.dividends.kept.values())
    last = next((each for each in kept if each.symbol == symbol), None)
    if last is None or last.cash or not last.record_date or symbol in state.clearing.announced:
        return ""
    return (
        f"the reversed dividend {last.number} has used up the announced dates, so this one is "
        "paid at once unless `exchange clearing announce` gives them again"
    )


def _is_same(one: ActionTerms, other: ActionTerms) -> bool:
    is_same_ratio = one.new_shares * other.old_shares == other.new_shares * one.old_shares
    return is_same_ratio and (*one[:3], one.cash) == (*other[:3], other.cash)


def _doubt_about_value(state: ExchangeState, terms: ActionTerms, holders: Holders) -> str:
    (symbol, action, into, new, old, cash), prices = terms, holders.prices
    before, paid_out = prices.before, payout(terms, prices.into)
    for_a_share = f"holders get {format_price(paid_out)} for a share at {format_price(before)}"
    if action == ActionKind.SPLIT:
        if max(new, old) > min(new, old) * _PLAUSIBLE_SPLIT:
            return f"the ratio is beyond {_PLAUSIBLE_SPLIT} to 1"
        if abs(prices.after * new - before * old) * 100 > before * old:
            return f"rounding to {format_price(prices.after)} changes all values by more than 1 %"
    elif action == ActionKind.EXPIRY and not cash:
        is_valuable = before >= _PENNY_STOCK_BELOW and symbol not in state.recent_actions.rights
        return for_a_share if is_valuable and holders.positions else ""
    elif terms.ends_instrument:
        if not before <= 2 * paid_out <= 4 * before:
            return f"{for_a_share}, which is below half or above twice its price"
    elif action == ActionKind.RIGHTS:
        worth = max(before - cash // CASH_PER_UNIT, 0) * new // (new + old)
        if abs(prices.into - worth) * 20 > before:
            price = format_price(prices.into)
            return f"{into} is at {price}, but by these terms it is worth {format_price(worth)}"
    elif 4 * cash >= before * CASH_PER_UNIT:
        return f"{for_a_share}, a quarter of its price or more in cash"
    elif 2 * paid_out > before:
        return f"{for_a_share}, more than half of its price"
    return ""


def action_effect(state: ExchangeState, *fields: Any) -> answers.ActionEffect:
    """The answer to a query with the fields of ActionTerms: the `problem` of an impossible action,
    or what the action would do now. With many accounts the answer is `continue_with`, a text that
    the next query has as a further field."""
    types = tuple(map(type, fields))
    if types[:6] != (str, int, str, int, int, int) or types[6:] not in ((), (str,)):
        raise ValueError(f"the terms of a corporate action are {', '.join(ActionTerms._fields)}")
    terms = ActionTerms(*fields[:6])
    if problem := problem_of_form(state, terms):
        return {"problem": problem}
    holders = _resumed(*fields[6:]) if fields[6:] else no_holders(state, terms)
    holders, _, is_done = count_holders(state, terms, holders, work.UNITS_TOGETHER)
    if not is_done:
        return {"continue_with": " ".join(map(str, holders.findings))}
    if problem := problem_of_terms(state, terms, holders):
        return {"problem": problem}
    listing, prices = state.listings[terms.symbol], holders.prices
    return {
        "not_yet": problem_of_state(listing),
        "doubts": doubts_about(state, terms, holders),
        "price_before": prices.before,
        "price_after": 0 if terms.ends_instrument else prices.after,
        "into_price": prices.into,
        "open_orders": listing.order_count,
        "long": _totals(prices, holders.long),
        "short": _totals(prices, holders.short),
    }


def _resumed(text: str) -> Holders:
    """Raises ValueError or TypeError for a text that no answer has given."""
    holders = Holders.of(tuple(text[:_LONGEST_PROGRESS].split()))
    if holders.next_account < 0 or min(holders.prices) < 0 or not holders.prices.before:
        raise ValueError("the last field must be the continue_with of the previous answer")
    return holders


def _totals(prices: ActionPrices, totals: Totals) -> dict[str, int]:
    shares = totals.shares_after * prices.after + totals.shares_received * prices.into
    values = {
        "value_before": totals.shares_before * prices.before,
        "value_after": shares + totals.cash + totals.cash_for_fractions,
    }
    return {name: clamped(value) for name, value in (totals._asdict() | values).items()}
