"""backtest: a user's strategy in virtual time."""

from __future__ import annotations

import contextlib
import os
import random
import sys
import traceback
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from exchange.commands.options import EXIT_USAGE, FILE, ExitWith, Failed, report_option, verb
from exchange.output import report, say, wants_json
from oms.price import format_amount, parse_amount, parse_price
from oms.state.reference_data import is_symbol

if TYPE_CHECKING:
    from replicated_exchange.backtest import Result, Settings, Strategy

_OUTPUT: Final = click.Path(path_type=Path, dir_okay=False, writable=True)
_UNIT: Final = 10_000


def _symbols(
    ctx: click.Context, param: click.Parameter, texts: tuple[str, ...]
) -> dict[str, float | None]:
    symbols: dict[str, float | None] = {}
    for part in (part.strip() for text in texts for part in text.split(",")):
        symbol, has_price, text = part.partition("=")
        price = parse_price(text)
        if not is_symbol(symbol) or symbol.isdigit() or (has_price and not price):
            raise click.BadParameter(
                f"{part!r} is not understood; write a list as AAPL=187.25,MSFT"
            )
        symbols[symbol] = price / _UNIT if price else None
    return symbols


def _cash(ctx: click.Context, param: click.Parameter, text: str) -> float:
    if (amount := parse_amount(text)) is None:
        raise click.BadParameter(f"{text!r} is not an amount above 0, such as 25000 or 25,000.50")
    return amount / _UNIT


def _seconds(ctx: click.Context, param: click.Parameter, moment: datetime | None) -> int | None:
    return None if moment is None else moment.hour * 3600 + moment.minute * 60 + moment.second


def _pairs(ctx: click.Context, param: click.Parameter, texts: tuple[str, ...]) -> dict[str, str]:
    if wrong := [text for text in texts if "=" not in text]:
        raise click.BadParameter(f"{wrong[0]!r} has no value; write it as size=200")
    return dict(text.split("=", 1) for text in texts)


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @verb(
        cli,
        "backtest",
        "exchange backtest quoter.py --minutes 30 --set size=200",
        shared=(report_option,),
    )
    @click.argument("file", type=FILE, metavar="STRATEGY.py")
    @click.option(
        "--set",
        "values",
        multiple=True,
        metavar="NAME=VALUE",
        callback=_pairs,
        help="Change a parameter of the strategy; repeatable.",
    )
    @click.option(
        "--class", "class_name", default="", help="The strategy, if the file has several."
    )
    @click.option(
        "--symbols",
        multiple=True,
        metavar="A=PRICE,B",
        callback=_symbols,
        help="The instruments.  [default: AAPL=100; all of --flow]",
    )
    @click.option("--minutes", type=float, help="Virtual time.  [default: 10; all of --flow]")
    @click.option(
        "--seed", type=int, default=1, show_default=True, help="Gives the same market again."
    )
    @click.option(
        "--runs",
        type=click.IntRange(1, 10_000),
        default=1,
        help="Run this many seeds, and print the mean profit.",
    )
    @click.option(
        "--pace", type=float, default=1, show_default=True, help="Activity of the traders."
    )
    @click.option("--scenario", metavar="NAME|FILE", help="News, a crash, a halt or a thin market.")
    @click.option("--flow", type=FILE, help="A LOBSTER or ITCH file instead of simulated traders.")
    @click.option(
        "--from",
        "start",
        type=click.DateTime(("%H:%M", "%H:%M:%S")),
        metavar="HH:MM",
        callback=_seconds,
        help="Join --flow at this time; earlier rows build the book.",
    )
    @click.option(
        "--cash",
        default="100,000",
        show_default=True,
        metavar="AMOUNT",
        callback=_cash,
        help="Cash at the start.",
    )
    @click.option(
        "--margin/--no-margin",
        default=True,
        show_default=True,
        help="Borrow cash and shares by the US rules.",
    )
    @click.option(
        "--delay-ms",
        type=float,
        default=1,
        show_default=True,
        help="Time of a message in each direction.",
    )
    @click.option(
        "--add-fee",
        default="-0.0020",
        show_default=True,
        metavar="RATE",
        help="For shares that rested in the book: an amount a share, or 0.10% of the value.",
    )
    @click.option(
        "--remove-fee",
        default="0.0030",
        show_default=True,
        metavar="RATE",
        help="For shares that traded on arrival.",
    )
    @click.option("--fills", type=_OUTPUT, help="Write all fills to this CSV file.")
    @click.option("--plot", type=_OUTPUT, help="Draw the result into a PNG, SVG or PDF file.")
    def backtest(
        file: Path,
        values: dict[str, str],
        class_name: str,
        runs: int,
        fills: Path | None,
        plot: Path | None,
        **options: Any,
    ) -> None:
        """Run a strategy against simulated traders or recorded flow.

        STRATEGY.py defines a class that extends replicated_exchange.backtest.Strategy. It trades in
        virtual time through the exchange's own rules, with delays, fees and margin. No exchange
        needs to run, and the same seed gives the same output. Exit 1 if the strategy raises an
        exception.
        """
        from replicated_exchange.backtest import Settings, display, loading, picture

        settings = Settings(**options)
        _check_outputs(
            runs, {"--fills": fills, "--plot": plot}, [file, settings.flow, settings.scenario]
        )
        with _as_sentences(settings):
            if plot:
                picture.check_can_draw(plot)
            with _users_code(f"{file} cannot be loaded"):
                module = loading.run_file(file)
            strategy = loading.with_parameters(loading.strategy_class(module, class_name), values)
            for name in loading.unknown_events(strategy):
                say(f"warning: {name} is no event, so only a timer such as `every` can call it")
            if runs > 1:
                seeds = range(settings.seed, settings.seed + runs)
                rows = [display.run_row(_run(strategy, replace(settings, seed=n))) for n in seeds]
                facts, parts = display.several_runs(rows)
            else:
                result = _run(strategy, settings)
                facts, parts = display.facts(result), display.one_run(result)
        heading = _heading(strategy, settings, runs)
        if fills:
            display.write_fills(fills, result.fills)
        if plot:
            picture.draw(plot, heading[0], result)
        report(
            {"strategy": strategy.__name__, "parameters": loading.parameters_of(strategy)} | facts,
            *heading,
            "",
            *parts,
        )


