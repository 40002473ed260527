"""Corporate actions between trading days (splits, dividends, mergers, spin-offs, rights), and
changes of instrument parameters.

The same command adjusts all reference prices of the next day. Otherwise bands and circuit breakers
would treat a 2:1 split as a decline of 50 %.
"""

from __future__ import annotations

from collections.abc import Callable
from math import gcd
from typing import Final

from oms.accounts.ledger import AccountState, Security, share
from oms.accounts.limits import HIGHEST_VALUE, Scope, Status
from oms.accounts.statuses import Party
from oms.commands import Command
from oms.events import CancelReason, Event, EventKind, TradingState
from oms.handlers.account_commands import no_such
from oms.handlers.reference_commands import instrument_added
from oms.price import HIGHEST_PRICE
from oms.state.cancels import Cancel
from oms.state.exchange_state import ExchangeState
from oms.state.reference_data import instrument_problems
from oms.state.trading_state import CLOSED_STATES, Listing
from oms.trading.cancels import start_cancel
from oms.trading.stops import put_status

MOST_SHARES: Final = 10_000
"""The maximum on either side of a split or conversion ratio."""
_ORDERS_CANCELED: Final = int(EventKind.ORDERS_CANCELED)
_SHARES_CONVERTED: Final = int(EventKind.SHARES_CONVERTED)
_COMMAND_REFUSED: Final = int(EventKind.COMMAND_REFUSED)
_CORPORATE_ACTION: Final = int(CancelReason.CORPORATE_ACTION)
_EVERYBODY: Final = int(Scope.EVERYBODY)
_HALTED: Final = int(Status.HALTED)


