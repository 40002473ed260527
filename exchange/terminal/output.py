"""The output of verbs: tables, JSON, and commands to copy."""

from __future__ import annotations

import dataclasses
import json
import shlex
import shutil
import sys
import threading
import tomllib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import copy_context
from datetime import UTC, datetime, tzinfo
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

import click

from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.config.errors import several
from replicated_exchange.exchange.config.location import FILE_NAME, nearest_folder
from replicated_exchange.exchange.terminal import streams

if TYPE_CHECKING:
    from replicated_exchange.exchange.config.file import Config

LONGEST_LIST: Final = 20
"""Longer lists are truncated in tables and sentences; --json is complete."""
COLLECTED: Final = "collected_facts"
"""In the context's `meta`: a dict that takes the facts of `report` in place of stdout."""

Cells: TypeAlias = Mapping[str, object]
"""A row of a table, by column. It is only printed, so a cell may have any value."""


class WarningLine(str):
    """A line of output that warns. A caller finds the warnings among its lines by this class."""

    sentence: str

    def __new__(cls, sentence: str) -> WarningLine:
        line = super().__new__(cls, f"WARNING: {sentence}")
        line.sentence = sentence
        return line


class Table(NamedTuple):
    """Rows with their cells by column. Without `columns`, all those of the first row are shown.
    `rows` may be lazy: with --json they are not read."""

    title: str
    rows: Iterable[Cells]
    columns: Sequence[str] = ()

    @classmethod
    def of_values(cls, title: str, values: Cells) -> Table:
        """A row for each value."""
        return cls(title, [{"what": what, "value": value} for what, value in values.items()])


def wants_json() -> bool:
    """Whether the current verb was given --json."""
    return bool(click.get_current_context().meta["as_json"])


def report(facts: Any, *parts: str | Table) -> None:
    """Print the result of a verb: with --json the facts, else the lines and tables."""
    if wants_json():
        collected = click.get_current_context().meta.get(COLLECTED)
        (print_json if collected is None else collected.update)(facts)
        return
    for part in parts:
        if isinstance(part, str):
            tell(part)
        else:
            rows = list(part.rows)
            columns = list(part.columns or (rows[0] if rows else ()))
            print_table(part.title, columns, [[row[name] for name in columns] for row in rows])


def print_json(facts: Any) -> None:
    """One JSON document on stdout."""
    context = click.get_current_context(silent=True)
    missing = context.meta.get("missing_partitions", list)() if context else []
    if missing and isinstance(facts, dict):
        facts = {"missing_partitions": missing} | facts
    streams.echo(json.dumps(facts, default=str))


def say(sentence: str) -> None:
    """Progress goes to stderr; stdout is for the result."""
    print(plain(sentence), file=streams.stderr(), flush=True)


def warn(sentence: str) -> None:
    """Print a warning on stderr."""
    say(f"warning: {sentence}")


@contextmanager
def warning_if_slow(sentence: str, after_s: float = 5.0) -> Iterator[None]:
    """Print a warning while the block still runs after this time."""
    timer = threading.Timer(after_s, copy_context().run, [warn, sentence])
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


def counted(number: int, noun: str, singular: str = "", plural: str = "") -> str:
    """`1 position is`, `2 positions are`: the last two arguments are the forms of a verb."""
    words = f"{noun} {singular}" if number == 1 else f"{noun}s {plural}"
    return f"{number:,} {words}".rstrip()


def program() -> str:
    """How this program was invoked, for a command that the user can copy."""
    called = sys.argv[0]
    if Path(called).name != "exchange" or shutil.which("exchange") == called:
        return "exchange"
    return shlex.quote(called)


def config_words(config: Config) -> str:
    """` --config FILE` for a command to copy; empty if the file is found by default."""
    if config.source is None or config.source.resolve() == (nearest_folder() / FILE_NAME).resolve():
        return ""
    path = config.source
    if path.is_relative_to(Path.cwd()):
        path = path.relative_to(Path.cwd())
    return f" --config {shlex.quote(str(path))}"


