"""Lists for operators, and the invariants of the ledger."""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

from replicated_exchange.oms.price import asset_text
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind
from replicated_exchange.posttrade.clearing.state import CORRECTIONS, COUNTERPARTY, Batch, State

_BALANCED: Final = (Kind.DUE, Kind.OPEN, Kind.LOAN, Kind.CCP)


class Obligation(NamedTuple):
    """The net shares and money that an account receives on a settlement date; below 0 it gives
    them."""

    date: int
    symbol: str
    account: str
    quantity: int
    amount: int


def date_of_corrections(state: State, today: int) -> int:
    """The first date that the next run can have. Runs may be ahead of the calendar."""
    return state.calendar.after(max(today, state.run.date if state.run else 0), 0)


def settlement_dates(state: State, today: int) -> dict[Batch, int]:
    """The date of each batch. `today` is the trading date of the day that has not ended."""
    cycles, found = state.cycles_on(today), {}
    for batch in state.batches:
        if batch.day == CORRECTIONS:
            found[batch] = date_of_corrections(state, today)
        else:
            days = cycles.get(batch.symbol, cycles[""])
            found[batch] = batch.date or state.calendar.after(today, days)
    return found


def obligations(state: State, today: int, account: str = "") -> list[Obligation]:
    """The obligations that no run has netted yet, of one account or of all."""
    dates = {batch[:2]: date for batch, date in settlement_dates(state, today).items()}
    sums: dict[tuple[int, str, str], list[int]] = {}
    for book in state.ledger.books(Kind.DUE):
        _, asset, symbol, day = book.key
        date = dates[day, symbol]
        for name, amount in [(account, book.of(account))] if account else book.balances.items():
            sums.setdefault((date, asset or symbol, name), [0, 0])[asset == CASH] += amount
    return sorted(Obligation(*key, both[0], both[1]) for key, both in sums.items() if any(both))


def settled_balances(state: State) -> dict[tuple[str, str], int]:
    """What a custodian and a bank should report, by account and asset. Shares that are borrowed
    from outside are below 0."""
    books = state.ledger.books(Kind.HELD, Kind.BORROWED)
    return {(name, one.asset): n for one in books for name, n in one.rows() if name != COUNTERPARTY}


def accrued_penalties(state: State) -> list[tuple[str, int]]:
    """Rows of (account, amount) that are not yet collected. An account pays an amount below 0."""
    return state.ledger.book(Kind.PENALTY, CASH).rows()


def broken_invariants(state: State) -> list[str]:
    """A sentence for each invariant that does not hold. They hold after every event, input and
    step. O(balances)."""
    found = []
    totals: Counter[str] = Counter()
    for book in state.ledger.books(*Kind):
        kind, asset, symbol, serial = book.key
        name = f"the book {Kind(kind).name} of {asset or 'cash'}"
        name += f" ({symbol}, {serial})" if symbol else ""
        amounts = book.balances.values()
        totals[asset] += (total := sum(amounts))
        if kind in _BALANCED and total:
            found.append(f"{name} sums to {asset_text(asset, total)}, not to 0")
        if (kind == Kind.COLLATERAL or (kind == Kind.HELD and asset)) and min(amounts) < 0:
            found.append(f"{name} has a balance of {min(amounts)}")
        if kind == Kind.BORROWED and max(amounts) > 0:
            found.append(f"{name} has a balance of {max(amounts)}")
        if kind == Kind.DUE and state.batches.get(serial, symbol) is None:
            found.append(f"{name} has no settlement date")
    found += [
        f"the books of {asset or 'cash'} sum to {asset_text(asset, total)}, not to 0"
        for asset, total in sorted(totals.items())
        if total
    ]
    own = {CASH: state.ledger.cash_of(COUNTERPARTY), **state.ledger.shares_of(COUNTERPARTY)}
    found += [
        f"the central counterparty's {asset or 'cash'} sums to {asset_text(asset, total)}, not to 0"
        for asset, total in own.items()
        if total
    ]
    for symbol, account, sign, *_ in state.fails:
        if sign * state.ledger.book(Kind.OPEN, symbol, symbol).of(account) <= 0:
            found.append(f"{account} has a fail in {symbol} without such open shares")
    return found
