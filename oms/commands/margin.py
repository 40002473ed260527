"""Commands for margin rules and rates (docs/rules/margin.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetMarginRules(NamedTuple):
    """Operator command: change the MarginRules of the exchange (oms.accounts.margin). None leaves a
    value as it is. Answered by MarginRulesSet or CommandRefused."""

    kind: int
    initial_bps: int | None = None
    short_bps: int | None = None
    short_minimum: int | None = None
    low_price_minimum: int | None = None
    min_equity: int | None = None
    liquidates: int | None = None
    call_deadline_s: int | None = None
    collar_bps: int | None = None


class SetMarginRates(NamedTuple):
    """Operator command: rows of (symbol, initial rate, short rate) in 1/100 percent. 0 is the rate
    of the exchange, and None leaves a rate as it is. Answered by a MarginRatesSet for each row, or
    by CommandRefused."""

    kind: int
    rates: tuple[tuple[str, int | None, int | None], ...]


class SetAccountMargin(NamedTuple):
    """Operator command: change the OwnMargin of an account (oms.accounts.margin). -1 is the value
    of the exchange, and None leaves a value as it is. Answered by AccountMarginSet or
    CommandRefused."""

    kind: int
    account: str
    initial_bps: int | None = None
    maintenance_bps: int | None = None
    short_bps: int | None = None
    min_equity: int | None = None