def _check_outputs(
    runs: int, outputs: dict[str, Path | None], inputs: list[Path | str | None]
) -> None:
    taken = {Path(each).resolve() for each in inputs if each}
    for option, path in outputs.items():
        if path is None:
            continue
        if runs > 1:
            raise click.UsageError(
                f"{option} is for one run: select it with --seed, without --runs"
            )
        if not os.access(path.resolve().parent, os.W_OK) or not path.resolve().parent.is_dir():
            raise click.UsageError(
                f"{option} {path}: name a file in a folder that you can write to"
            )
        if path.resolve() in taken:
            raise click.UsageError(f"{option} {path} would overwrite another file of this command")
        taken.add(path.resolve())


def _run(strategy: type[Strategy], settings: Settings) -> Result:
    from replicated_exchange.backtest import backtest
    from replicated_exchange.play.display import progress

    random.seed(settings.seed)  # for a strategy that uses the module's functions
    with _users_code(f"{strategy.__name__}() has failed"):
        instance = strategy()
    with progress(f"seed {settings.seed}", 100) as show, _prints_beside_json():
        return backtest(instance, settings, lambda done: show(int(100 * done), strategy.__name__))


def _heading(strategy: type[Strategy], settings: Settings, runs: int) -> list[str]:
    market = Path(settings.flow).name if settings.flow else "simulated traders"
    if settings.scenario:
        market += f" in the scenario {settings.scenario}"
    seed = f", seed {settings.seed}" if runs == 1 else ""
    account = f"{'margin' if settings.margin else 'cash'} account"
    return [
        f"{strategy.__name__} against {market}{seed}",
        f"{account} with {format_amount(round(settings.cash * _UNIT))}; "
        f"delay {settings.delay_ms:g} ms; "
        f"fees {settings.add_fee} to add and {settings.remove_fee} to remove",
    ]


def _prints_beside_json() -> contextlib.AbstractContextManager[object]:
    return contextlib.redirect_stdout(sys.stderr) if wants_json() else contextlib.nullcontext()


@contextlib.contextmanager
def _users_code(sentence: str) -> Iterator[None]:
    try:
        with _prints_beside_json():
            yield
    except (Exception, SystemExit) as error:
        _print_trace(error)
        raise Failed(sentence) from error


@contextlib.contextmanager
def _as_sentences(settings: Settings) -> Iterator[None]:
    from replicated_exchange.backtest import StrategyError
    from replicated_exchange.market.scenario import ScenarioError
    from replicated_exchange.play.rows import FlowError

    try:
        yield
    except StrategyError as error:
        _print_trace(error.__cause__ or error)
        raise Failed(str(error)) from error
    except FlowError as error:
        raise ExitWith(EXIT_USAGE, f"{settings.flow}: {error}") from error
    except (ScenarioError, ValueError) as error:
        *problems, last = str(error).splitlines()
        for problem in problems:
            say(f"exchange: {problem}")
        raise ExitWith(EXIT_USAGE, last) from error


def _print_trace(error: BaseException) -> None:
    """Print the frames of the user's code, without those of the backtest."""
    trace, ours = traceback.TracebackException.from_exception(error), str(Path(__file__).parents[1])
    trace.stack[:] = [
        frame
        for frame in trace.stack
        if not frame.filename.startswith((ours + os.sep, "<frozen ", contextlib.__file__))
    ]
    sys.stderr.writelines(trace.format())
