"""The result of a backtest as a picture. Only this module of the package needs matplotlib."""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from replicated_exchange.backtest.figures import Figures
from replicated_exchange.backtest.views import clock
from replicated_exchange.cluster.machine.extras import missing_extra

FORMATS: Final = {".png": {}, ".svg": {"Date": None}, ".pdf": {"CreationDate": None}}
"""With the metadata that would differ between two runs."""
_FILL_STYLES: Final = (("buy", "^", "#1a7f4b"), ("sell", "v", "#c0392b"))
_INK: Final = "#2b4c7e"
_TICKS_S: Final = (1, 5, 15, 60, 120, 300, 600, 1800, 3600, 7200, 14400)


def check_can_draw(path: Path) -> None:
    """Raise ValueError before a long run whose picture could not be made."""
    if path.suffix.lower() not in FORMATS:
        raise ValueError(f"--plot {path}: the name must end in {', '.join(FORMATS)}")
    if find_spec("matplotlib") is None:
        raise ValueError(missing_extra("--plot", "plots"))


def draw(path: Path, title: str, result: Figures) -> None:
    """Write the price with the fills, the position and the profit."""
    curves, has_bars = result.curves, result.performance is not None
    figure = import_module("matplotlib.figure").Figure(figsize=(10, 6), layout="constrained")
    price, position, profit = figure.subplots(3, sharex=True, height_ratios=(3, 1, 2))
    price.set_title(title, loc="left", parse_math=False)
    price.plot(
        curves.times,
        curves.prices,
        color="#666",
        linewidth=0.8,
        label="close" if has_bars else "midpoint",
    )
    for side, marker, color in _FILL_STYLES:
        fills = [each for each in result.fills if (each.symbol, each.side) == (curves.symbol, side)]
        points = [each.time for each in fills], [each.price for each in fills]
        price.scatter(*points, s=14, marker=marker, color=color, linewidths=0, label=side, zorder=3)
    price.legend(loc="lower right", bbox_to_anchor=(1, 1), ncols=3, frameon=False, borderaxespad=0)
    position.fill_between(
        curves.times, curves.positions, step="pre" if has_bars else "post", color=_INK, linewidth=0
    )
    profit.plot(curves.times, curves.profits, color=_INK, linewidth=1, label="strategy")
    profit.axhline(0, color="#999", linewidth=0.6)
    for axes, label in ((price, curves.symbol), (position, "position"), (profit, "profit")):
        axes.set_ylabel(label, parse_math=False)
        axes.ticklabel_format(axis="y", useOffset=False, style="plain")
        axes.grid(color="#e5e5e5")
        axes.set_axisbelow(True)
        axes.spines[["top", "right"]].set_visible(False)
    if has_bars:
        held = [each - curves.equities[0] for each in curves.buy_and_hold]
        profit.plot(curves.times, held, color="#b0873a", linewidth=0.8, label="buy and hold")
        profit.legend(loc="upper left", ncols=2, frameon=False)
        dates, zone = import_module("matplotlib.dates"), result.start.tzinfo
        profit.xaxis.set_major_locator(locator := dates.AutoDateLocator(zone))
        profit.xaxis.set_major_formatter(dates.ConciseDateFormatter(locator, zone))
    else:
        step_s = next((x for x in _TICKS_S if (result.end - result.start) / x <= 8), 86_400)
        profit.xaxis.set_major_locator(import_module("matplotlib.ticker").MultipleLocator(step_s))
        profit.xaxis.set_major_formatter(lambda time, _: clock(time)[: 8 if step_s < 60 else 5])
    with import_module("matplotlib").rc_context({"svg.hashsalt": "backtest"}):
        figure.savefig(path, metadata=FORMATS[path.suffix.lower()])
