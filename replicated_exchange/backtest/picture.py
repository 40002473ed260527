"""The result of a backtest as a picture. Only this module of the package needs matplotlib."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from importlib import import_module
from importlib.util import find_spec
from math import ceil
from pathlib import Path
from typing import Any, Final

from replicated_exchange.backtest.figures import Figures
from replicated_exchange.backtest.views import Fill, Moment, clock
from replicated_exchange.cluster.machine.extras import missing_extra

FORMATS: Final = {".png": {}, ".svg": {"Date": None}, ".pdf": {"CreationDate": None}}
"""With the metadata that would differ between two runs."""
CHARTS_MAX: Final = 5
"""More instruments get a narrow row each, instead of two charts."""
_ROWS_OF_A_COLUMN: Final = 25
_GREEN: Final = "#1a7f4b"
_RED: Final = "#c0392b"
_INK: Final = "#2b4c7e"
_FILL_STYLES: Final = (("buy", "^", _GREEN), ("sell", "v", _RED))
_TICKS_S: Final = (1, 5, 15, 60, 120, 300, 600, 1800, 3600, 7200, 14400)


def check_can_draw(path: Path | None, what: str = "--plot") -> None:
    """Raise ValueError before a long run whose picture could not be made."""
    if path and path.suffix.lower() not in FORMATS:
        raise ValueError(f"{what} {path}: the name must end in {', '.join(FORMATS)}")
    if find_spec("matplotlib") is None:
        raise ValueError(missing_extra(what, "plots"))


def draw(path: Path | None, title: str, result: Figures, symbols: Sequence[str] = ()) -> Any:
    """Return a Figure of matplotlib with `symbols`, or with all instruments. Write it to `path`, or
    else show it in a window if there is a screen."""
    if unknown := [each for each in symbols if each not in result.instrument_curves]:
        known = ", ".join(result.instrument_curves)
        raise ValueError(f"the run has no instrument {unknown[0]!r}: choose from {known}")
    symbols = list(dict.fromkeys(symbols or result.instrument_curves))
    if path:
        figure = import_module("matplotlib.figure").Figure(layout="constrained")
        _Picture(result).draw(figure, title, symbols)
        with import_module("matplotlib").rc_context({"svg.hashsalt": "backtest"}):
            figure.savefig(path, metadata=FORMATS[path.suffix.lower()])
        return figure
    pyplot = import_module("matplotlib.pyplot")
    figure = pyplot.figure(layout="constrained")
    _Picture(result).draw(figure, title, symbols)
    if figure.canvas.required_interactive_framework:
        pyplot.show()
    else:
        pyplot.close(figure)  # a notebook would show it twice: as a value, and as an open figure
    return figure


class _Picture:
    def __init__(self, result: Figures) -> None:
        self._result, self._has_bars = result, isinstance(result.start, datetime)
        self._times = self._places(result.curves.times)
        self._step = "pre" if self._has_bars else "post"
        self._fills: dict[tuple[str, str], list[Fill]] = {}
        for fill in result.fills:
            self._fills.setdefault((fill.symbol, fill.side), []).append(fill)

    def draw(self, figure: Any, title: str, symbols: Sequence[str]) -> None:
        layout = self._with_charts if len(symbols) <= CHARTS_MAX else self._with_rows
        layout(figure, symbols)
        figure.axes[0].set_title(title, loc="left", parse_math=False)

    def _with_charts(self, figure: Any, symbols: Sequence[str]) -> None:
        """The price and the position of each instrument, above the profit."""
        price_height = 3 if len(symbols) == 1 else 1.7
        heights = [*(price_height, 0.8) * len(symbols), 2.2]
        figure.set_size_inches(10, sum(heights))
        *charts, profit = figure.subplots(len(heights), sharex=True, height_ratios=heights)
        for symbol, price, position in zip(symbols, charts[::2], charts[1::2], strict=True):
            curves = self._result.instrument_curves[symbol]
            self._price(price, symbol, size=20)
            position.fill_between(
                self._times, curves.positions, step=self._step, color=_INK, linewidth=0
            )
            position.locator_params(axis="y", nbins=3, integer=True)
            _style(price, symbol, weight="bold")
            _style(position, "position")
        _legend(charts[0])
        self._profit(profit)
        figure.align_ylabels()

    def _with_rows(self, figure: Any, symbols: Sequence[str]) -> None:
        """The profit, above a row for each instrument. Rows share their axes, because matplotlib
        would need many seconds for two hundred."""
        columns = ceil(len(symbols) / _ROWS_OF_A_COLUMN)
        rows = ceil(len(symbols) / columns)
        heights = 2.5, 0.45 * rows + 0.5
        figure.set_size_inches(max(10, 4.5 * columns), sum(heights))
        above, below = figure.add_gridspec(2, height_ratios=heights)
        self._profit(figure.add_subplot(above))
        profits = {each.symbol: each.profit for each in self._result.holdings}
        ranked = sorted(symbols, key=profits.__getitem__, reverse=True)
        for column, place in enumerate(below.subgridspec(1, columns)):
            axes, some = figure.add_subplot(place), ranked[column * rows : (column + 1) * rows]
            for row, symbol in enumerate(some):
                self._row(axes, symbol, bottom=-row)
            labels = [f"{each}\n{profits[each]:+z,.0f}" for each in some]
            middles = [0.4 - row for row in range(len(some))]
            axes.set_yticks(middles, labels, fontsize=8, parse_math=False)
            axes.set_ylim(0.9 - rows, 0.9)
            axes.tick_params(axis="y", length=0)
            axes.spines[["top", "right", "left"]].set_visible(False)
            self._time_axis(axes, most_ticks=8 if columns == 1 else 6)
        figure.supxlabel(
            "Each row has the profit, the price, the fills and the position (green: long, red: "
            "short) of an instrument, on its own scale.",
            fontsize=9,
        )

    def _row(self, axes: Any, symbol: str, bottom: float) -> None:
        """Draw an instrument between `bottom` and `bottom` + 0.8."""
        curves = self._result.instrument_curves[symbol]
        positions = import_module("numpy").asarray(curves.positions)
        for shares, color in ((positions.clip(min=0), _GREEN), (-positions.clip(max=0), _RED)):
            if shares.any():
                top = bottom + 0.8 * shares / abs(positions).max()
                style = {"step": self._step, "color": color, "alpha": 0.18, "linewidth": 0}
                axes.fill_between(self._times, top, bottom, **style)
        axes.axhline(bottom, color="#e5e5e5", linewidth=0.6, zorder=0)
        fills = (x for side in ("buy", "sell") for x in self._fills.get((symbol, side), ()))
        prices = [*curves.prices, *(each.price for each in fills)]
        low, high = min(prices), max(prices)
        into_row = import_module("matplotlib.transforms").Affine2D().translate(0, -low)
        into_row.scale(1, 0.8 / (high - low or 1)).translate(0, bottom)
        self._price(axes, symbol, size=10, transform=into_row + axes.transData)

    def _price(self, axes: Any, symbol: str, size: int, **style: Any) -> None:
        prices = self._result.instrument_curves[symbol].prices
        label = "close" if self._has_bars else "midpoint"
        axes.plot(self._times, prices, color="#666", linewidth=0.8, label=label, **style)
        for side, marker, color in _FILL_STYLES:
            fills = self._fills.get((symbol, side), [])
            points = self._places([each.time for each in fills]), [each.price for each in fills]
            marks = {"s": size, "marker": marker, "color": color, "linewidths": 0, "zorder": 3}
            axes.scatter(*points, label=side, **marks, **style)

    def _profit(self, axes: Any) -> None:
        curves = self._result.curves
        axes.plot(self._times, curves.profits, color=_INK, linewidth=1, label="strategy")
        axes.axhline(0, color="#999", linewidth=0.6)
        if self._has_bars:
            held = [each - curves.equities[0] for each in curves.buy_and_hold]
            axes.plot(self._times, held, color="#b0873a", linewidth=0.8, label="buy and hold")
            _legend(axes)
        _style(axes, "profit")
        self._time_axis(axes, most_ticks=11 if self._has_bars else 8)

    def _time_axis(self, axes: Any, most_ticks: int) -> None:
        start, end = self._result.start, self._result.end
        if self._has_bars:
            dates = import_module("matplotlib.dates")
            locator = dates.AutoDateLocator(start.tzinfo, minticks=3, maxticks=most_ticks + 1)
            axes.xaxis.set_major_locator(locator)
            axes.xaxis.set_major_formatter(dates.ConciseDateFormatter(locator, start.tzinfo))
        else:
            step_s = next((x for x in _TICKS_S if (end - start) / x <= most_ticks), 86_400)
            axes.xaxis.set_major_locator(import_module("matplotlib.ticker").MultipleLocator(step_s))
            axes.xaxis.set_major_formatter(lambda time, _: clock(time)[: 8 if step_s < 60 else 5])

    def _places(self, times: Sequence[Moment]) -> Any:
        """The times as the numbers of an axis. matplotlib would convert them for each curve."""
        return import_module("matplotlib.dates").date2num(times) if self._has_bars else times


def _legend(axes: Any) -> None:
    """Above the chart, where it covers no curve."""
    axes.legend(loc="lower right", bbox_to_anchor=(1, 1), ncols=3, frameon=False, borderaxespad=0)


def _style(axes: Any, label: str, weight: str = "normal") -> None:
    axes.set_ylabel(label, parse_math=False, weight=weight)
    axes.ticklabel_format(axis="y", useOffset=False, style="plain")
    axes.grid(color="#e5e5e5")
    axes.set_axisbelow(True)
    axes.spines[["top", "right"]].set_visible(False)
