"""The result of a backtest for a terminal, as JSON and as CSV."""

from __future__ import annotations

import csv
import shutil
import statistics
import sys
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Final, TypedDict

from replicated_exchange.arguments import UNIT
from replicated_exchange.backtest.caveat_lines import caveat_lines
from replicated_exchange.backtest.figures import Figures, InstrumentCurves
from replicated_exchange.backtest.round_trips import RoundTrip, TradeStatistics
from replicated_exchange.backtest.views import Fill, Moment, clock
from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.terminal.output import Table, counted
from replicated_exchange.exchange.terminal.table_style import styled
from replicated_exchange.oms.price import format_cents, format_exactly, format_price
from replicated_exchange.play.fidelity import table_values

FILLS_SHOWN: Final = 10
ROUND_TRIPS_SHOWN: Final = 10
INSTRUMENTS_SHOWN: Final = 20
_INSTRUMENTS_PLOTTED: Final = 3
_COLUMNS: Final = 64
_WIDEST_TEXT: Final = 100
_LONG: Final = ("curves", "instrument_curves", "all_orders")
"""The fields that --json leaves out."""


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


def facts(result: Figures) -> dict[str, Any]:
    """The keys of --json."""
    fields = {name: _json(value) for name, value in vars(result).items() if name not in _LONG}
    return fields | {"shares": result.shares}


def _json(value: Any) -> Any:
    """A record becomes an object, a datetime ISO 8601, and a duration seconds."""
    match value:
        case list():
            return [_json(each) for each in value]
        case tuple() if hasattr(value, "_asdict"):
            return {name: _json(each) for name, each in value._asdict().items()}
        case datetime():
            return value.isoformat()
        case timedelta():
            return value.total_seconds()
    return value


def as_text(result: Figures) -> str:
    """The report for Python. It also has the warnings that the command prints on stderr."""
    warnings = result.flow["warnings"] if result.flow else ()
    caveats = [Caveat("flow", "", 0, each, is_warning=True) for each in warnings]
    parts = _caveats(result, [*caveats, *result.caveats]) + _figures(result, in_python=True)
    lines = []
    for part in parts:
        lines += [plain(part)] if isinstance(part, str) else _table_lines(part)
    return "\n".join(each.rstrip() for each in lines)


def _table_lines(table: Table) -> list[str]:
    if not (rows := list(table.rows)):
        return [f"{table.title}: none"]
    shown = styled(table.title, list(rows[0]), [list(x.values()) for x in rows], lambda: None)
    lines = shown.plain_lines(sys.maxsize) or map("  ".join, (shown.headings, *shown.rows))
    return [shown.title, *lines]


def one_run(result: Figures) -> list[str | Table]:
    """The report for the command line."""
    return _caveats(result, result.caveats) + _figures(result, in_python=False)


def _caveats(result: Figures, caveats: Sequence[Caveat]) -> list[str | Table]:
    width = min(shutil.get_terminal_size((_WIDEST_TEXT, 0)).columns, _WIDEST_TEXT)
    lines = caveat_lines(caveats, width, names_symbols=len(result.holdings) > 1)
    return [*lines, ""] if lines else []


def _figures(result: Figures, *, in_python: bool) -> list[str | Table]:
    def hint(field: str, otherwise: str = "--json has all") -> str:
        return f"result.{field} has all" if in_python else otherwise

    fills_hint = hint("fills", "--fills FILE writes all")
    return [
        *_comparison(result),
        _summary(result),
        *(
            f"{count:,} rejected, the first because: {text}"
            for text, count in result.rejections.items()
        ),
        "",
        *_round_trips(result, hint("round_trips")),
        *_instruments(result, hint("holdings")),
        "",
        Table(
            _title("fills", len(result.fills), FILLS_SHOWN, fills_hint),
            map(_fill_row, result.fills[-FILLS_SHOWN:]),
        ),
        *_plots(result),
    ]


def _title(what: str, count: int, shown: int, hint: str) -> str:
    return f"the last {shown} of {count:,} {what}; {hint}" if count > shown else what


def _summary(result: Figures) -> Table:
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
    span = f"{_short(result.start)} to {_short(result.end)}"
    if flow := result.flow:
        values["recorded rows"] = f"{flow['rows']:,}"
        values |= {
            f"  skipped: {why.replace('_', ' ')}": f"{n:,}" for why, n in flow["skipped"].items()
        }
        values["  rejected by the exchange"] = f"{flow['rejected']:,}"
        values |= table_values(flow)
        if flow["time_zone"]:
            span += f" {flow['time_zone']}, the time zone of the file and of --from"
    return Table.of_values(span, values)


