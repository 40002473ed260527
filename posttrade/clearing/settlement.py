"""The settlement run of a date, in steps.

A step handles one instrument or one dividend, and moves the cursor in the run's row. A store that
saves the changes after any step can therefore continue from its rows, with the same transfers.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.posttrade.clearing import (
    claims,
    claims_old_rules,
    debts,
    deliveries,
    deliveries_old_rules,
    dividends,
    loans,
    venues,
)
from replicated_exchange.posttrade.clearing.actions import finish_conversions
from replicated_exchange.posttrade.clearing.deliveries_old_rules import MOST_PASSES
from replicated_exchange.posttrade.clearing.fails import carry_over
from replicated_exchange.posttrade.clearing.ledger import CASH, Book, Code, Kind
from replicated_exchange.posttrade.clearing.state import Batch, Netted, Run, Stage, State


def start(state: State, event_seq: int, date: int) -> None:
    claims.admit_waiting(state, date)
    finish_conversions(state.ledger)
    state.runs.put(Run(event_seq, date))
    state.last_run = event_seq


def steps(state: State) -> Iterator[None]:
    """Continue the latest run, and pause after each step. All that it needs is in the state."""
    run = state.run
    assert run is not None, "no run has started"
    while run.stage != Stage.DONE:
        for after in _STAGES[run.stage](state, run):
            run = after
            state.runs.put(run)
            yield
        if run.stage == Stage.DELIVER and run.has_moved and run.passes + 1 < MOST_PASSES:
            run = run._replace(symbol="", passes=run.passes + 1, has_moved=False)
        else:
            run = run._replace(stage=run.stage + 1, symbol="")
        if run.stage == Stage.DONE:
            state.ledger.link(run.date)
            claims_old_rules.settle(state, claims_old_rules.OF_PENALTIES)
            venues.hand_over(state, run.date)
            debts.note_debtors(state)
        state.runs.put(run)


def _pay(state: State, run: Run) -> Iterator[Run]:
    """Record the dividends whose record date has had no run, and pay those that are due."""
    for dividend in state.dividends:
        state.ledger.link(run.date)
        if not dividend.is_recorded and dividend.record_date < run.date:
            dividends.record(state, dividend)
        if dividend.payment_date <= run.date:
            dividends.pay(state, dividend)
        yield run


def _paid_for(state: State, batch: Batch, due: list[Book]) -> str:
    """The instrument for which the money of a batch pays. After a merger it is the most valuable
    one of those that the shares have become."""
    values = {
        book.asset: state.price(book.asset) * sum(map(abs, book.balances.values()))
        for book in due
        if book.asset
    }
    is_merged = state.keeps_claims and values and batch.symbol not in values
    return max(values, key=values.__getitem__) if is_merged else batch.symbol


def _net(state: State, run: Run) -> Iterator[Run]:
    """Add the obligations that are due to the fails. A merger or a spin-off may have put other
    shares into a batch."""
    ledger, code = state.ledger, int(Code.NETTING)
    books: dict[tuple[int, str], list[Book]] = {}
    for book in ledger.books(Kind.DUE):
        books.setdefault((book.key.serial, book.key.symbol), []).append(book)
    for batch in state.batches:
        if not batch.is_due(run.date):
            continue
        ledger.link(run.date)
        deliveries, due = 0, books.pop(batch[:2], [])
        if (paid_for := _paid_for(state, batch, due)) != batch.symbol:
            old, new = (ledger.book(Kind.CLAIM, CASH, each) for each in (batch.symbol, paid_for))
            ledger.move_all(int(Code.CONVERSION), old, new, old.rows())
        for book in due:
            asset = book.key.asset
            deliveries += len(book.balances) if asset else 0
            netted = ledger.book(Kind.OPEN, asset, asset or paid_for)
            failing = dict(netted.balances) if asset else {}
            ledger.move_all(code, book, netted, book.rows())
            for account, before in failing.items():
                if before * netted.of(account) <= 0:
                    state.fails.drop(asset, account)
        state.batches.drop(*batch[:2])
        netted_on = batch.date or run.date, run.date
        state.records["netted"].append(Netted(run.event_seq, *batch[:2], *netted_on, batch.trades))
        # Corrections, allocations and spin-offs add deliveries that are not those of a trade.
        deliveries = min(deliveries, 2 * batch.trades)
        run = run._replace(trades=run.trades + batch.trades, netted=run.netted + deliveries)
        yield run


def _open_symbols(state: State, run: Run) -> Iterator[str]:
    """The instruments behind the cursor that have open items, each with a new link."""
    further = (Kind.CLAIM, Kind.LOAN, Kind.COLLATERAL) if state.keeps_claims else ()
    symbols = {book.subject for book in state.ledger.books(Kind.OPEN, *further)}
    for symbol in sorted(symbols):
        if symbol > run.symbol:
            state.ledger.link(run.date)
            yield symbol


def _mark(state: State, run: Run) -> Iterator[Run]:
    for symbol in _open_symbols(state, run):
        loans.recall(state, symbol)
        count = len(deliveries.open_shares(state, symbol))
        if state.is_guaranteed:
            run = run._replace(delivered=run.delivered + deliveries.settle_sales(state, symbol))
        elif not state.keeps_claims:
            deliveries_old_rules.mark(state, symbol)
        loans.secure(state, symbol)
        run = run._replace(symbol=symbol, obligations=run.obligations + count)
        yield run


def _deliver(state: State, run: Run) -> Iterator[Run]:
    for symbol in _open_symbols(state, run):
        if state.is_guaranteed:
            loans.secure(state, symbol)
            quantity = deliveries.settle_purchases(state, symbol)
        else:  # these rules repeat the stage while anything moves
            before = state.ledger.count
            quantity = deliveries_old_rules.deliver(state, symbol)
            run = run._replace(has_moved=run.has_moved or state.ledger.count > before)
        run = run._replace(symbol=symbol, delivered=run.delivered + quantity)
        yield run


def _fail(state: State, run: Run) -> Iterator[Run]:
    for symbol in _open_symbols(state, run):
        if state.is_guaranteed:
            claims_old_rules.settle(state, symbol)
        else:
            deliveries_old_rules.collect_marks(state, symbol)
        carry_over(state, symbol, run.date)
        shares = [quantity for _, quantity in deliveries.open_shares(state, symbol)]
        failed = max(sum(n for n in shares if n > 0), -sum(n for n in shares if n < 0))
        run = run._replace(symbol=symbol, fails=run.fails + len(shares), failed=run.failed + failed)
        yield run


def _record(state: State, run: Run) -> Iterator[Run]:
    """The holders of record are those at the end of the record date's first run."""
    for dividend in state.dividends:
        if not dividend.is_recorded and dividend.record_date <= run.date:
            state.ledger.link(run.date)
            dividends.record(state, dividend)
            yield run


_STAGES: Final = dict(
    zip(map(int, Stage), (_pay, _net, _mark, _deliver, _fail, _record), strict=False)
)
