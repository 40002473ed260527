"""The result of a backtest for a terminal, as JSON and as CSV."""

from __future__ import annotations

import csv
import statistics
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final, TypedDict

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.result import Curves, Result
from replicated_exchange.backtest.views import Fill, Moment, clock
from replicated_exchange.exchange.terminal.output import Table
from replicated_exchange.oms.price import format_cents, format_exactly, format_price
from replicated_exchange.play.fidelity import table_values

FILLS_SHOWN: Final = 10
_COLUMNS: Final = 64
_LONG: Final = ("curves", "all_orders")


class RunRow(TypedDict):
    """The keys of one of several runs."""

    seed: int
    profit: float
    realized_profit: float
    open_profit: float
    fees: float
    drawdown: float
    orders: int
    rejected: int
    fills: int
    shares: int


class SeveralRuns(TypedDict):
    """The keys of --json for several runs."""

    runs: Sequence[RunRow]
    mean_profit: float
    standard_error: float


def facts(result: Result) -> dict[str, Any]:
    """The keys of --json."""
    plain = {name: value for name, value in vars(result).items() if name not in _LONG}
    for name in ("performance", "buy_and_hold"):
        plain[name] = plain[name] and plain[name]._asdict()
    return plain | {
        "start": _json_time(result.start),
        "end": _json_time(result.end),
        "shares": result.shares,
        "holdings": [each._asdict() for each in result.holdings],
        "fills": [each._asdict() | {"time": _json_time(each.time)} for each in result.fills],
    }


def _json_time(time: Moment) -> object:
    return time.isoformat() if isinstance(time, datetime) else time


def one_run(result: Result) -> list[str | Table]:
    """The summary, the instruments, the last fills and the plots."""
    values = {
        "profit after fees": _money(result.profit),
        "  realized": _money(result.realized_profit),
        "  open": _money(result.open_profit),
        "fees less rebates": _money(result.fees),
        **({} if result.spread_cost is None else {"spread paid": _money(result.spread_cost)}),
        "largest drawdown": _money(result.drawdown),
        "orders": f"{result.orders:,}",
        "  rejected": f"{sum(result.rejections.values()):,}",
        "fills": f"{len(result.fills):,}",
        "shares": f"{result.shares:,}",
    }
    if flow := result.flow:
        values["recorded rows"] = f"{flow['rows']:,}"
        values |= {
            f"  skipped: {why.replace('_', ' ')}": f"{n:,}" for why, n in flow["skipped"].items()
        }
        values["  rejected by the exchange"] = f"{flow['rejected']:,}"
        values |= table_values(flow)
    holdings = (
        {
            "symbol": each.symbol,
            "first price": _price(each.first_price),
            "last price": _price(each.last_price),
            "bought": f"{each.bought:,}",
            "sold": f"{each.sold:,}",
            "position": f"{each.position:,}",
            "exit price": "" if each.exit_price is None else _price(each.exit_price),
            "realized": _money(each.realized_profit),
            "open": _money(each.open_profit),
            "profit": _money(each.profit),
        }
        for each in result.holdings
    )
    span = f"{_short(result.start)} to {_short(result.end)}"
    if flow and flow["time_zone"]:
        span += f" {flow['time_zone']}, the time zone of the file and of --from"
    title = "fills"
    if len(result.fills) > FILLS_SHOWN:
        title = f"the last {FILLS_SHOWN} of {len(result.fills):,} fills; --fills FILE writes all"
    return [
        *_comparison(result),
        Table.of_values(span, values),
        *(
            f"{count:,} rejected, the first because: {text}"
            for text, count in result.rejections.items()
        ),
        "",
        Table("instruments", holdings),
        *(
            f"{each.symbol}: no order of others would take {each.beyond_depth:,} of the "
            f"{abs(each.position):,} shares, so these count without a profit"
            for each in result.holdings
            if each.beyond_depth
        ),
        "",
        Table(title, map(_fill_row, result.fills[-FILLS_SHOWN:])),
        *_plots(result.curves),
        *(["", *result.notes] if result.notes else []),
    ]


def _comparison(result: Result) -> list[str | Table]:
    if result.performance is None or result.buy_and_hold is None:
        return []
    names = "return", "return a year", "largest drawdown", "Sharpe ratio"
    rows = [
        {"what": name, "strategy": _figure(name, own), "buy and hold": _figure(name, held)}
        for name, own, held in zip(names, result.performance, result.buy_and_hold, strict=True)
    ]
    return [Table("performance", rows), ""]