def _instruments(result: Figures, hint: str) -> list[str | Table]:
    title, shown = "instruments", result.holdings
    if len(shown) > INSTRUMENTS_SHOWN:
        half, ranked = INSTRUMENTS_SHOWN // 2, sorted(shown, key=lambda each: -each.profit)
        title = f"the {half} best and the {half} worst of {len(shown)} instruments; {hint}"
        shown = ranked[:half] + ranked[-half:]
    rows = (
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
        for each in shown
    )
    return [
        Table(title, rows),
        *(
            f"{each.symbol}: no order of others would take {each.beyond_depth:,} of the "
            f"{abs(each.position):,} shares, so these count without a profit"
            for each in result.holdings
            if each.beyond_depth
        ),
    ]


def _round_trips(result: Figures, hint: str) -> list[str | Table]:
    """The statistics, and the last closed round trips. The instruments show what is open."""
    if not result.round_trips:
        return []
    closed = [each for each in result.round_trips if not each.is_open]
    title = "trade statistics, after costs"
    if still_open := len(result.round_trips) - len(closed):
        title += f"; without {counted(still_open, 'open round trip')}"
    return [
        Table.of_values(title, _statistics(result.trade_statistics)),
        "",
        Table(
            _title("closed round trips", len(closed), ROUND_TRIPS_SHOWN, hint),
            map(_round_trip_row, closed[-ROUND_TRIPS_SHOWN:]),
        ),
        "",
    ]


def _statistics(figures: TradeStatistics) -> dict[str, str]:
    """Without the figures that the run does not have."""
    values: list[tuple[str, Any, Callable[[Any], str]]] = [
        ("round trips", figures.round_trips, "{:,}".format),
        ("win rate", figures.win_rate, _percent),
        ("profit factor", figures.profit_factor, "{:,.2f}".format),
        ("average profit", figures.average_profit, _money),
        ("  best profit", figures.best_profit, _money),
        ("  worst profit", figures.worst_profit, _money),
        ("average return", figures.average_return, _percent),
        ("  best return", figures.best_return, _percent),
        ("  worst return", figures.worst_return, _percent),
        ("time in the market", figures.exposure, _percent),
    ]
    shown = {name: text_of(value) for name, value, text_of in values if value is not None}
    if figures.average_duration is not None:
        unit, count = _in_a_unit(figures.average_duration)
        shown[f"average duration in {unit}"] = f"{count:,.1f}"
    return shown


def _in_a_unit(duration: timedelta) -> tuple[str, float]:
    """The largest unit of which the duration has at least one."""
    units = (x for x in ("days", "hours", "minutes") if duration >= timedelta(**{x: 1}))
    unit = next(units, "seconds")
    return unit, duration / timedelta(**{unit: 1})


def _round_trip_row(trip: RoundTrip) -> dict[str, str]:
    return {
        "symbol": trip.symbol,
        "side": trip.side,
        "quantity": f"{trip.quantity:,}",
        "entry": _short(trip.entry_time),
        "entry price": _price(trip.entry_price),
        "exit": _short(trip.exit_time),
        "exit price": _price(trip.exit_price),
        "profit": _money(trip.profit),
        "return": _percent(trip.net_return),
    }


def _comparison(result: Figures) -> list[str | Table]:
    if result.performance is None or result.buy_and_hold is None:
        return []
    names = "return", "return a year", "largest drawdown", "Sharpe ratio"
    rows = [
        {"what": name, "strategy": _figure(name, own), "buy and hold": _figure(name, held)}
        for name, own, held in zip(names, result.performance, result.buy_and_hold, strict=True)
    ]
    return [Table("performance", rows), ""]


def _figure(name: str, value: float | None) -> str:
    return "" if value is None else f"{value:.2f}" if "ratio" in name else _percent(value)


def _short(time: Moment) -> str:
    return clock(time)[: 16 if isinstance(time, datetime) else 8]


def run_row(result: Figures) -> RunRow:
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


def _plots(result: Figures) -> list[str]:
    """Of many instruments, only the one in which the strategy has traded most."""
    curves, instruments, lines = result.curves, result.instrument_curves, [""]
    if not 0 < len(instruments) <= _INSTRUMENTS_PLOTTED:
        instruments = {curves.symbol: InstrumentCurves(curves.prices, curves.positions)}
    for symbol, (prices, positions) in instruments.items():
        lines += text_plot(f"price of {symbol}", prices, 5, 2 if prices[0] >= 1 else 4)
        lines += text_plot(f"position in {symbol}", positions, 3, 0)
    first, last = (_short(each) for each in (curves.times[0], curves.times[-1]))
    width = min(_COLUMNS, len(curves.times) - 1)
    return [
        *lines,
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


def _percent(fraction: float) -> str:
    return f"{fraction:z,.2%}"


def _money(amount: float) -> str:
    return format_cents(round(amount * UNIT))


def _price(price: float) -> str:
    return format_price(round(price * UNIT))
