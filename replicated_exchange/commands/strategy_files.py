"""What `backtest` and `strategy run` share: options, the user's file, its errors and the output."""

from __future__ import annotations

import contextlib
import os
import traceback
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypedDict

import click

from replicated_exchange.arguments import UNIT
from replicated_exchange.bars.symbols import LONGEST_IN_BACKTEST
from replicated_exchange.cluster.machine.extras import how_to_install
from replicated_exchange.exchange.commands.options import (
    EXIT_USAGE,
    FILE,
    ExitWith,
    Failed,
    Function,
)
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import report, say, wants_json
from replicated_exchange.oms.price import parse_price, why_no_price
from replicated_exchange.oms.state.reference_data import is_symbol

if TYPE_CHECKING:
    from replicated_exchange.backtest import Result, Strategy
    from replicated_exchange.backtest.loading import Parameter

_OUTPUT: Final = click.Path(path_type=Path, dir_okay=False, writable=True)
_PACKAGES: Final = {
    "sklearn": "scikit-learn",
    "yaml": "PyYAML",
    "talib": "TA-Lib",
    "dateutil": "python-dateutil",
}
"""The packages of common modules with another name."""
_OURS: Final = f"{Path(__file__).parents[1]}{os.sep}"


def symbols_of(
    ctx: click.Context, param: click.Parameter, texts: tuple[str, ...]
) -> dict[str, float | None]:
    symbols: dict[str, float | None] = {}
    for part in (part.strip() for text in texts for part in text.split(",")):
        symbol, has_price, text = part.partition("=")
        price = parse_price(text)
        is_number = symbol.replace(".", "").isdigit()  # the rest of a price such as 1,250.00
        is_valid = is_symbol(symbol, LONGEST_IN_BACKTEST) and not is_number
        if not is_valid or (has_price and not price):
            problem = "is not understood"
            if is_valid:
                problem += f", because its price {why_no_price(text)}"
            raise click.BadParameter(f"{part!r} {problem}; write a list as AAPL=187.25,MSFT")
        symbols[symbol] = price / UNIT if price else None
    return symbols


def _pairs(ctx: click.Context, param: click.Parameter, texts: tuple[str, ...]) -> dict[str, str]:
    if wrong := [text for text in texts if "=" not in text]:
        raise click.BadParameter(f"{wrong[0]!r} has no value; write it as size=200")
    return dict(text.split("=", 1) for text in texts)


def strategy_options(function: Function) -> Function:
    """The file, --set, --class and --interval, as `file`, `values`, `class_name`, `interval`."""
    function = click.option(
        "--interval",
        type=click.Choice(("1m", "5m", "15m", "1h", "1d")),
        help="Call on_bar with bars of this length, from the market's trades.",
    )(function)
    function = click.option(
        "--class", "class_name", default="", help="The strategy, if the file has several."
    )(function)
    function = click.option(
        "--set",
        "values",
        multiple=True,
        metavar="NAME=VALUE",
        callback=_pairs,
        help="Change a parameter of the strategy; repeatable.",
    )(function)
    return click.argument("file", type=FILE, metavar="STRATEGY.py")(function)


def output_options(function: Function) -> Function:
    """--fills and --plot."""
    plot = click.option("--plot", type=_OUTPUT, help="Draw the result into a PNG, SVG or PDF file.")
    fills = click.option("--fills", type=_OUTPUT, help="Write all fills to this CSV file.")
    return fills(plot(function))


def check_outputs(outputs: dict[str, Path | None], inputs: list[Path | str | None]) -> None:
    taken = {Path(each).resolve() for each in inputs if each}
    for option, path in outputs.items():
        if path is None:
            continue
        if not os.access(path.resolve().parent, os.W_OK) or not path.resolve().parent.is_dir():
            raise click.UsageError(
                f"{option} {path}: name a file in a folder that you can write to"
            )
        if path.resolve() in taken:
            raise click.UsageError(f"{option} {path} would overwrite another file of this command")
        taken.add(path.resolve())


def load(
    file: Path,
    class_name: str,
    values: dict[str, str],
    plot: Path | None,
    has_bars: bool,
    warns: bool = True,
) -> type[Strategy]:
    """The strategy of a file, with its parameters. Raises ValueError."""
    from replicated_exchange.backtest import loading, picture
    from replicated_exchange.backtest.strategy import unknown_events

    if plot:
        picture.check_can_draw(plot)
    with _users_code(f"{file} cannot be loaded"):
        module = loading.run_file(file)
    strategy = loading.with_parameters(loading.strategy_class(module, class_name), values)
    for sentence in unknown_events(strategy, has_bars) if warns else ():
        say(f"warning: {sentence}")
    return strategy


def instance_of(strategy: type[Strategy]) -> Strategy:
    with _users_code(f"{strategy.__name__}() has failed"):
        return strategy()


def report_run(
    strategy: type[Strategy],
    heading: Sequence[str],
    result: Result,
    fills: Path | None,
    plot: Path | None,
) -> None:
    """Write the files of one run, and print its result."""
    from replicated_exchange.backtest import display, picture

    if fills:
        display.write_fills(fills, result.fills)
    if plot:
        picture.draw(plot, heading[0], result)
    report(facts_of(strategy) | display.facts(result), *heading, "", *display.one_run(result))


class StrategyFacts(TypedDict):
    """The name of a strategy's class, and the values that `--set` may change."""

    strategy: str
    parameters: dict[str, Parameter]


def facts_of(strategy: type[Strategy]) -> StrategyFacts:
    """The first keys of --json."""
    from replicated_exchange.backtest.loading import parameters_of

    return {"strategy": strategy.__name__, "parameters": parameters_of(strategy)}


def prints_beside_json() -> contextlib.AbstractContextManager[object]:
    """Keep the strategy's own prints out of the JSON, if both would go to the same stream."""
    if wants_json() and not streams.GIVEN.get():
        return contextlib.redirect_stdout(streams.stderr())
    return contextlib.nullcontext()


@contextlib.contextmanager
def as_sentences() -> Iterator[None]:
    """Turns an exception of the strategy, and a wrong setting, into the command's end."""
    from replicated_exchange.backtest import StrategyError
    from replicated_exchange.market.scenario import ScenarioError

    try:
        yield
    except StrategyError as error:
        _print_trace(error.__cause__ or error)
        raise Failed(error.summary) from error
    except (ScenarioError, ValueError) as error:
        *problems, last = str(error).splitlines()
        for problem in problems:
            say(f"exchange: {problem}")
        raise ExitWith(EXIT_USAGE, last) from error
    except ExitWith as error:
        if isinstance(earlier := (error.__cause__ or error).__cause__, StrategyError):
            _print_trace(earlier.__cause__ or earlier)  # the cancels after it have failed, too
        raise


@contextlib.contextmanager
def _users_code(sentence: str) -> Iterator[None]:
    try:
        with prints_beside_json():
            yield
    except (Exception, SystemExit) as error:
        _print_trace(error)
        raise Failed(sentence) from error


def _print_trace(error: BaseException) -> None:
    """Print the frames of the user's code, without ours."""
    trace = traceback.TracebackException.from_exception(error)
    trace.stack[:] = [
        frame
        for frame in trace.stack
        if not frame.filename.startswith((_OURS, "<frozen ", contextlib.__file__))
    ]
    streams.stderr().writelines(trace.format())
    if isinstance(error, ModuleNotFoundError) and error.name and error.name.isidentifier():
        package = _PACKAGES.get(error.name, error.name)
        say(
            "The strategy runs in the environment of `exchange`, which has no module "
            f"{error.name}. Check that its package is called {package}. {how_to_install(package)}"
        )
