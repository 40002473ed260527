"""Corporate actions on open obligations.

The exchange applies an action to each position as traded, and books the result later. Clearing
converts each book of obligations so that it still sums to 0. The held shares take the rounding,
so the sum of an account's books is rounded once, exactly as the exchange rounds it.
"""

from __future__ import annotations

from collections import Counter

from replicated_exchange.oms.accounts.corporate_action_entitlements import (
    CASH_PER_UNIT,
    ActionKind,
    ActionTerms,
)
from replicated_exchange.oms.accounts.cost import share
from replicated_exchange.oms.events import CorporateActionApplied
from replicated_exchange.posttrade.clearing import dividends
from replicated_exchange.posttrade.clearing.ledger import CASH, Book, Code, Kind, Ledger
from replicated_exchange.posttrade.clearing.rounding import converted
from replicated_exchange.posttrade.clearing.state import COUNTERPARTY, Action, Fail, Price, State


def _ratios(terms: ActionTerms) -> tuple[tuple[int, int], tuple[int, int]]:
    """New for old shares: of the instrument itself, and of the one that holders receive."""
    new, old, _ = terms.distribution
    if terms.action == ActionKind.SPLIT:
        return (new, old), (0, 1)
    return (0 if terms.ends_instrument else 1, 1), (new, old) if terms.into else (0, 1)


def shares_after(terms: ActionTerms, quantity: int) -> tuple[int, int]:
    """The shares that a position keeps, and those that it receives of the other instrument."""
    kept, received = _ratios(terms)
    return share(quantity, *kept), share(quantity, *received)


def take_action(state: State, event_seq: int, event: CorporateActionApplied) -> None:
    terms = ActionTerms(
        event.symbol, event.action, event.into, event.new_shares, event.old_shares, event.cash
    )
    symbol, into, ledger = terms.symbol, terms.into, state.ledger
    state.actions.put(Action(event_seq, state.day, state.last_match, *terms))
    _change_prices(state, terms, event.price_before, event.price_after)
    finish_conversions(ledger, symbol)
    dividends.note_action(state, event_seq, terms)
    obligations = ledger.books(Kind.DUE, Kind.OPEN, Kind.LOAN, shares=symbol)
    if state.keeps_claims and state.paying.get(symbol) is None:
        _add_cash(ledger, obligations, terms, state.price(into) if into else event.price_after)
    if terms.action == ActionKind.DIVIDEND:
        return
    positions: Counter[str] = Counter()
    for book in (*obligations, *ledger.books(Kind.HELD, Kind.BORROWED, shares=symbol)):
        positions.update(book.balances)
    before = [(book, book.rows()) for book in obligations]
    kept, received = _ratios(terms)
    if received[0]:
        _convert(ledger, before, positions, into, received, is_instead=False)
    if kept != (1, 1):
        _convert(ledger, before, positions, symbol, kept, is_instead=True)
    for book, rows in before:
        if book.key.kind == Kind.OPEN:
            _carry_fails(state, terms, [account for account, _ in rows if account != COUNTERPARTY])
    if terms.action == ActionKind.MERGER:
        for kind in (Kind.OPEN, Kind.CLAIM, Kind.COLLATERAL):
            old, new = (ledger.book(kind, CASH, each) for each in (symbol, into))
            ledger.move_all(int(Code.CONVERSION), old, new, old.rows())


def _add_cash(ledger: Ledger, obligations: list[Book], terms: ActionTerms, price: int) -> None:
    """The cash for shares that are due, open or lent, and for their fractions at `price`, settles
    like the money of a trade. Each account's booking then settles only the rest."""
    new, old, cash = terms.distribution
    source = ledger.book(Kind.CONVERSION, CASH)
    for book in obligations:
        rows, kind = book.rows(), Kind.DUE if book.kind == Kind.DUE else Kind.OPEN
        money = ledger.book(kind, CASH, book.symbol or terms.symbol, book.serial)
        pairs = zip(rows, converted(rows, new, old), strict=True)
        fractions = [(name, before * new - after * old) for (name, before), (_, after) in pairs]
        for amounts in (converted(rows, cash, CASH_PER_UNIT), converted(fractions, price, old)):
            ledger.move_all(int(Code.CONVERSION), source, money, amounts)


def _convert(
    ledger: Ledger,
    obligations: list[tuple[Book, list[tuple[str, int]]]],
    positions: Counter[str],
    asset: str,
    ratio: tuple[int, int],
    *,
    is_instead: bool,
) -> None:
    """Give `ratio` shares of `asset` for each old share, instead of it or besides it. They come
    from the CONVERSION book, which the bookings of the exchange then bring back to 0."""
    source = ledger.book(Kind.CONVERSION, asset)
    rest = {
        account: share(position, *ratio) - position * is_instead
        for account, position in positions.items()
    }
    for book, rows in obligations:
        kind, _, symbol, day = book.key
        target = ledger.book(kind, asset, asset if kind == Kind.OPEN else symbol, day)
        for (account, old), (_, new) in zip(rows, converted(rows, *ratio), strict=True):
            more = new - old * is_instead
            ledger.move(Code.CONVERSION, account, source, target, more)
            rest[account] -= more
    for account, more in sorted(rest.items()):
        ledger.move_held(Code.CONVERSION, account, source, more)


def _carry_fails(state: State, terms: ActionTerms, accounts: list[str]) -> None:
    """A fail keeps its age in the shares that it has become."""
    for account in accounts:
        old = state.fails.get(terms.symbol, account)
        assert old is not None, f"{account} has open shares of {terms.symbol} and no fail"
        for symbol in filter(None, (terms.into, terms.symbol)):
            quantity = state.ledger.book(Kind.OPEN, symbol, symbol).of(account)
            known = state.fails.get(symbol, account)
            if not quantity:
                state.fails.drop(symbol, account)
            elif known is None or known.sign * quantity < 0:
                state.fails.put(Fail(symbol, *old[1:]))


def _change_prices(state: State, terms: ActionTerms, before: int, after: int) -> None:
    """An instrument that was listed at night has no event before the next day. Until its first
    close it counts at the price that the terms imply."""
    if terms.into and terms.distribution[0] and not state.price(terms.into):
        state.prices.put(Price(terms.into, terms.implied_price(before, after)))
    if not terms.ends_instrument:
        close = state.price(terms.symbol) or before
        state.prices.put(Price(terms.symbol, max(close * after // before, 1)))


def finish_conversions(ledger: Ledger, symbol: str = "") -> None:
    """Move what is left in the CONVERSION books to `held`: after a bust, the difference between
    rounding one trade and the whole position, and the cash of accounts that had no booking."""
    for book in ledger.books(Kind.CONVERSION, shares=symbol):
        for account, quantity in () if book.serial else book.rows():  # that waits for its trade
            ledger.move_held(Code.CONVERSION, account, book, quantity)