def _figure(name: str, value: float | None) -> str:
    return "" if value is None else f"{value:.2f}" if "ratio" in name else f"{value:,.2%}"


def _short(time: Moment) -> str:
    return clock(time)[: 16 if isinstance(time, datetime) else 8]


def run_row(result: Result) -> RunRow:
    """The figures by which several runs are compared."""
    return {
        "seed": result.seed,
        "profit": result.profit,
        "realized_profit": result.realized_profit,
        "open_profit": result.open_profit,
        "fees": result.fees,
        "drawdown": result.drawdown,
        "orders": result.orders,
        "rejected": sum(result.rejections.values()),
        "fills": len(result.fills),
        "shares": result.shares,
    }


def several_runs(rows: Sequence[RunRow]) -> tuple[SeveralRuns, list[str | Table]]:
    """The keys of --json, and a table with the mean profit and its standard error."""
    profits = [row["profit"] for row in rows]
    mean = round(statistics.fmean(profits), 4)
    error = round(statistics.stdev(profits) / len(profits) ** 0.5, 4)
    shown = (
        {
            name.removesuffix("_profit"): _money(x) if isinstance(x, float) else f"{x:,}"
            for name, x in row.items()
        }
        for row in rows
    )
    gains = f"{sum(each > 0 for each in profits):,} of {len(rows):,} runs made a profit"
    summary = f"mean profit {_money(mean)}, standard error {_money(error)}; {gains}"
    return {"runs": rows, "mean_profit": mean, "standard_error": error}, [
        Table("runs", shown),
        summary,
    ]


def write_fills(path: Path, fills: Sequence[Fill]) -> None:
    """A CSV file with a heading. No cell holds a user's text but the symbol, which is checked."""
    with path.open("w", encoding="utf-8", newline="") as file:
        writer = csv.DictWriter(file, Fill._fields, lineterminator="\n")
        writer.writeheader()
        for fill in fills:
            writer.writerow(_fill_row(fill) | {"quantity": fill.quantity, "fee": f"{fill.fee:.4f}"})


def text_plot(title: str, values: Sequence[float], lines: int, decimals: int) -> list[str]:
    """Each column is a bar from the lowest to the highest value of its time."""
    lowest, highest = min(values), max(values)
    if lowest == highest:
        return [f"{title}: always {lowest:,.{decimals}f}"]
    columns = min(_COLUMNS, len(values) - 1)
    grid = [[" "] * columns for _ in range(lines)]
    halves = 2 * lines - 1  # a character has two
    for column in range(columns):
        first, last = (each * (len(values) - 1) // columns for each in (column, column + 1))
        part = values[first : last + 1]
        low, high = (
            round((x - lowest) / (highest - lowest) * halves) for x in (min(part), max(part))
        )
        for line in range(low // 2, high // 2 + 1):
            grid[line][column] = " ▄▀█"[(low <= 2 * line) + 2 * (2 * line + 1 <= high)]
    labels = {0: lowest, lines - 1: highest}
    return [title] + [
        (f"{labels[line]:>12,.{decimals}f} ┤" if line in labels else f"{'':12} │")
        + "".join(grid[line]).rstrip()
        for line in reversed(range(lines))
    ]


def _plots(curves: Curves) -> list[str]:
    first, last = (_short(each) for each in (curves.times[0], curves.times[-1]))
    width = min(_COLUMNS, len(curves.times) - 1)
    return [
        "",
        *text_plot(
            f"price of {curves.symbol}", curves.prices, 5, 2 if curves.prices[0] >= 1 else 4
        ),
        *text_plot(f"position in {curves.symbol}", curves.positions, 3, 0),
        *text_plot("profit", curves.profits, 6, 2),
        f"{'':14}{first} {last:>{max(width - len(first) - 1, 0)}}",
    ]


def _fill_row(fill: Fill) -> dict[str, Any]:
    return fill._asdict() | {
        "time": clock(fill.time),
        "quantity": f"{fill.quantity:,}",
        "price": _price(fill.price),
        "fee": format_exactly(round(fill.fee * UNIT)),
    }


def _money(amount: float) -> str:
    return format_cents(round(amount * UNIT))


def _price(price: float) -> str:
    return format_price(round(price * UNIT))
