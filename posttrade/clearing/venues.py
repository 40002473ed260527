"""Other venues as counterparties. See docs/rules/routing.md.

A venue has an account that only the ledger knows. It takes the other side of each fill there, and
is netted and settled like a margin account, so it always delivers and pays.
"""

from __future__ import annotations

from sys import intern
from typing import Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.events import (
    AccountBooked,
    BookingReason,
    EventKind,
    ExecutionBusted,
    OrderExecutedAway,
)
from replicated_exchange.posttrade.clearing.bookings import take_booking
from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind
from replicated_exchange.posttrade.clearing.state import ClearingMember, Side, State
from replicated_exchange.posttrade.clearing.trades import mirror, novate

_PREFIX: Final = "venue="
"""The name of a member's account cannot have an equals sign."""


def is_venue(account: str) -> bool:
    return account.startswith(_PREFIX)


def _sides(state: State, fill: OrderExecutedAway | ExecutionBusted, sign: int) -> tuple[Side, Side]:
    """The account's side of a fill and the venue's; with the sign -1, their opposites."""
    venue, symbol = intern(_PREFIX + fill.venue), intern(fill.symbol)
    if state.members.get(venue) is None:
        state.members.put(ClearingMember(venue, "", int(AccountType.MARGIN), is_opened=True))
    quantity, fee = sign * (fill.last_qty if fill.side == BUY else -fill.last_qty), sign * fill.fee
    own = Side(fill.fill_number, intern(fill.account), symbol, quantity, fill.last_price, fee)
    state.ledger.link(0)
    return own, own._replace(account=venue, quantity=-quantity, fee=-fee)


def take_fill(state: State, fill: OrderExecutedAway) -> None:
    """Novate a fill. The account's fee passes through the exchange's fees to the venue. A corrected
    fill settles like the bust before it, of which it is the opposite."""
    if fill.is_correction:
        mirror(state, _sides(state, fill, -1), more_trades=1)
        return
    novate(state, _sides(state, fill, 1), 0)
    state.last_match = max(state.last_match, fill.fill_number)


def take_bust(state: State, busted: ExecutionBusted) -> None:
    """The exchange books what corporate actions have made of a fill only to the member's account.
    The venue gets the opposite here."""
    sides = _, other = _sides(state, busted, 1)
    mirror(state, sides)
    for symbol, note, amount, shares in busted.adjustments:
        booked = AccountBooked(
            EventKind.ACCOUNT_BOOKED,
            owner="",
            number=0,
            account=other.account,
            reason=BookingReason.BUST_ADJUSTMENT,
            amount=-amount,
            symbol=symbol,
            quantity=-shares,
            cost=0,
            cash=0,
            position=0,
            reference=busted.fill_number,
            note=note,
        )
        take_booking(state, booked)


def hand_over(state: State, date: int) -> None:
    """At the end of a run, move what the venues have received or delivered out of the exchange.
    The transfers are the net deliveries and payments with each venue."""
    ledger = state.ledger
    names = sorted(each.account for each in state.members.unordered() if is_venue(each.account))
    if not names:
        return
    ledger.link(date)
    for book in ledger.books(Kind.HELD, Kind.BORROWED, Kind.PENALTY):
        for name in filter(book.of, names):
            outside = ledger.book(Kind.BANK if book.asset == CASH else Kind.ISSUER, book.asset)
            ledger.move(Code.WITH_VENUE, name, book, outside, book.of(name))
