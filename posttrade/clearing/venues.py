"""Other venues as counterparties. See docs/reference/routing.md.

A venue has an account that only the ledger knows. It takes the other side of each fill there, and
is netted and settled like a margin account, so it always delivers and pays.
"""

from __future__ import annotations

from sys import intern
from typing import Final

from matching.types import BUY
from oms.accounts.limits import AccountType
from oms.events import OrderExecutedAway
from posttrade.clearing.ledger import CASH, Code, Kind
from posttrade.clearing.state import Batch, Member, Side, State

_PREFIX: Final = "venue="
"""The name of a member's account cannot have an equals sign."""


def is_venue(account: str) -> bool:
    return account.startswith(_PREFIX)


def take_fill(state: State, fill: OrderExecutedAway) -> None:
    """Novate a fill. The account's fee passes through the exchange's fees to the venue."""
    venue, symbol, day = intern(_PREFIX + fill.venue), intern(fill.symbol), state.day
    if state.members.get(venue) is None:
        state.members.put(Member(venue, "", int(AccountType.MARGIN), is_opened=True))
    quantity = fill.last_qty if fill.side == BUY else -fill.last_qty
    own = Side(0, intern(fill.account), symbol, quantity, fill.last_price, fill.fee)
    other = Side(0, venue, symbol, -quantity, fill.last_price, -fill.fee)
    state.ledger.link(0)
    state.ledger.novate(day, *((own, other) if quantity > 0 else (other, own)))
    batch = state.batches.get(day, symbol)
    state.batches.put(Batch(day, symbol, 0, batch.trades + 1 if batch else 1))


def hand_over(state: State, date: int) -> None:
    """At the end of a run, move what the venues have received or delivered out of the exchange.
    The transfers are the net deliveries and payments with each venue."""
    ledger = state.ledger
    names = sorted(each.account for each in state.members if is_venue(each.account))
    if not names:
        return
    ledger.link(date)
    for book in ledger.books(Kind.HELD, Kind.BORROWED, Kind.PENALTY):
        for name in filter(book.of, names):
            outside = ledger.book(Kind.BANK if book.asset == CASH else Kind.ISSUER, book.asset)
            ledger.move(Code.WITH_VENUE, name, book, outside, book.of(name))
