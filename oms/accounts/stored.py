"""Conversion of the ledger to and from plain values, for snapshots and state hashes.

Sums over open orders are omitted; the restoring code adds the orders again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from oms.accounts.ledger import Ledger, Security, as_number
from oms.accounts.limits import NO_LIMITS, Limits
from oms.accounts.quote_guard import QuoteGuard


def ledger_values(ledger: Ledger) -> tuple[Any, ...]:
    """The ledger without its positions."""
    return (
        ledger.revalue_ns,
        tuple(
            (
                security.symbol,
                security.mark,
                security.marked_ns,
                security.sector,
                security.rate_bps,
                security.volume,
                security.is_hard_to_borrow,
                tuple(security.splits),
            )
            for security in ledger.securities.values()
        ),
        tuple(
            (
                account.name,
                account.firm.name,
                int(account.account_type),
                as_number(account.cash),
                as_number(account.equity_before),
                as_number(account.bought_value),
                as_number(account.sold_value),
                account.order_count,
                tuple(meter.level for meter in account.meters),
                tuple((symbol, guard.values()) for symbol, guard in account.quotes.items()),
            )
            for account in ledger.accounts.values()
        ),
        tuple(
            (
                firm.name,
                as_number(firm.bought_value),
                as_number(firm.sold_value),
                firm.order_count,
                tuple(meter.level for meter in firm.meters),
            )
            for firm in ledger.firms.values()
        ),
        tuple(
            (*whose, setter, tuple(limits))
            for whose, by_setter in ledger.limits.items()
            for setter, limits in by_setter.items()
            if limits != NO_LIMITS
        ),
        tuple((*whose, *pause) for whose, pause in ledger.frozen.items()),
    )


def position_rows(ledger: Ledger) -> Iterator[tuple[Any, ...]]:
    """A row of each position, by account; without the sums over open orders."""
    for position in ledger.positions():
        yield (
            position.account.name,
            position.security.symbol,
            position.quantity,
            as_number(position.paid),
            as_number(position.cost),
            position.located,
            position.traded_qty,
        )


def restore_ledger(values: Sequence[Any]) -> Ledger:
    """Restore a ledger without positions from `ledger_values`. Lists are accepted for tuples."""
    revalue_ns, securities, accounts, firms, limits, frozen = values
    ledger = Ledger(revalue_ns)
    for symbol, mark, marked_ns, *terms, splits in securities:
        security = Security(symbol, mark)
        security.marked_ns = marked_ns
        security.set_terms(*terms)
        security.splits = [(last, new, old) for last, new, old in splits]
        ledger.securities[symbol] = security
    for name, firm_name, account_type, cash, *_ in accounts:
        ledger.add_account(name, firm_name, account_type, int(cash))
    for scope, name, setter, fields in limits:
        ledger.set_limits(scope, name, setter, Limits(*fields))
    for name, _, _, _, equity_before, *sums, quotes in accounts:
        account = ledger.accounts[name]
        account.equity_before = int(equity_before)
        account.restore_day(*sums)
        account.quotes = {symbol: QuoteGuard.restore(fields) for symbol, fields in quotes}
    for name, symbol, until_ns, status in frozen:
        ledger.frozen[name, symbol] = until_ns, status
    for name, *sums in firms:
        ledger.firms[name].restore_day(*sums)
    return ledger


def restore_positions(ledger: Ledger, rows: Iterable[Sequence[Any]]) -> None:
    """Add the positions from `position_rows`."""
    for name, symbol, quantity, paid, cost, located, traded_qty in rows:
        account = ledger.accounts[name]
        position = account.position_in(ledger.securities[symbol])
        position.quantity = quantity
        position.paid = int(paid)
        position.cost = int(cost)
        position.located = located
        position.traded_qty = traded_qty
        account.equity += quantity * position.security.mark
        if account.weighs:
            position.weigh()
