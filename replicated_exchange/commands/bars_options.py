"""The option --bars, and those that settle what a file of bars leaves open."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import wraps
from inspect import signature
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from replicated_exchange.exchange.commands.options import EXIT_USAGE, FILE, ExitWith

if TYPE_CHECKING:
    from replicated_exchange.bars.series import Series


@dataclass(frozen=True)
class BarFiles:
    """`files` has the symbol that the user has given to each file, or ""."""

    files: list[tuple[str, Path]]
    time_zone: str | None
    dates: str | None
    splits: Sequence[str]

    @property
    def paths(self) -> list[Path]:
        return [path for _, path in self.files]

    def read(self, symbols: Sequence[str] = (), *, is_live: bool = False) -> dict[str, Series]:
        """Like `read_bars`, but a refusal ends the command with its sentence. With `is_live`, the
        bars are for a running exchange."""
        from replicated_exchange.bars.reading import BarsSource, for_an_exchange, read_bars
        from replicated_exchange.bars.series import BarsError

        source: list[BarsSource] = [{name: path} if name else path for name, path in self.files]
        try:
            found = read_bars(
                source, symbols, time_zone=self.time_zone, dates=self.dates, splits=self.splits
            )
            return for_an_exchange(found) if is_live else found
        except BarsError as error:
            raise ExitWith(EXIT_USAGE, str(error)) from error


def _files(
    ctx: click.Context, param: click.Parameter, texts: Sequence[str]
) -> list[tuple[str, Path]]:
    files = []
    for text in texts:
        symbol, _, path = text.partition("=")
        if not path or Path(text).exists():  # Yahoo has names such as EURUSD=X.csv
            symbol, path = "", text
        files.append((symbol, Path(str(FILE.convert(Path(path).expanduser(), param, ctx)))))
    return files


def bars_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options. The command gets them as one keyword, `bars`: a BarFiles, or None."""

    @click.option(
        "--bars",
        multiple=True,
        metavar="[SYMBOL=]FILE",
        callback=_files,
        help="A CSV file of daily or intraday candles that the market follows. Repeatable.",
    )
    @click.option(
        "--bars-time-zone",
        metavar="ZONE",
        help="Time zone of the market of --bars.  [default: by the file, or America/New_York]",
    )
    @click.option(
        "--bars-dates",
        type=click.Choice(("day-first", "month-first")),
        help="How to read 03/04/2024, if no other date in --bars shows it.",
    )
    @click.option(
        "--split",
        multiple=True,
        metavar="[SYMBOL:]DATE=NEW:OLD",
        help="A split that --bars is not adjusted for. DATE=none marks a real move, and none alone "
        "marks all moves as real. Repeatable.",
    )
    @wraps(command)
    def with_bars(
        *arguments: Any,
        bars: list[tuple[str, Path]],
        bars_time_zone: str | None,
        bars_dates: str | None,
        split: Sequence[str],
        **options: Any,
    ) -> Any:
        given = {"--bars-time-zone": bars_time_zone, "--bars-dates": bars_dates, "--split": split}
        for option, value in given.items():
            if value and not bars:
                raise click.UsageError(f"{option} describes a file of bars: add --bars FILE")
        files = BarFiles(bars, bars_time_zone, bars_dates, split) if bars else None
        return command(*arguments, bars=files, **options)

    # `wraps` would report the command's signature, which lacks three of the options.
    inner, outer = signature(command), signature(with_bars, follow_wrapped=False)
    added = {name: x for name, x in outer.parameters.items() if x.kind is x.KEYWORD_ONLY}
    parameters = sorted({**added, **inner.parameters}.values(), key=lambda each: each.kind)
    vars(with_bars)["__signature__"] = inner.replace(parameters=parameters)
    return with_bars
