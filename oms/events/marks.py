"""The events about marks, closing prices and credit values. See docs/rules/marks.md."""

from __future__ import annotations

from typing import Any, NamedTuple


class MarkRulesSet(NamedTuple):
    """From now on, quotes and trades between two firms affect the mark price only if they are worth
    at least `min_value`, in 1/10,000."""

    kind: int
    owner: str
    min_value: int


class PriceRulesSet(NamedTuple):
    """From now on the quotes of the last `quote_s` seconds bound a mark, and a credit value
    improves by at most `credit_step_bps` on one date."""

    kind: int
    owner: str
    quote_s: int
    credit_step_bps: int


class MarkSet(NamedTuple):
    """An operator has set the mark and both credit values of an instrument to `price`."""

    kind: int
    owner: str
    symbol: str
    price: int


class ClosingPricesStated(NamedTuple):
    """The closing prices of a date, before its closing balances. `prices` has up to 200 rows of
    (symbol, closing price, credit value of long positions, that of short ones). A bust that
    corrects the latest close states the row of its instrument again."""

    kind: int
    owner: str
    date: int
    prices: tuple[tuple[Any, ...], ...]
