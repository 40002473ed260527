"""The progress of a play on stderr, and the tables of its result."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Final

from rich.console import Console
from rich.progress import BarColumn, Progress, TaskProgressColumn, TextColumn, TimeRemainingColumn

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import Table, say
from replicated_exchange.play.facts import PlayFacts
from replicated_exchange.play.fidelity import table_values

_BAR_EVERY_S: Final = 0.1
_LINE_EVERY_S: Final = 5.0


@contextlib.contextmanager
def progress(title: str, total: int) -> Iterator[Callable[[int, str], None]]:
    """Yield a function that takes the work done and a text. A terminal or a notebook gets a bar
    that disappears at the end, anything else a line every few seconds."""
    is_notebook = type(streams.stderr()).__module__.startswith("ipykernel")
    is_terminal = streams.stderr().isatty() or is_notebook
    bar = Progress(
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        TaskProgressColumn(),
        TimeRemainingColumn(),
        TextColumn("{task.fields[text]}", markup=False),
        console=Console(
            file=streams.stderr(), force_jupyter=False, force_terminal=is_notebook or None
        ),
        auto_refresh=False,
        transient=True,
    )
    task = bar.add_task(plain(title), total=total, text="")
    every_s = _BAR_EVERY_S if is_terminal else _LINE_EVERY_S
    shown_s = system.monotonic()

    def show(done: int, text: str) -> None:
        nonlocal shown_s
        if system.monotonic() - shown_s < every_s:
            return
        shown_s = system.monotonic()
        if is_terminal:
            bar.update(task, completed=done, text=text, refresh=True)
        else:
            say(f"{title}: {100 * done // max(total, 1)} %, {text}")

    with bar if is_terminal else contextlib.nullcontext():
        yield show


def tables(facts: PlayFacts) -> list[Table]:
    """The result for a reader."""
    values = {
        "rows": f"{facts['rows']:,}",
        "  played": f"{facts['played']:,}",
        **{f"  skipped: {why.replace('_', ' ')}": f"{n:,}" for why, n in facts["skipped"].items()},
        "requests": f"{facts['requests']:,}",
        "  rejected": f"{facts['rejected']:,}",
        "  out of order": f"{facts['out_of_order']:,}",
        **table_values(facts),
        "trades with others": f"{facts['trades_with_others']:,}",
        "open orders at the end": f"{facts['open_orders']:,}",
        "  left in the book": f"{facts['orders_left']:,}",
        "seconds": f"{facts['seconds']:,.1f}",
    }
    if facts["behind_s_max"] is not None:
        values["  behind the clock, at most"] = f"{facts['behind_s_max']:,.3f}"
    if facts["python_share"] is not None:
        values["commands in Python"] = f"{100 * facts['python_share']:.2f} %"
    found = [Table.of_values("result" if facts["is_complete"] else "result so far", values)]
    if facts["rejections"]:
        rows = [
            {
                "count": f"{each['count']:,}",
                "first row": f"{each['first_row']:,}",
                "reason": each["reason"],
            }
            for each in facts["rejections"]
        ]
        found.append(Table("rejections", rows))
    return found
