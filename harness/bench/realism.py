"""`exchange dev bench realism`: the measures of a recorded file and of several seeds, side by
side."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from statistics import median
from typing import Any, Final

from replicated_exchange.harness.bench.figures import Facts
from replicated_exchange.market.realism import measure, simulated_rows
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.rows import FlowError, Row, RowKind

_USUAL_PRICE: Final = 5_860_000
"""The price at which the traders are calibrated."""
_LINES: Final = {
    "rows_per_s": ("changes of the book a second", ".1f"),
    "executions_per_s": ("executions a second", ".2f"),
    "order_shares": ("median order, shares", ",.0f"),
    "canceled_percent": ("orders canceled, %", ".1f"),
    "lifetime_s": ("their median lifetime, s", ".2f"),
    "burstiness": ("burstiness", ".1f"),
    "spread_bps": ("median spread, bps", ".2f"),
    "volatility_bps": ("deviation of returns, bps", ".2f"),
    "kurtosis": ("kurtosis of returns", ".1f"),
    "return_autocorrelation": ("autocorrelation of returns", "z.2f"),
    "absolute_return_autocorrelation": ("the same of absolute returns", "z.2f"),
    "side_autocorrelation": ("the same of the takers' sides", "z.2f"),
}


def compare(path: Path | None, symbol: str | None, seeds: int, minutes: int | None) -> Facts:
    """The measures of the file, if there is one, and of each seed. Raises FlowError."""
    recorded, seconds, price = None, 3_600, _USUAL_PRICE
    if path is not None:
        recorded = measure(
            _one_instrument(FlowFile(path, [symbol] if symbol else [], repairs=False))
        )
        if recorded.middle_price is None:
            raise FlowError("its book never has a bid below an offer, so it has no price")
        seconds = recorded.seconds
        price = min(max(recorded.middle_price // 100 * 100, 100), HIGHEST_PRICE)
    seconds = seconds if minutes is None else 60 * minutes
    simulated = [measure(simulated_rows(seed, seconds, price)) for seed in range(1, seeds + 1)]
    return {
        "recorded": recorded._asdict() if recorded else None,
        "simulated": [{"seed": seed, **each._asdict()} for seed, each in enumerate(simulated, 1)],
    }


def _one_instrument(file: FlowFile) -> Iterator[Row]:
    symbol = ""
    for piece in file.pieces():
        for row in piece:
            if row.kind is RowKind.ADD and row.symbol != (symbol := symbol or row.symbol):
                found = f"it has several instruments, such as {symbol} and {row.symbol}"
                raise FlowError(f"{found}: choose one, as in --symbol {symbol}")
            yield row


def table_of(facts: Facts) -> tuple[list[str], list[list[Any]]]:
    """The columns and rows for the result of `compare`. Seeds give a median and a range."""
    recorded = [facts["recorded"]] if facts["recorded"] else []
    rows = []
    for key, (title, form) in _LINES.items():
        values = [each[key] for each in facts["simulated"] if each[key] is not None]
        simulated = (median(values), min(values), max(values)) if values else (None,) * 3
        cells = (*(each[key] for each in recorded), *simulated)
        rows.append([title, *("-" if cell is None else format(cell, form) for cell in cells)])
    return ["measure", *["recorded"] * len(recorded), "simulated", "lowest", "highest"], rows
