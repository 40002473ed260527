"""Dividends with a record date and a payment date.

The exchange credits a dividend on the ex-date, for each position as traded. With announced dates
the amount waits as a claim. On the record date the part for the settled shares becomes a dividend
of record. The rest is the market claim for shares that are not delivered, or lent.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_PER_UNIT,
    ActionKind,
    ActionTerms,
)
from replicated_exchange.oms.accounts.cost import share
from replicated_exchange.oms.events import AccountBooked, BookingReason, DividendCorrected
from replicated_exchange.oms.settlement_dates import dividend_note
from replicated_exchange.posttrade.clearing.claims import pay as pay_claims
from replicated_exchange.posttrade.clearing.claims import waiting
from replicated_exchange.posttrade.clearing.ledger import CASH, Book, Code, Kind
from replicated_exchange.posttrade.clearing.state import Dividend, Paying, Price, State

_PAID: Final = 0
"""In Paying: the bookings correct a dividend that is paid."""


def note_action(state: State, event_seq: int, terms: ActionTerms) -> None:
    """Call it before the action changes any shares."""
    symbol = terms.symbol
    state.paying.drop(symbol)
    if terms.action == ActionKind.DIVIDEND:
        if dates := state.announcements.get(symbol):
            state.announcements.drop(symbol)
            state.dividends.put(Dividend(event_seq, symbol, terms.cash, *dates[1:]))
            state.paying.put(Paying(symbol, event_seq))
    elif terms.action == ActionKind.SPLIT or terms.ends_instrument:
        for dividend in state.dividends:  # its amount is per share of today
            if dividend.symbol == symbol and not dividend.is_recorded:
                record(state, dividend)


def correct(state: State, event: DividendCorrected) -> None:
    """The differences join the claims of an unpaid dividend. Those of a paid one wait for the next
    run, because a holder may have withdrawn what a short position gets back."""
    symbol, paying = event.symbol, _PAID
    if (moved := event.price_after - event.price_before) and (price := state.price(symbol)):
        state.prices.put(Price(symbol, max(price + moved, 1)))
    known = symbol, event.cash_before, event.payment_date_before
    equal = (each for each in state.dividends if (*each[1:3], each.payment_date) == known)
    if (old := max(equal, default=None)) is not None:
        claims, of_record = _books(state, old)
        for account, amount in of_record.rows():
            more = share(amount, event.cash, old.cash) - amount
            state.ledger.move(Code.RECORD_DATE, account, claims, of_record, more)
        dates = event.record_date or old.record_date, event.payment_date
        state.dividends.put(Dividend(old.event_seq, symbol, event.cash, *dates, old.is_recorded))
        paying = old.event_seq
    state.paying.put(Paying(symbol, paying))


def claims_for(state: State, booked: AccountBooked) -> Book | None:
    """The book for the cash of a booking, if that is part of an unpaid dividend."""
    if booked.reason == BookingReason.DIVIDEND and (paying := state.paying.get(booked.symbol)):
        if paying.event_seq == _PAID:
            return waiting(state, paying.symbol) if state.keeps_claims else None
        return state.ledger.book(Kind.DIVIDEND_CLAIM, CASH, *paying)
    if booked.reason == BookingReason.BUST_ADJUSTMENT and booked.note:
        for each in sorted(state.dividends, reverse=True):
            if (each.symbol, dividend_note(each.payment_date)) == (booked.symbol, booked.note):
                return _books(state, each)[0]
    return None


def _books(state: State, dividend: Dividend) -> list[Book]:
    kinds = Kind.DIVIDEND_CLAIM, Kind.DIVIDEND_OF_RECORD
    return [state.ledger.book(kind, CASH, dividend.symbol, dividend.event_seq) for kind in kinds]


def record(state: State, dividend: Dividend) -> None:
    ledger, (claims, of_record) = state.ledger, _books(state, dividend)
    for book in ledger.books(Kind.HELD, Kind.BORROWED, shares=dividend.symbol):
        for account, quantity in book.rows():
            amount = share(quantity, dividend.cash, CASH_PER_UNIT)
            ledger.move(Code.RECORD_DATE, account, claims, of_record, amount)
    state.dividends.put(dividend._replace(is_recorded=True))


def pay(state: State, dividend: Dividend) -> None:
    claims, of_record = _books(state, dividend)
    for account, amount in of_record.rows():
        state.ledger.move_held(Code.DIVIDEND_PAID, account, of_record, amount)
    pay_claims(state, Code.CLAIM_PAID, claims)
    state.dividends.drop(dividend.event_seq)
    if state.paying.get(dividend.symbol) == (dividend.symbol, dividend.event_seq):
        state.paying.drop(dividend.symbol)
