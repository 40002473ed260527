"""The prices that a busted trade has left behind: the closes, the prices at the start of market
hours, and the mark. See docs/rules/marks.md, "Marks after a bust"."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, TypeAlias

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.ledger import Ledger
from replicated_exchange.oms.commands import EarlierTrade, ExecutedSide
from replicated_exchange.oms.events import Event, OrderExecuted
from replicated_exchange.oms.events.codes import IN_MIDPOINT_BOOK
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.closes import Close, Prices
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.trading_state import NO_OFFER, Listing, average_price
from replicated_exchange.oms.trading.corporate_action_checks import price_after
from replicated_exchange.oms.trading.indices import closes_at_marks, follow_bust, steps_with
from replicated_exchange.oms.trading.margin_restatement import restate_positions
from replicated_exchange.oms.trading.marks import state_closing_prices

_Side: TypeAlias = ExecutedSide | OrderExecuted
_Moment: TypeAlias = tuple[int, Prices]
"""The last match number at some time, and the prices of an instrument then."""


def record_close(state: ExchangeState) -> None:
    """Keep the prices with which the day ends. Its last revaluation has kept the positions."""
    closes, listings = state.closes, state.listings.values()
    if not closes.recent:  # the first close has no earlier one to fall back on
        opening = {
            each.symbol: Prices(each.price_before, each.kept_before)
            for each in listings
            if each.price_before or each.kept_before
        }
        closes.recent.append(Close(state.trades.last_numbers[2], opening))
    prices = {
        each.symbol: Prices(each.last_price, each.kept_price)
        for each in listings
        if each.last_price or each.kept_price
    }
    if state.ledger is not None and state.rules.marks_follow_the_market:
        for symbol, security in state.ledger.securities.items():  # trading may have gone on since
            found = prices.get(symbol, Prices())
            if found.mark(state.listings[symbol]) != security.close:
                prices[symbol] = found._replace(kept=security.close)
    closes.recent.append(Close(state.match_numbers.last, prices))
    del closes.recent[: -state.clearing.closes_needed]
    closes.ended = []


def correct_past_prices(
    state: ExchangeState, sides: Sequence[ExecutedSide], earlier: Iterable[Sequence[Any]] = ()
) -> list[Event]:
    """Take back each price that stems from a trade just busted. `sides` are both of each in turn,
    and `earlier` are rows of EarlierTrade. A corrected close reaches the accounts in pieces. Return
    the events of corrected closes and indices."""
    if not state.rules.busts_correct_the_close:
        return []
    events: list[Event] = []
    told = [EarlierTrade(*row) for row in earlier]
    busted = [_trade_of(*pair) for pair in zip(sides[::2], sides[1::2], strict=True)]
    if state.rules.midpoint_sets_no_price:
        busted = [each for each in busted if not _is_at_midpoint(state, each.match_number, told)]
    corrections: dict[str, int] = {}
    for symbol in dict.fromkeys(trade.symbol for trade in busted):
        listing = state.listings[symbol]
        void = [each for each in busted if each.symbol == symbol]
        close = state.closes.mark_of(listing) if state.closes.recent else 0
        of_symbol = [each for each in told if each.symbol == symbol]
        uncorrected = _moments(state, listing)
        _correct_listing(state, listing, void, of_symbol)
        events += _correct_indices(state, listing, void, of_symbol, uncorrected)
        if state.ledger is not None and close and close != state.closes.mark_of(listing):
            corrections[symbol] = _restate_close(state, state.ledger, listing) - close
    restate_positions(state, corrections)
    return events + state_closing_prices(state, corrections)


def _is_at_midpoint(state: ExchangeState, match_number: int, told: list[EarlierTrade]) -> bool:
    sides = (wire.read(OrderExecuted, event) for _, event in state.trades.find(match_number))
    return any(side.liquidity in IN_MIDPOINT_BOOK for side in sides) or any(
        each.match_number == match_number and not each.last_price for each in told
    )


def correct_lit_prices(
    state: ExchangeState, listing: Listing, earlier: Iterable[Sequence[Any]], knows_all: bool
) -> None:
    """Take the last price and the low of a day with midpoint trades from its other trades.
    `knows_all` says whether the command and the nodes together know all trades of the day."""
    told = [each for each in map(EarlierTrade._make, earlier) if each.symbol == listing.symbol]
    _, _, last_uncounted = state.trades.last_numbers
    trades = _standing_trades(state, listing.symbol, told)
    if lit := [each for each in trades if each.match_number > last_uncounted]:
        listing.record_last_price(_price_now(state, lit[-1]))
    elif knows_all:
        listing.record_last_price(listing.price_before)
    if knows_all:
        listing.day.low_price = min((each.last_price for each in lit), default=NO_OFFER)


def _trade_of(one: _Side, other: _Side) -> EarlierTrade:
    facts = one.match_number, one.last_qty, one.last_price, one.account, other.account
    return EarlierTrade(one.symbol, *facts)


def _correct_listing(
    state: ExchangeState, listing: Listing, void: list[EarlierTrade], told: list[EarlierTrade]
) -> None:
    """Correct the prices of each moment in turn, so that each can fall back on the one before."""
    symbol, closes = listing.symbol, state.closes.recent
    at_opening = Prices(listing.price_before, listing.kept_before)
    opening = Close(state.trades.last_numbers[2], {symbol: at_opening})
    now = Close(state.match_numbers.last, {symbol: Prices(0, listing.kept_price)})
    last_at_close = closes[-1].prices.get(symbol, Prices()).last if closes else 0
    trades = _standing_trades(state, symbol, told)
    has_averages = state.ledger is not None and state.rules.marks_follow_the_market
    start, before, uncorrected = 0, Prices(), Prices()
    for end, prices in sorted((*closes, opening, now), key=lambda each: each.last_match_number):
        last, kept = found = prices.get(symbol, Prices())
        wrong = {_price_now(state, each) for each in void if each.match_number <= end}
        since = [each for each in trades if start < each.match_number <= end]
        if last in wrong:
            last = _price_now(state, since[-1]) if since else before.last
        made = sorted(since + [each for each in void if start < each.match_number <= end])
        is_known = not (made and found.last) or _price_now(state, made[-1]) == found.last
        if kept in wrong or (kept and wrong and has_averages and is_known):
            # An average or a quote may have set the mark, so ask whether the bust matters to it.
            without = _mark_after(state, listing, before.mark(listing), since)
            with_them = _mark_after(state, listing, uncorrected.mark(listing), made)
            kept = without if kept in wrong or without != with_them else kept
        if (last, kept) != found:
            prices[symbol] = Prices(last, kept)
        start, before, uncorrected = end, Prices(last, kept), found

    listing.small_shares = listing.small_value = 0
    if (kept := now.prices[symbol].kept) != listing.kept_price:
        listing.restart_mark(kept)
    listing.price_before, listing.kept_before = opening.prices[symbol]
    if (
        listing.last_price == at_opening.last != listing.price_before
        and not listing.day.has_lit_trades
    ):
        listing.record_last_price(listing.price_before)
        if not state.market_hours_started:
            listing.set_previous_close(listing.auction_reference)
    corrected = closes[-1].prices.get(symbol, Prices()).last if closes else 0
    if state.market_hours_started and corrected != last_at_close:
        listing.previous_close = corrected or listing.instrument.reference_price


def _moments(state: ExchangeState, listing: Listing) -> list[_Moment]:
    """The prices of an instrument at the recent closes, and at the start of market hours."""
    closes = [(end, prices.get(listing.symbol, Prices())) for end, prices in state.closes.recent]
    opening = Prices(listing.price_before, listing.kept_before)
    return [*closes, (state.trades.last_numbers[2], opening)]


def _correct_indices(
    state: ExchangeState,
    listing: Listing,
    void: list[EarlierTrade],
    told: list[EarlierTrade],
    uncorrected: list[_Moment],
) -> list[Event]:
    """Give each step of an index that has used a busted trade the price without it. The close of an
    index gets the corrected closing price."""
    symbol = listing.symbol
    if not (steps := list(steps_with(state, symbol))):
        return []
    moments, trades = _moments(state, listing), _standing_trades(state, symbol, told)
    closes, has_changed = dict(moments[:-1]), False
    for step in steps:
        end, used = step.last_match_number, step.parts[symbol].price
        is_wrong = any(
            each.match_number <= end and _price_now(state, each) == used for each in void
        )
        price = _index_price_at(state, listing, end, moments, trades)
        if closes_at_marks(state, step) and end in closes:
            price, is_wrong = closes[end].mark(listing), True
        elif state.indices_use_mark_trades and not is_wrong:  # it may be an average
            with_them = sorted(trades + void, key=lambda each: each.match_number)
            is_wrong = price != _index_price_at(state, listing, end, uncorrected, with_them)
        if is_wrong:
            step.correct(symbol, price)
            has_changed = True
    return follow_bust(state, symbol) if has_changed else []


def _index_price_at(
    state: ExchangeState,
    listing: Listing,
    end: int,
    moments: list[_Moment],
    trades: list[EarlierTrade],
) -> int:
    """The price in an index after the trade `end`: from the latest moment, and the trades since."""
    earlier = [each for each in moments if each[0] <= end]
    start, prices = max(earlier, key=lambda each: each[0], default=(0, Prices()))
    since = [each for each in trades if start < each.match_number <= end]
    if state.indices_use_mark_trades:
        return _mark_after(state, listing, prices.mark(listing), since)
    last = _price_now(state, since[-1]) if since else prices.last
    return last or listing.instrument.reference_price


def _standing_trades(
    state: ExchangeState, symbol: str, told: list[EarlierTrade]
) -> list[EarlierTrade]:
    """The trades that the command names or the nodes remember, except busted ones, in order."""
    trades = {
        each.match_number: each
        for each in told
        if each.match_number not in state.trades.busted
        and 0 < each.last_price <= HIGHEST_PRICE
        and each.account in state.accounts
        and each.other_account in state.accounts
    }
    left_out = IN_MIDPOINT_BOOK if state.rules.midpoint_sets_no_price else ()
    for one, other in state.trades.sides_of(symbol, left_out):
        trades[one.match_number] = _trade_of(one, other)
    return [trades[number] for number in sorted(trades)]


def _mark_after(
    state: ExchangeState, listing: Listing, mark: int, trades: list[EarlierTrade]
) -> int:
    """The mark price to which these trades lead from `mark`."""
    assert state.ledger is not None, "a trade has moved a mark without a ledger"
    accounts, min_value = state.ledger.accounts, state.mark_rules.min_value
    sums_up = state.rules.marks_follow_the_market
    shares = value = 0
    for trade in trades:
        if not state.are_independent(accounts[trade.account], accounts[trade.other_account]):
            continue
        price = _price_now(state, trade)
        counted = trade.last_price * (mark if sums_up else min(price, mark)) // price  # at its time
        if trade.last_qty * counted >= min_value:
            mark, shares, value = price, 0, 0
        elif sums_up:
            shares, value = shares + trade.last_qty, value + trade.last_qty * price
            if shares * counted >= min_value:
                mark, shares, value = average_price(value, shares, listing.tick_size), 0, 0
    return mark


def _price_now(state: ExchangeState, trade: EarlierTrade) -> int:
    """The price of a trade after the corporate actions that followed it."""
    listing, price = state.listings[trade.symbol], trade.last_price
    for action in state.recent_actions.since(trade.match_number):
        if action.terms.symbol == trade.symbol:
            price = price_after(listing, action.terms, action.prices.into, price)
    return price


def _restate_close(state: ExchangeState, ledger: Ledger, listing: Listing) -> int:
    """Correct the previous close, and return it. The mark changes with it: a loss limit must never
    compare a corrected amount with an uncorrected one."""
    security = ledger.securities[listing.symbol]
    ledger.keep_terms(security)
    security.close = state.closes.mark_of(listing)
    security.mark, security.marked_ns = listing.mark_price, state.last_time_ns
    return security.close
