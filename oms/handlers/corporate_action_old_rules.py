"""SplitShares and ConvertShares under rules 3 and 4. Their results must never change."""

from __future__ import annotations

from math import gcd

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.cost import share
from replicated_exchange.oms.accounts.ledger import Security
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.commands import ConvertShares, SplitShares
from replicated_exchange.oms.events import CancelReason, Event, EventKind, SharesConverted
from replicated_exchange.oms.handlers.accounts import RefusedError, no_such
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.trading_state import CLOSED_STATES
from replicated_exchange.oms.trading.cancels import cancel_for_everybody
from replicated_exchange.oms.trading.corporate_action_checks import MOST_SHARES, problem_of_state
from replicated_exchange.oms.trading.corporate_action_prices import (
    change_prices,
    end_instrument,
    without_result,
)


def split_shares(state: ExchangeState, command: SplitShares) -> list[Event]:
    """Open orders refer to the old shares and are canceled. An invalid ratio has no effect."""
    new_shares = command.new_shares
    old_shares = command.old_shares
    listing = state.listings.get(command.symbol)
    if listing is None or listing.trading_state not in CLOSED_STATES:
        return []
    if not (1 <= new_shares <= MOST_SHARES and 1 <= old_shares <= MOST_SHARES):
        return []
    if max(listing.split) > MOST_SHARES:
        return []  # by several splits since the last trading day
    new, old = new_shares * listing.split[0], old_shares * listing.split[1]
    listing.split = (new // gcd(new, old), old // gcd(new, old))
    change_prices(
        state, listing, lambda price: listing.price_after_split(price, new_shares, old_shares)
    )
    if state.ledger is not None:
        price, security = listing.mark_price, state.ledger.securities[command.symbol]
        with without_result(security):
            security.split(new_shares, old_shares, price, state.match_numbers.last)
    return cancel_for_everybody(state, CancelReason.CORPORATE_ACTION, command.symbol)


def convert_shares(state: ExchangeState, command: ConvertShares) -> list[Event]:
    symbol = command.symbol
    into = command.into
    new_shares = command.new_shares
    old_shares = command.old_shares
    cash = command.cash
    keeps = command.keeps
    listing, other = state.listings.get(symbol), state.listings.get(into)
    if listing is None or (other is None and (into or new_shares)) or listing is other:
        if not into and not new_shares:
            raise RefusedError(no_such("instrument", symbol))
        raise RefusedError(f"{symbol} and {into} must be two instruments that are listed here")
    if problem := problem_of_state(listing):
        raise RefusedError(problem)
    if not (0 <= new_shares <= MOST_SHARES and 1 <= old_shares <= MOST_SHARES):
        ratio = f"{new_shares} for {old_shares} shares"
        raise RefusedError(f"{ratio} is not between 0 and {MOST_SHARES:,}")
    if not 0 <= cash <= HIGHEST_PRICE or (keeps and not (cash or new_shares)):
        raise RefusedError("holders must get cash or shares")
    if keeps:
        if cash >= listing.auction_reference:
            raise RefusedError("a share cannot pay out more than it is worth")
        tick = listing.tick_size
        payout = cash + (other.auction_reference * new_shares // old_shares if other else 0)
        change_prices(state, listing, lambda price: max((price - payout) // tick * tick, tick))
    count = paid = 0
    if state.ledger is not None:
        security = state.ledger.securities[symbol]
        gets = state.ledger.securities[into] if new_shares else None
        with without_result(security):
            count, paid = _convert(security, gets, new_shares, old_shares, cash, keeps)
            if keeps:
                security.set_mark(listing.mark_price, state.last_time_ns)
    converted = SharesConverted(
        EventKind.SHARES_CONVERTED,
        "",
        symbol,
        into,
        new_shares,
        old_shares,
        cash,
        bool(keeps),
        positions=count,
        paid=paid,
    )
    events: list[Event] = [wire.whole(converted)]
    if keeps:
        return events + cancel_for_everybody(state, CancelReason.CORPORATE_ACTION, symbol)
    return events + end_instrument(state, listing)


def _convert(
    security: Security, into: Security | None, new: int, old: int, cash: int, keeps: bool
) -> tuple[int, int]:
    """Give each holder `new` shares for `old`. Return the number of holders and the total cash."""
    count = paid = 0
    for position in list(security.positions.values()):
        quantity = position.quantity
        if not quantity:
            continue
        account = position.account
        count += 1
        money = quantity * cash
        whole = share(quantity, new, old)
        # The cost moves to the new shares. Without new shares it is realized against the cash.
        cost = position.cost if whole and not keeps else 0
        if not keeps:
            position.transfer(-quantity, -cost)
        if into is not None:
            parts = quantity * new - whole * old
            money += share(parts * into.mark, 1, old)
            if whole:
                account.position_in(into).transfer(whole, cost)
        position.paid -= money
        paid += money
        account.cash += money
        account.equity += money
    return count, max(min(paid, HIGHEST_VALUE), -HIGHEST_VALUE)
