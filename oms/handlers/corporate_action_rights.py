"""The exercise of rights. See docs/rules/corporate-actions.md, "Rights"."""

from __future__ import annotations

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT
from replicated_exchange.oms.accounts.cost import cost_after, share
from replicated_exchange.oms.accounts.ledger import Ledger
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, AccountType
from replicated_exchange.oms.commands import ExerciseRights
from replicated_exchange.oms.events import BookingReason, Event, EventKind, RightsExercised
from replicated_exchange.oms.handlers.accounts import NOT_COUNTED, RefusedError, find, refuse_if
from replicated_exchange.oms.price import format_amount, format_due
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.account_checks import available_cash
from replicated_exchange.oms.trading.account_descriptions import report_positions
from replicated_exchange.oms.trading.bookings import book
from replicated_exchange.oms.trading.corporate_action_rights import assign
from replicated_exchange.oms.trading.credit import settled_part
from replicated_exchange.oms.trading.payments import refusal_by_bounds
from replicated_exchange.oms.trading.settlement_pending import (
    refusal_of_cash,
    refusal_of_shares,
)
from replicated_exchange.oms.trading.settlement_receivables import follows_ledger


def check_exercise(state: ExchangeState, command: ExerciseRights) -> tuple[Ledger, str, int, int]:
    """Return the ledger, and the symbol, number and total price of the shares that the rights buy.
    Raises RefusedError."""
    name = command.account
    symbol = command.symbol
    quantity = command.quantity
    if state.ledger is None:
        raise RefusedError(NOT_COUNTED)
    account = find("account", name, state.ledger.accounts)
    find("instrument", symbol, state.listings)
    rights = state.recent_actions.rights.get(symbol)
    if rights is None and symbol in state.ended:
        raise RefusedError(f"{symbol} has ended, so nothing can be exercised")
    if rights is None:
        raise RefusedError(f"{symbol} are no rights: see `exchange instruments rights`")
    if quantity <= 0 or quantity % rights.old_shares:
        raise RefusedError(
            f"{rights.old_shares:,} {symbol} buy {rights.new_shares:,} {rights.symbol}: "
            f"{quantity:,} is no multiple of {rights.old_shares:,}"
        )
    position = account.positions.get(symbol)
    free = 0 if position is None else max(position.quantity - position.open_sell, 0)
    if quantity > free:
        raise RefusedError(f"{name} has {free:,} {symbol} beyond its open sales, not {quantity:,}")
    shares = quantity // rights.old_shares * rights.new_shares
    price = -(-shares * rights.price // CASH_PER_UNIT)
    if max(shares, price) > HIGHEST_VALUE:
        raise RefusedError(f"{shares:,} shares or their price are more than can be counted")
    refuse_if(refusal_by_bounds(state, account, -price, rights.symbol, shares))
    if account.account_type != AccountType.HOUSE and price > available_cash(account):
        raise RefusedError(
            f"{shares:,} {rights.symbol} cost {format_due(price)}, and {name} has "
            f"{format_amount(available_cash(account))} available: deposit cash, or exercise fewer"
        )
    if follows_ledger(state):  # the rights and the price leave for the issuer
        refuse_if(refusal_of_shares(state, account.positions[symbol], quantity))
        is_house = account.account_type == AccountType.HOUSE
        free = account.cash if is_house else available_cash(account)
        spare = settled_part(state, account, free)
        if spare < min(price, free):
            raise RefusedError(refusal_of_cash(state, account, price, spare))
    return state.ledger, rights.symbol, shares, price


def exercise_rights(state: ExchangeState, command: ExerciseRights) -> list[Event]:
    """The new shares cost their price plus the cost of the rights."""
    symbol = command.symbol
    quantity = command.quantity
    ledger, into, shares, price = check_exercise(state, command)
    account, reason = ledger.accounts[command.account], BookingReason.RIGHTS_EXERCISE
    rights, bought = account.positions[symbol], account.position_in(ledger.securities[into])
    of_rights = share(rights.cost, quantity, rights.quantity)
    cost = price + of_rights
    more_cost = cost_after(bought.quantity, bought.cost, shares, cost) - bought.cost
    state.recent_actions.exercised[command.account, symbol] = state.match_numbers.last
    rights.note_transfer(-quantity, -of_rights)
    bought.note_transfer(shares, cost)
    return [
        wire.whole(
            RightsExercised(
                EventKind.RIGHTS_EXERCISED,
                "",
                command.account,
                symbol,
                quantity,
                into,
                shares,
                paid=price,
            )
        ),
        *book(state, account, reason, 0, rights.security, -quantity, -of_rights, is_result=True),
        *book(
            state,
            account,
            reason,
            -price,
            bought.security,
            shares,
            more_cost,
            realized=more_cost - cost,
            is_result=True,
        ),
        *report_positions(state, (rights, bought)),
        *(assign(state, symbol, quantity) if state.rules.assigns_exercises else ()),
    ]