def split_shares(state: ExchangeState, command: Command) -> list[Event]:
    """Apply SplitShares: cancel the instrument's open orders, which refer to the old shares, and
    adjust its prices so that the next day does not start with a decline. OrdersCanceled accompanies
    the last OrderCanceled. No events if the instrument is unknown or not closed, or if the ratio is
    not a valid split."""
    _, symbol, new_shares, old_shares = command
    listing = state.listings.get(symbol)
    if listing is None or listing.trading_state not in CLOSED_STATES:
        return []
    if not (1 <= new_shares <= MOST_SHARES and 1 <= old_shares <= MOST_SHARES):
        return []
    if max(listing.split) > MOST_SHARES:
        return []  # by several splits since the last trading day
    new, old = new_shares * listing.split[0], old_shares * listing.split[1]
    listing.split = (new // gcd(new, old), old // gcd(new, old))
    _change_prices(
        state, listing, lambda price: listing.price_after_split(price, new_shares, old_shares)
    )
    if state.ledger is not None:
        price, security = listing.auction_reference, state.ledger.securities[symbol]
        results = _results(security)
        security.split(new_shares, old_shares, price, state.match_numbers.last)
        _keep_results(results)
    return _cancel_all(state, symbol)


def convert_shares(state: ExchangeState, command: Command) -> list[Event]:
    """Apply ConvertShares: SharesConverted, then StatusSet if the instrument stops trading, or
    OrdersCanceled with the last OrderCanceled; or CommandRefused."""
    _, symbol, into, new_shares, old_shares, cash, keeps = command
    listing, other = state.listings.get(symbol), state.listings.get(into)
    problem = ""
    if listing is None or (other is None and (into or new_shares)) or listing is other:
        problem = f"{symbol} and {into} must be two instruments that are listed here"
        if not into and not new_shares:
            problem = no_such("instrument", symbol)
    elif listing.trading_state not in CLOSED_STATES:
        problem = _not_closed(symbol)
    elif not (0 <= new_shares <= MOST_SHARES and 1 <= old_shares <= MOST_SHARES):
        problem = f"{new_shares} for {old_shares} shares is not between 0 and {MOST_SHARES:,}"
    elif not 0 <= cash <= HIGHEST_PRICE or (keeps and not (cash or new_shares)):
        problem = "holders must get cash or shares"
    elif keeps and cash >= listing.auction_reference:
        problem = "a share cannot pay out more than it is worth"
    if problem:
        return [(_COMMAND_REFUSED, "", problem)]
    assert listing is not None, f"{symbol} is not listed"
    count = paid = worth = 0
    if other is not None:
        worth = other.auction_reference * new_shares // old_shares
    results: dict[AccountState, int] = {}
    if state.ledger is not None:
        securities = state.ledger.securities
        gets = securities[into] if new_shares else None
        results = _results(securities[symbol])
        count, paid = _convert(securities[symbol], gets, new_shares, old_shares, cash, bool(keeps))
    events: list[Event] = [(_SHARES_CONVERTED, "", *command[1:6], bool(keeps), count, paid)]
    if keeps:
        tick = listing.tick_size
        _change_prices(
            state,
            listing,
            lambda price: max((price - cash - worth) // tick * tick, tick) if price else 0,
        )
        if state.ledger is not None:
            state.ledger.securities[symbol].set_mark(listing.auction_reference, state.last_time_ns)
        _keep_results(results)
        return events + _cancel_all(state, symbol)
    _keep_results(results)
    listing.held = (int(TradingState.HALTED), "")  # it starts the next day halted
    listing.phase_ends_ns = 0
    return events + put_status(state, Party(_EVERYBODY, "", symbol), _HALTED)


def _not_closed(symbol: str) -> str:
    return (
        f"{symbol} must be closed: wait for the end of the day, or type `exchange market close "
        f"{symbol}` first"
    )


def _results(security: Security) -> dict[AccountState, int]:
    """The day's result so far of each account with a position in an instrument."""
    accounts = [position.account for position in security.positions.values()]
    return {account: account.equity - account.equity_before for account in accounts}


def _keep_results(results: dict[AccountState, int]) -> None:
    """Keep a corporate action from counting as profit or loss; only price changes count."""
    for account, result in results.items():
        account.equity_before = account.equity - result


def _convert(
    security: Security,
    into: Security | None,
    new_shares: int,
    old_shares: int,
    cash: int,
    keeps: bool,
) -> tuple[int, int]:
    """Apply the action to each holder. Return the number of holders and the total cash."""
    count = paid = 0
    for position in list(security.positions.values()):
        quantity = position.quantity
        if not quantity:
            continue
        account = position.account
        count += 1
        money = quantity * cash
        whole = share(quantity, new_shares, old_shares)
        # The cost moves to the new shares. Without new shares it is realized against the cash.
        cost = position.cost if whole and not keeps else 0
        if not keeps:
            position.transfer(-quantity, -cost)
        if into is not None:
            parts = quantity * new_shares - whole * old_shares
            money += share(parts * into.mark, 1, old_shares)
            if whole:
                account.position_in(into).transfer(whole, cost)
        position.paid -= money
        paid += money
        account.cash += money
        account.equity += money
    return count, max(min(paid, HIGHEST_VALUE), -HIGHEST_VALUE)


def change_instruments(state: ExchangeState, command: Command) -> list[Event]:
    """Apply ChangeInstruments: InstrumentAdded for each instrument, unless the day has ended (the
    next day announces all), and OrdersCanceled for each whose tick changes; or CommandRefused."""
    _, rows = command
    changed = []
    for symbol, tick_size, lot_size, price_band_bps, max_quantity in rows:
        listing = state.listings.get(symbol)
        if listing is None:
            return [(_COMMAND_REFUSED, "", no_such("instrument", symbol))]
        if listing.trading_state not in CLOSED_STATES:
            return [(_COMMAND_REFUSED, "", _not_closed(symbol))]
        instrument = listing.instrument._replace(
            tick_size=tick_size,
            lot_size=lot_size,
            price_band_bps=price_band_bps,
            max_quantity=max_quantity,
        )
        problems = instrument_problems(instrument, instrument.stock_locate)
        if problems:
            return [(_COMMAND_REFUSED, "", "; ".join(problems))]
        changed.append((listing, instrument))
    events: list[Event] = []
    for listing, instrument in changed:
        has_other_ticks = instrument.tick_size != listing.tick_size
        listing.change_rules(instrument)
        if not state.system_hours_ended:
            events.append(instrument_added(instrument))
        if has_other_ticks:
            events += _cancel_all(state, listing.symbol)
    return events


def _change_prices(state: ExchangeState, listing: Listing, changed: Callable[[int], int]) -> None:
    """Adjust all reference prices of the next day. A price of 0 means none and stays 0."""
    listing.instrument = listing.instrument._replace(
        reference_price=changed(listing.instrument.reference_price)
    )
    listing.last_price = changed(listing.last_price)
    listing.price_before = changed(listing.price_before)
    listing.previous_close = changed(listing.previous_close)
    if listing.protection is not None:
        listing.protection.start(state.last_time_ns, 0)
        listing.protection.reference_price = listing.previous_close
    if not listing.has_luld:
        listing.set_collar()


def _cancel_all(state: ExchangeState, symbol: str) -> list[Event]:
    """Cancel an instrument's open orders in parts. OrdersCanceled accompanies the last part."""
    through = state.last_order_reference_number
    answer = (_ORDERS_CANCELED, "", "", symbol, 0, 0, 0, "", "")
    chosen = Cancel(_CORPORATE_ACTION, through, is_for_all=True, symbol=symbol, answer=answer)
    return start_cancel(state, chosen)
