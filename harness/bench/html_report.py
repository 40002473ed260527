"""One line of the history as a self-contained HTML page with plots.

matplotlib draws the plots as inline SVG.
"""

from __future__ import annotations

import html
import io
from importlib import import_module
from typing import Any, Final

from replicated_exchange.cluster.machine.extras import missing_extra
from replicated_exchange.harness.bench.figures import Facts
from replicated_exchange.harness.bench.stages import STAGES
from replicated_exchange.harness.bench.suite import PARTS_OF_PEAK, WINDOWS, figure, summary

_QUANTILES: Final = ("p50", "p99", "p999")
_WIDTH_INCHES, _HEIGHT_INCHES = 8.0, 3.6
_STYLE: Final = """
body { font: 15px/1.5 system-ui, sans-serif; max-width: 60em; margin: 2em auto; padding: 0 1em; }
table { border-collapse: collapse; }
td, th { border-bottom: 1px solid #ddd; padding: .15em 1em .15em 0; text-align: left; }
td:nth-child(n+2) { text-align: right; font-variant-numeric: tabular-nums; }
svg { max-width: 100%; height: auto; }
"""


class ReportError(Exception):
    """The page cannot be made; the text says what to do."""


def make_page(facts: Facts) -> str:
    """The page of one run. A plot whose measurement is not there is left out. Raises
    ReportError."""
    known = {"version": facts["version"], **facts["host"], **facts["calibration"]}
    conditions = _table(["condition", ""], [[name, str(value)] for name, value in known.items()])
    parts = [f"<h1>Bench of {html.escape(facts['at'])}</h1>", conditions]
    for title, text, draw in _PLOTS:
        if (axes := draw(facts)) is not None:
            document = io.StringIO()
            axes.figure.savefig(document, format="svg")
            svg = "<svg" + document.getvalue().partition("<svg")[2]
            parts.append(f"<h2>{html.escape(title)}</h2><p>{html.escape(text)}</p>{svg}")
    parts.append("<h2>All figures</h2>" + _table(["figure", "", "of the machine"], summary(facts)))
    body = "\n".join(parts)
    return (
        '<!doctype html><html lang="en"><head><meta charset="utf-8"><title>Bench</title>'
        f"<style>{_STYLE}</style></head><body>{body}</body></html>\n"
    )


def _table(head: list[str], rows: list[list[str]]) -> str:
    cells = "".join(f"<th>{html.escape(text)}</th>" for text in head)
    lines = [
        "<tr>" + "".join(f"<td>{html.escape(text)}</td>" for text in row) + "</tr>" for row in rows
    ]
    return f"<table><tr>{cells}</tr>{''.join(lines)}</table>"


def _new_axes() -> Any:
    """The axes of a new plot. A page without plots does not need matplotlib."""
    try:
        figures = import_module("matplotlib.figure")
    except ImportError as error:
        raise ReportError(missing_extra("a report with plots", "plots")) from error
    plot = figures.Figure(figsize=(_WIDTH_INCHES, _HEIGHT_INCHES), layout="constrained")
    return plot.subplots()


def _open_loops(facts: Facts) -> list[str]:
    names = [f"ouch at {round(100 * part)} %" for part in PARTS_OF_PEAK]
    return [name for name in names if name in facts["results"]]


def _by_load(facts: Facts) -> Any:
    names = _open_loops(facts)
    if not names:
        return None
    axes = _new_axes()
    rates = [figure(facts, name, "orders_per_s") for name in names]
    for quantile in _QUANTILES:
        values = [figure(facts, name, "ack_us", quantile) for name in names]
        axes.plot(rates, values, marker="o", label=quantile)
    axes.set(xlabel="orders/s", ylabel="us to the acknowledgement", yscale="log")
    axes.legend()
    return axes


def _across_failover(facts: Facts) -> Any:
    rows = figure(facts, "ouch, leader killed", "over_time")
    if not rows:
        return None
    axes = _new_axes()
    for quantile in ("p50_us", "max_us"):
        values = [row[quantile] or float("nan") for row in rows]
        axes.plot([row["at_s"] for row in rows], values, label=quantile.removesuffix("_us"))
    killed_s = figure(facts, "ouch, leader killed", "killed_after_s")
    if killed_s is not None:
        axes.axvline(killed_s, linestyle="--", color="gray")
    axes.set(xlabel="s", ylabel="us to the acknowledgement", yscale="log")
    axes.legend()
    return axes


def _by_window(facts: Facts) -> Any:
    windows = [w for w in WINDOWS if f"ouch window {w}" in facts["results"]]
    if not windows:
        return None
    axes = _new_axes()
    names = [f"ouch window {window}" for window in windows]
    axes.plot(windows, [figure(facts, name, "orders_per_s") for name in names], marker="o")
    axes.set(xlabel="requests of a client without an answer", ylabel="orders/s", xscale="log")
    axes.set_xticks(windows, [str(window) for window in windows])
    axes.set_ylim(bottom=0)
    return axes


def _cpu(facts: Facts) -> Any:
    costs = {
        name: {k: v for k, v in result["cpu_us_per_order"].items() if k != "total"}
        for name, result in facts["results"].items()
        if "cpu_us_per_order" in result
    }
    return _stacked(costs, "us of CPU per order")


def _stages(facts: Facts) -> Any:
    costs = {
        name: {stage: figure(facts, name, "stages_us", stage, "mean_us") for stage in STAGES}
        for name in _open_loops(facts)
    }
    return _stacked(costs, "us")


def _stacked(costs: dict[str, dict[str, float]], label: str) -> Any:
    """A bar for each measurement, a piece for each part."""
    if not costs:
        return None
    axes = _new_axes()
    names = list(costs)
    parts = dict.fromkeys(part for cost in costs.values() for part in cost)
    left = [0.0] * len(names)
    for part in parts:
        # A stage that is the difference of two clocks may be slightly negative.
        values = [max(0.0, costs[name].get(part, 0.0)) for name in names]
        axes.barh(names, values, left=left, label=part)
        left = [before + value for before, value in zip(left, values, strict=True)]
    axes.set(xlabel=label)
    axes.invert_yaxis()
    axes.legend(loc="center left", bbox_to_anchor=(1.0, 0.5), fontsize="small")
    return axes


_PLOTS: Final = (
    ("Latency by load", "Open loop; from when a request was due.", _by_load),
    (
        "Latency over time, the leader killed",
        "SIGKILL at the dashed line. A gap is a time at which nothing was due.",
        _across_failover,
    ),
    ("Throughput by window", "Closed loop, 8 OUCH clients.", _by_window),
    ("CPU per order", "Microseconds in each process.", _cpu),
    ("Stages", "Mean microseconds of a batch, open loops.", _stages),
)
"""Title, caption, and a function that returns the axes, or None without its measurement."""
