"""backtest: a user's strategy in virtual time."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from replicated_exchange.arguments import UNIT
from replicated_exchange.commands import strategy_files as files
from replicated_exchange.commands.bars_options import BarFiles, bars_options
from replicated_exchange.commands.play import chosen_orderbook, orderbook_options
from replicated_exchange.exchange.commands.options import (
    EXIT_USAGE,
    FILE,
    ExitWith,
    report_option,
    verb,
)
from replicated_exchange.exchange.terminal.output import Table, report, warn
from replicated_exchange.oms.price import format_amount, parse_amount

if TYPE_CHECKING:
    from replicated_exchange.backtest import Result, Settings, Strategy
    from replicated_exchange.backtest.display import RunRow
    from replicated_exchange.play.facts import FlowFacts


def _cash(ctx: click.Context, param: click.Parameter, text: str) -> float:
    if (amount := parse_amount(text)) is None:
        raise click.BadParameter(f"{text!r} is not an amount above 0, such as 25000 or 25,000.50")
    return amount / UNIT


def _start(ctx: click.Context, param: click.Parameter, text: str | None) -> int | str | None:
    """Seconds since midnight, or the text of a date."""
    if text is None or text[:4].isdecimal():
        return text
    moment = click.DateTime(("%H:%M", "%H:%M:%S")).convert(text, param, ctx)
    return int(moment.hour * 3600 + moment.minute * 60 + moment.second)


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @verb(
        cli,
        "backtest",
        "exchange backtest crossover.py --bars AAPL.csv --plot result.png",
        shared=(report_option,),
    )
    @files.strategy_options
    @bars_options
    @click.option(
        "--symbols",
        multiple=True,
        metavar="A=PRICE,B",
        callback=files.symbols_of,
        help="The instruments.  [default: AAPL=100; all of --bars or --flow]",
    )
    @click.option(
        "--minutes",
        type=float,
        help="Length of the run in virtual time.  [default: 10; all of --flow]",
    )
    @click.option(
        "--seed",
        type=int,
        default=1,
        show_default=True,
        help="Random seed. The same seed gives the same market.",
    )
    @click.option(
        "--runs",
        type=click.IntRange(1, 10_000),
        default=1,
        help="Run this many seeds, each with fresh code, and print the mean profit.",
    )
    @click.option(
        "--pace", type=float, default=1, show_default=True, help="Activity of the traders."
    )
    @click.option("--scenario", metavar="NAME|FILE", help="News, a crash, a halt or a thin market.")
    @click.option(
        "--flow",
        type=FILE,
        help="A file of LOBSTER, ITCH or Databento instead of simulated traders.",
    )
    @orderbook_options
    @click.option(
        "--from",
        "start",
        metavar="TIME",
        callback=_start,
        help="Start trading on this date of --bars, or at HH:MM of --flow. Earlier bars are the "
        "history, and earlier rows build the book.",
    )
    @click.option("--to", "end", metavar="TIME", help="The last date of --bars.")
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
        help="Use a margin account under US rules.",
    )
    @click.option(
        "--delay-ms",
        type=float,
        default=1,
        show_default=True,
        help="Network latency in each direction.",
    )
    @click.option(
        "--add-fee",
        default="-0.0020",
        show_default=True,
        metavar="RATE",
        help="Maker fee, for adding liquidity: an amount per share, or a percentage such as 0.10%.",
    )
    @click.option(
        "--remove-fee",
        default="0.0030",
        show_default=True,
        metavar="RATE",
        help="Taker fee, for removing liquidity.",
    )
    @files.output_options
    def backtest(
        file: Path,
        values: dict[str, str],
        class_name: str,
        runs: int,
        fills: Path | None,
        plot: Path | None,
        orderbook: Path | None,
        no_orderbook: bool,
        bars: BarFiles | None,
        **options: Any,
    ) -> None:
        """Run a strategy on candles, simulated traders or recorded flow.

        STRATEGY.py defines a class that extends replicated_exchange.Strategy. It trades in
        virtual time through the exchange's own rules, with delays, fees and margin. No exchange
        needs to run, and the same seed gives the same output. Exit 1 if the strategy raises an
        exception.
        """
        from replicated_exchange.backtest import Settings, display
        from replicated_exchange.commands.fresh_runs import in_new_process, seed_generators
        from replicated_exchange.play.fidelity import table_values
        from replicated_exchange.play.files import orderbook_of

        settings = Settings(orderbook=chosen_orderbook(orderbook, no_orderbook), **options)
        if runs > 1 and (fills or plot):
            option = "--fills" if fills else "--plot"
            raise click.UsageError(
                f"{option} is for one run: select it with --seed, without --runs"
            )
        inputs: list[Path | str | None] = [file, settings.flow, settings.scenario]
        if settings.flow:
            inputs.append(orderbook_of(Path(settings.flow), settings.orderbook))
        inputs += bars.paths if bars else ()
        files.check_outputs({"--fills": fills, "--plot": plot}, inputs)
        if bars:
            settings = replace(settings, bars=bars.read(list(settings.symbols)))

        load = partial(files.load, file, class_name, values, plot, settings.has_bars)
        run = partial(_load_and_run, load, settings)
        if runs == 1:
            strategy, result = run(settings.seed)
            heading = _heading(strategy.__name__, settings, runs)
            files.report_run(strategy, heading, result, fills, plot)
            _warn_about(result.flow)
            return
        seed_generators(settings.seed)  # all runs share the import of numpy
        seeds = range(settings.seed, settings.seed + runs)
        found = [in_new_process(partial(_summary, run, seed), f"seed {seed}") for seed in seeds]
        named, flow, _ = found[0]
        facts, parts = display.several_runs([row for *_, row in found])
        if flow:
            title = f"recorded flow, seed {settings.seed}"
            if zone := flow["time_zone"]:
                title += f"; its times and --from are {zone}"
            parts += ["", Table.of_values(title, table_values(flow))]
        heading = _heading(named["strategy"], settings, runs)
        report({**named, "flow": flow, **facts}, *heading, "", *parts)
        _warn_about(flow)


def _load_and_run(
    load: Callable[[bool], type[Strategy]], settings: Settings, seed: int
) -> tuple[type[Strategy], Result]:
    from replicated_exchange.commands.fresh_runs import seed_generators

    seed_generators(seed)  # the file may draw numbers while it is loaded
    with files.as_sentences():
        strategy = load(seed == settings.seed)  # only the first run warns
        return strategy, _run(strategy, replace(settings, seed=seed))


def _summary(
    run: Callable[[int], tuple[type[Strategy], Result]], seed: int
) -> tuple[files.StrategyFacts, FlowFacts | None, RunRow]:
    from replicated_exchange.backtest import display

    strategy, result = run(seed)
    return files.facts_of(strategy), result.flow, display.run_row(result)


def _warn_about(flow: FlowFacts | None) -> None:
    """After the result, which is longer than a screen."""
    for sentence in flow["warnings"] if flow else ():
        warn(sentence)


def _run(strategy: type[Strategy], settings: Settings) -> Result:
    from replicated_exchange.backtest.run import result_of
    from replicated_exchange.play.display import progress
    from replicated_exchange.play.rows import FlowError

    instance, name = files.instance_of(strategy), strategy.__name__
    try:
        with progress(f"seed {settings.seed}", 100) as show, files.prints_beside_json():
            return result_of(instance, settings, lambda done: show(int(100 * done), name))
    except FlowError as error:
        raise ExitWith(EXIT_USAGE, f"{settings.flow}: {error}") from error


def _heading(name: str, settings: Settings, runs: int) -> list[str]:
    market = Path(settings.flow).name if settings.flow else "simulated traders"
    if settings.scenario:
        market += f" in the scenario {settings.scenario}"
    seed = f", seed {settings.seed}" if runs == 1 else ""
    account = f"{'margin' if settings.margin else 'cash'} account"
    title, delay = f"{name} against {market}{seed}", f"delay {settings.delay_ms:g} ms; "
    if isinstance(bars := settings.bars, dict):
        named = ", ".join(bars) if len(bars) <= 5 else f"{len(bars)} instruments"
        title, delay = f"{name} on the bars of {named}", ""
    return [
        title,
        f"{account} with {format_amount(round(settings.cash * UNIT))}; {delay}"
        f"fees {settings.add_fee} to add and {settings.remove_fee} to remove",
    ]