def print_table(
    title: str,
    columns: list[str],
    rows: list[list[Any]],
    zone_of: Callable[[], tzinfo | None] | None = None,
) -> None:
    """Print a table on stdout, or one line if it has no rows. Long cells wrap. Cells may hold
    untrusted text, so markup in them is not interpreted."""
    from replicated_exchange.exchange.terminal.table_style import styled

    if not rows:
        tell(f"{title}: none")
        return
    shown = styled(title, columns, rows, zone_of or shown_zone)
    tell(shown.title)
    # In a pipe, keep each row on one line.
    width = shutil.get_terminal_size().columns if streams.stdout().isatty() else 250
    is_utf8 = (streams.stdout().encoding or "utf-8").lower().startswith("utf")
    if is_utf8 and (lines := shown.plain_lines(width)):  # rich takes 30 ms to load
        streams.echo(click.style(lines[0], bold=True))
        streams.echo("\n".join(lines[1:]))
        return
    from rich import box, table
    from rich.console import Console
    from rich.text import Text

    grid = table.Table(box=box.SIMPLE_HEAD, show_edge=False, padding=(0, 1, 0, 0))
    for heading, is_right in zip(shown.headings, shown.is_right_aligned, strict=True):
        grid.add_column(heading, overflow="fold", justify="right" if is_right else "left")
    for row in shown.rows:
        grid.add_row(*map(Text, row))
    Console(file=streams.stdout(), force_jupyter=False, highlight=False, width=width).print(grid)


def shown_zone() -> tzinfo | None:
    """The zone of the exchange that the current command has chosen, if it has one."""
    context = click.get_current_context(silent=True)
    zone_of = context.meta.get("zone_of") if context else None
    return zone_of() if zone_of else None


def tell(sentence: str) -> None:
    """Print a line that may contain untrusted text on stdout."""
    streams.echo(plain(sentence))


def listed(names: Sequence[str]) -> str:
    """Join names for a sentence; a long list is truncated."""
    return several(names, most=LONGEST_LIST if len(names) <= LONGEST_LIST else 3)


def joined(items: Iterable[object]) -> str:
    """Join all items for a sentence."""
    return ", ".join(map(str, items))


def first_lines(lines: list[str]) -> list[str]:
    """Truncate a long list of lines."""
    more = len(lines) - LONGEST_LIST
    return lines if more <= 0 else [*lines[:LONGEST_LIST], f"and {more:,} more; see --json"]


def time_text(time_ns: int, zone: tzinfo = UTC) -> str:
    """A time in ISO 8601, to the second."""
    return datetime.fromtimestamp(time_ns // 1_000_000_000, zone).isoformat()


def config_rows(config: Config, longest_list: int | None = None) -> list[tuple[str, Any]]:
    """(dotted key, TOML value) of a resolved configuration. A list longer than `longest_list` shows
    its first members and a count of the rest."""
    from replicated_exchange.exchange.config.keys import keys_of

    rows: list[tuple[str, Any]] = []

    def walk(prefix: str, section: Any) -> None:
        keys = keys_of(type(section))
        for item in dataclasses.fields(section):
            value = getattr(section, item.name)
            name = f"{prefix}{item.name}"
            if item.name in keys:
                kind, _, is_secret = keys[item.name]
                shown = tomllib.loads(f"value = {kind.write(value)}")["value"]
                rows.append((name, "***" if shown and is_secret else shown))
            elif dataclasses.is_dataclass(value):
                walk(f"{name}.", value)
            elif isinstance(value, tuple) and all(map(dataclasses.is_dataclass, value)):
                is_long = longest_list is not None and len(value) > longest_list
                shown = value[:3] if is_long else value
                for position, member in enumerate(shown, 1):
                    walk(f"{name}[{position}].", member)
                if is_long:
                    more = f"{len(value) - len(shown):,} more; see --json"
                    rows.append((f"{name}[{len(shown) + 1}..{len(value)}]", more))

    walk("", config.whole or config)
    return rows
